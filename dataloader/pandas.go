package dataloader

import (
	"encoding/json"
	"regexp"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// pandasMetadata is the part of a Parquet file's "pandas" key that describes the columns.
// Source: "Storing pandas DataFrame objects in Apache Parquet format" in the pandas developer guide.
type pandasMetadata struct {
	// IndexColumns has the names of stored index levels. A RangeIndex is an object, and has no column.
	IndexColumns []any `json:"index_columns"`
	Columns      []struct {
		FieldName string `json:"field_name"`
		Type      string `json:"pandas_type"`
		NumPyType string `json:"numpy_type"`
	} `json:"columns"`
}

// readPandas returns the pandas metadata of a Parquet file, or the zero value.
func readPandas(r tabular.Reader) (metadata pandasMetadata) {
	if p, ok := r.(*parquet.Reader); ok {
		_ = json.Unmarshal([]byte(p.Metadata("pandas")), &metadata) // The values can be read without it.
	}
	return metadata
}

// PandasTypes returns the NumPy type of each column, such as timedelta64[us], if pandas wrote the record's file. Durations
// of any writer are included, in the unit in which they are read.
func (p *Place) PandasTypes() map[string]string {
	types := make(map[string]string)
	for _, c := range readPandas(p.reader).Columns {
		types[c.FieldName] = c.NumPyType
	}
	for name, t := range durationsOf(p.reader) {
		types[name] = "timedelta64[" + datatype.Unit(t.DurationUnits()[0]) + "]"
	}
	return types
}

// annotate marks the index and the categorical columns.
func (m *pandasMetadata) annotate(columns []Column) {
	categorical := make(map[string]bool)
	for _, c := range m.Columns {
		categorical[c.FieldName] = c.Type == "categorical"
	}
	for i := range columns {
		c := &columns[i]
		c.Index = slices.ContainsFunc(m.IndexColumns, func(name any) bool { return name == c.Name })
		c.Categorical = categorical[c.Name]
	}
}

// unnamedIndex matches the names that pandas gives an unnamed index: in CSV, in CSV that was read and written again,
// and in Parquet.
var unnamedIndex = regexp.MustCompile(`^(|Unnamed: 0(\.[0-9]+)*|__index_level_[0-9]+__)$`)

// IsRowNumber reports whether the column is an unnamed pandas index that numbers the rows.
func (c *Column) IsRowNumber() bool {
	return unnamedIndex.MatchString(c.Name) && (c.Type == TypeInteger || (c.Name != "" && c.Name[0] == '_'))
}
