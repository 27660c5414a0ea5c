package dataloader

import (
	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// DeclaresTypes reports whether the files store the types of their columns, so that Fields reads no records.
func (s Source) DeclaresTypes() bool {
	format, err := s.Files[0].format()
	return err == nil && format == formatParquet
}

// IsList reports whether a field's column has held a list in the current file, which its strings do not show.
func (p *Place) IsList(field int) bool {
	return p.reader.Columns().Shapes[p.columns[field]] == tabular.List
}

// HasStrings reports whether a field's column has held a string in the current file, in a format that distinguishes
// "7" from 7.
func (p *Place) HasStrings(field int) bool {
	if r, ok := p.reader.(*parquet.Reader); ok {
		return r.StoresStrings(p.columns[field])
	}
	return p.reader.Columns().HasStrings[p.columns[field]]
}

// HasHeader reports whether the files list their columns, so that Names reads no records.
func (s Source) HasHeader() bool {
	format, err := s.Files[0].format()
	return err == nil && !formatNamed(format).has(headerless)
}
