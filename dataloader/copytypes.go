package dataloader

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/jsonvalue"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// columnType describes the type of one column across all files of a table.
type columnType struct {
	common   *datatype.Type // nil if no file stores the column
	conflict error          // set if common does not hold all values

	hasLists, hasNested bool
	hasBytes            bool
	isPartition         bool // For some file, the value comes from a directory name.
	// Individual values may not fit the common type if the files disagree on the type or have INT96 timestamps.
	differs, hasInt96 bool
}

// planFromJSON infers types only for Parquet, because the other formats can take each value as it comes.
func (s Source) planFromJSON(ctx context.Context, open Opener, columns []copiedColumn, target string) error {
	for i := range columns {
		if target == formatJSON {
			columns[i].keepJSON()
		} else if target == formatCSV {
			columns[i].flatten()
		}
	}
	if target != formatParquet {
		return nil
	}
	types, err := s.inferTypes(ctx, open, namesOf(columns))
	for i, t := range types {
		if err := columns[i].toParquet(t); err != nil {
			return err
		}
	}
	return err
}

// inferTypes reads the values of JSON files.
func (s Source) inferTypes(ctx context.Context, open Opener, names []string) ([]columnType, error) {
	types := make([]columnType, len(names))
	inferrers := make([]jsonvalue.Inferrer, len(names))
	var parser jsonvalue.Parser
	s.JSON = names
	err := s.Read(ctx, open, names, func(fields []string, at *Place) error {
		for i, text := range fields {
			v, err := parser.Parse(text)
			if err != nil {
				return at.Wrong(i, err)
			}
			t := &types[i]
			t.hasLists = t.hasLists || v.Kind() == jsonvalue.Array
			t.hasNested = t.hasNested || isNested(v)
			if t.conflict != nil {
				continue
			}
			if err := inferrers[i].Add(v); err != nil {
				t.conflict = at.Wrong(i, err)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for i := range types {
		t := &types[i]
		if t.common, err = inferrers[i].Type(); err != nil {
			t.conflict = cmp.Or(t.conflict, fmt.Errorf("%s: column %s: %w", baseName(s.Files[0].Path), names[i], err))
		}
	}
	return types, nil
}

func (s Source) planFromParquet(ctx context.Context, open Opener, columns []copiedColumn, target string) error {
	types := make([]columnType, len(columns))
	for _, f := range s.Files {
		if err := s.addDeclaredTypes(ctx, open, f, namesOf(columns), types); err != nil {
			return err
		}
	}
	for i, t := range types {
		c := &columns[i]
		switch {
		case t.common == nil, t.isPartition: // The constant determines the type.
		case target != formatParquet:
			c.toText(t, target)
		default:
			if err := s.fitValues(ctx, open, c.name, &t); err != nil {
				return err
			}
			if err := c.toParquet(t); err != nil {
				return err
			}
		}
	}
	return nil
}

// addDeclaredTypes widens types to cover the column types that a Parquet file declares.
func (s Source) addDeclaredTypes(ctx context.Context, open Opener, f File, names []string, types []columnType) error {
	in, err := openInput(ctx, open, f, s.rules())
	if err != nil {
		return err
	}
	defer in.close()
	reader, err := in.newReader()
	r, ok := reader.(*parquet.Reader)
	if !ok { // The file is empty.
		return err
	}
	for i, name := range names {
		column, err := r.Column(name)
		if err != nil {
			return err
		}
		declared, err := r.Type(column)
		if err != nil {
			return err
		}
		t := &types[i]
		if declared == nil {
			t.isPartition = t.isPartition || hasConstantValue(r.Constants, name)
		} else if err := t.add(declared); err != nil {
			t.conflict = cmp.Or(t.conflict, fmt.Errorf("%s: column %s: its type differs from that in earlier files: %w", r.Name, name, err))
		}
		t.hasInt96 = t.hasInt96 || r.IsInt96(column)
	}
	return nil
}

func hasConstantValue(constants []tabular.Constant, name string) bool {
	return slices.ContainsFunc(constants, func(c tabular.Constant) bool { return c.Name == name && c.Value != "" })
}

// add widens the type by that of one more file.
func (t *columnType) add(declared *datatype.Type) error {
	isList := declared.Kind == datatype.List && declared.Children[0].IsScalar()
	t.hasLists = t.hasLists || isList
	t.hasNested = t.hasNested || (!isList && !declared.IsScalar()) || declared.IsOpaque()
	t.hasBytes = t.hasBytes || declared.Kind == datatype.Bytes
	t.common = cmp.Or(t.common, declared)
	t.differs = t.differs || !reflect.DeepEqual(t.common, declared)
	wide, err := datatype.Widen(t.common, declared)
	if err == nil {
		t.common = wide
	}
	return err
}

// fitValues reads a column whose values may not fit its common type. If nanoseconds lack the range for a time such as
// 9999-12-31, it tries microseconds.
func (s Source) fitValues(ctx context.Context, open Opener, name string, t *columnType) error {
	if t.conflict != nil || (!t.differs && !t.hasInt96) {
		return nil
	}
	coarse := t.common.InMicroseconds()
	fits := parquet.NewChecker(t.common)
	fitsCoarse := parquet.NewChecker(coarse)
	isCoarseExact := !reflect.DeepEqual(coarse, t.common)
	s.JSON = []string{name}
	err := s.Read(ctx, open, s.JSON, func(fields []string, at *Place) error {
		if err := fits(fields[0]); err != nil && t.conflict == nil {
			t.conflict = at.Wrong(0, fmt.Errorf("%w, which other values need", err))
		}
		isCoarseExact = isCoarseExact && fitsCoarse(fields[0]) == nil
		return nil
	})
	if t.conflict != nil && isCoarseExact {
		t.common, t.conflict = coarse, nil
	}
	return err
}

// toParquet keeps the common type. If there is no common type, scalars and lists become strings, which can hold all of
// their values.
func (c *copiedColumn) toParquet(t columnType) error {
	switch {
	case t.conflict == nil:
		c.keepType(t.common)
		if t.common.Contains(func(t *datatype.Type) bool { return t.Ordered }) {
			c.note = fmt.Sprintf("column %s: its categories are written without their order; set the order again after reading the table", c.name)
		}
	case t.hasNested:
		return fmt.Errorf("%w; write JSON Lines, or leave the column out", t.conflict)
	default:
		c.toStrings(t)
		c.note = fmt.Sprintf("%v; the column is written as strings", t.conflict)
	}
	return nil
}

// toText plans a Parquet column for CSV or JSON Lines. Byte columns are written as strings, because Hive and Impala use
// them to store strings.
func (c *copiedColumn) toText(t columnType, target string) {
	isVariableBytes := t.conflict == nil && reflect.DeepEqual(t.common, &datatype.Type{Kind: datatype.Bytes})
	switch {
	case target == formatJSON && !t.hasBytes:
		c.keepJSON()
	case target == formatJSON && isVariableBytes:
		c.bytesToJSON()
	default:
		c.toStrings(t)
	}
	if units := t.common.DurationUnits(); units != nil {
		c.note = fmt.Sprintf("column %s: its durations are written as integers in %s; to keep the type, write Parquet", c.name, describeUnits(units))
	}
}

func (c *copiedColumn) toStrings(t columnType) {
	if t.hasLists || t.hasNested {
		c.flatten()
		return
	}
	c.field = Field{Name: c.name, Storage: StoreText}
	if t.hasBytes {
		c.convert = checkUTF8
	}
}
