package tabular

import (
	"encoding/json"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/model"
)

// Storage is the type in which a typed format stores a column.
type Storage string

// The storage types. A numeric column is stored as text if no other type preserves its notation, as with 007, or 1.5
// next to 1.50.
const (
	StoreText    Storage = "text"
	StoreInteger Storage = "integer" // int64
	StoreNumber  Storage = "number"  // float64
	StoreSingle  Storage = "single"  // float32
	StoreBoolean Storage = "boolean"
	StoreDecimal Storage = "decimal" // a fixed number of decimal places
	StoreDate    Storage = "date"
	StoreTime    Storage = "time" // a date with a time of day
)

// Field is the name and type of a column, as a Source reports it.
type Field struct {
	Name    string  `json:"name"`
	Storage Storage `json:"storage"`
	// Decimals is the number of decimal places of a StoreDecimal, or of the seconds of a StoreTime (3, 6 or 9).
	Decimals int `json:"decimals,omitempty"`
	// Instant means that a StoreTime is an absolute instant rather than a local time without a zone.
	Instant bool `json:"instant,omitempty"`
	// Quantity means that all values are numbers, regardless of how they are stored.
	Quantity bool `json:"quantity,omitempty"`

	jsonType *datatype.Type // see JSONField
}

// JSONField returns a column whose values a writer receives in the JSON form of t, with "" for null. Only a writer of
// Parquet uses the type.
func JSONField(name string, t *datatype.Type) Field {
	return Field{Name: name, Storage: "json", jsonType: t}
}

// JSONType returns the type of a JSONField, or nil for any other field.
func JSONType(f Field) *datatype.Type { return f.jsonType }

// FileOptions records what was determined about one file, so that every reader of a dataset gets the same records. A file
// without options is read as in editions 1 and 2.
type FileOptions struct {
	// Format is set if the file's name does not identify it, as for a ZIP archive.
	Format string `json:"format,omitempty"`
	// Archive marks a ZIP archive whose name does not end in .zip.
	Archive bool   `json:"archive,omitempty"`
	Sheet   string `json:"sheet,omitempty"`
	// Separator is empty if the header determines it.
	Separator string `json:"separator,omitempty"`
	SkipLines int    `json:"skip_lines,omitempty"`
	// Quote is QuoteNone or QuoteDouble if the user has stated it.
	Quote string `json:"quote,omitempty"`
	// TotalLines are the ascending lines of the rows that hold the sums of others.
	TotalLines []int `json:"total_lines,omitempty"`
	// Indexes is set for a LibSVM file that is read for a model.
	Indexes *model.IndexRange `json:"indexes,omitempty"`
	// CarriageReturns means that lines end in a carriage return alone.
	CarriageReturns bool `json:"carriage_returns,omitempty"`
	// DecimalComma and DecimalPoint are the indexes of the columns whose numbers are rewritten to the form 1234.5.
	DecimalComma []int `json:"decimal_comma,omitempty"`
	DecimalPoint []int `json:"decimal_point,omitempty"`
	// DurationUnits has, by column, the unit to which its durations are converted, as decimals of a second.
	DurationUnits map[string]int `json:"duration_units,omitempty"`
	// Constants are appended to every record, unless the file has a column of the same name.
	Constants []Constant `json:"constants,omitempty"`
	// Hidden names the columns of a Parquet file that are not part of its table.
	Hidden []string `json:"hidden,omitempty"`
	// OnlySchema makes Prepare hide the columns that Schema lacks.
	OnlySchema bool `json:"-"`
	// Schema lists the columns of the Delta Lake table to which the file belongs. Only Prepare uses it.
	Schema []Field `json:"-"`
}

// Values of FileOptions.Quote.
const (
	QuoteNone   = "none"
	QuoteDouble = "double"
)

// Constant is a column that a file does not store: a partition column, or one that only other files have.
type Constant struct {
	// Field has no Storage if the storage type comes from the files that do store the column.
	Field
	// Value is empty if it is missing.
	Value string `json:"value,omitempty"`
}

// ConstantJSON returns the value of a constant as JSON, or "" if it is missing.
func ConstantJSON(c Constant) string {
	if c.Value == "" || c.Storage == StoreBoolean || (c.Storage != StoreText && IsJSONNumber(c.Value)) {
		return c.Value
	}
	quoted, _ := json.Marshal(c.Value) // Encoding a string cannot fail.
	return string(quoted)
}

// LocalTimeLayout is the layout of a time without a zone.
const LocalTimeLayout = "2006-01-02 15:04:05.999999999"
