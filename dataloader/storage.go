package dataloader

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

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
}

// Fields returns the types of the given columns. Parquet files declare them; other files are read to infer them.
func (s Source) Fields(ctx context.Context, open Opener, columns []string) ([]Field, error) {
	if first, err := s.Files[0].format(); err != nil || first == formatParquet {
		return s.declaredFields(ctx, open, columns)
	}
	inferrers := make([]storageInferrer, len(columns))
	markers := s.Markers()
	var reader Reader
	hasStrings := make([]bool, len(columns))
	var places []int
	noteStrings := func() {
		for i, place := range places {
			hasStrings[i] = hasStrings[i] || reader.Columns().hasStrings[place]
		}
	}
	err := s.Read(ctx, open, columns, func(fields []string, at *Place) error {
		if at.reader != reader { // the next file
			noteStrings()
			reader, places = at.reader, at.columns
		}
		for i, text := range fields {
			inferrers[i].add(text, &markers)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	noteStrings()
	fields := make([]Field, len(columns))
	for i, name := range columns {
		if fields[i] = inferrers[i].field(name); hasStrings[i] {
			fields[i] = Field{Name: name, Storage: StoreText}
		}
	}
	return fields, nil
}

// storageInferrer finds the narrowest storage type that preserves all values of a column exactly.
type storageInferrer struct {
	values     int
	noQuantity bool // Some value is not a number. The other flags each rule out one storage type.
	noInteger  bool
	noNumber   bool
	noDecimal  bool
	noBoolean  bool
	decimals   int
}

func (o *storageInferrer) add(text string, markers *model.Markers) {
	if markers.Missing(strings.TrimSpace(text), true) {
		return
	}
	o.values++
	o.noBoolean = o.noBoolean || text != "true" && text != "false"
	if o.noQuantity {
		return
	}
	whole, decimals, isPlain := plainDigits(text)
	if !isPlain {
		o.noInteger, o.noDecimal = true, true
		if !isScientific(text) {
			o.noNumber, o.noQuantity = true, !isQuantity(text)
		}
		return
	}
	if o.values == 1 {
		o.decimals = decimals
	}
	o.noInteger = o.noInteger || decimals > 0 || whole > 18
	o.noDecimal = o.noDecimal || decimals != o.decimals || whole+decimals > 18
	o.noNumber = o.noNumber || decimals > 0 && text[len(text)-1] == '0' || whole+decimals > 15
}

// isQuantity reports whether text is a number to compute with, rather than a code such as 007.
func isQuantity(text string) bool {
	if _, err := parseNumber(text); err != nil {
		return false
	}
	digits := strings.TrimLeft(strings.TrimSpace(text), "+-")
	return len(digits) < 2 || digits[0] != '0' || strings.ContainsAny(digits, ".eE")
}

// plainDigits counts the digits before and after the point of a number such as -12.50. ok is false for other notations
// and for leading zeros.
func plainDigits(text string) (whole, decimals int, ok bool) {
	text = strings.TrimPrefix(text, "-")
	before, after, hasPoint := strings.Cut(text, ".")
	if !model.IsDigits(before) || hasPoint && !model.IsDigits(after) || len(before) > 1 && before[0] == '0' {
		return 0, 0, false
	}
	return len(before), len(after), true
}

// isScientific reports whether text is a number such as 1.5e-07, as programs write it. It rejects 12E5, which is more
// likely a product code.
func isScientific(text string) bool {
	_, exponent, found := strings.Cut(text, "e")
	if !found || len(exponent) < 3 || exponent[0] != '-' && exponent[0] != '+' {
		return false
	}
	_, err := strconv.ParseFloat(text, 64)
	return err == nil
}

func (o *storageInferrer) field(name string) Field {
	f := Field{Name: name, Storage: StoreText, Quantity: o.values > 0 && !o.noQuantity}
	switch {
	case o.values == 0:
	case !o.noBoolean:
		f.Storage, f.Quantity = StoreBoolean, false
	case o.noQuantity:
	case !o.noInteger:
		f.Storage = StoreInteger
	case !o.noNumber:
		f.Storage = StoreNumber
	case !o.noDecimal:
		f.Storage, f.Decimals = StoreDecimal, o.decimals
	}
	return f
}

// FieldOf infers the type of a column from all of its values.
func FieldOf(name string, values []string) Field {
	var o storageInferrer
	markers := Source{}.Markers()
	for _, value := range values {
		o.add(value, &markers)
	}
	return o.field(name)
}

// declaredFields returns the column types that Parquet files declare. If the files disagree, the column is text.
func (s Source) declaredFields(ctx context.Context, open Opener, columns []string) (fields []Field, err error) {
	for _, f := range s.Files {
		in, err := openInput(ctx, open, f, s.rules())
		if err != nil {
			return nil, err
		}
		typed, err := in.declaredFields(columns)
		in.close()
		if empty := (*emptyFileError)(nil); errors.As(err, &empty) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if fields == nil {
			fields = typed
		}
		for i := range fields {
			if fields[i].Storage == "" { // No file so far stores the column.
				fields[i] = typed[i]
			} else if fields[i] != typed[i] && typed[i].Storage != "" {
				fields[i] = Field{Name: fields[i].Name, Storage: StoreText, Quantity: fields[i].Quantity && typed[i].Quantity}
			}
		}
	}
	if fields == nil {
		return nil, errAllEmpty(s.Files[0].Path)
	}
	for i := range fields {
		fields[i].Storage = cmp.Or(fields[i].Storage, StoreText)
	}
	return fields, nil
}

func (in *input) declaredFields(columns []string) ([]Field, error) {
	r, err := in.newReader()
	if err != nil {
		return nil, err
	}
	p, ok := r.(*parquetReader)
	fields := make([]Field, len(columns))
	for i, name := range columns {
		fields[i] = Field{Name: name, Storage: StoreText}
		place, err := r.Columns().column(name)
		if err != nil {
			return nil, err
		}
		if ok && p.constantAt(place) != nil {
			fields[i] = p.constantAt(place).Field
		}
		if ok && place < len(p.file.Root().Columns()) {
			if leaf := p.file.Root().Columns()[place]; leaf.Leaf() && !leaf.Repeated() {
				c := &columnReader{}
				c.setLeaf(p, leaf)
				c.describe(&fields[i])
			}
		}
	}
	return fields, nil
}

// describe fills in the storage type of the column. It leaves f as text if the type cannot be written back.
func (c *columnReader) describe(f *Field) {
	switch logical := c.logical.(type) {
	case nil, *format.IntType:
		switch kind := c.leaf.Type().Kind(); {
		case kind == parquet.Boolean:
			f.Storage = StoreBoolean
		case (kind == parquet.Int32 || kind == parquet.Int64) && !(c.isUnsigned() && kind == parquet.Int64):
			f.Storage, f.Quantity = StoreInteger, true
		case kind == parquet.Float:
			f.Storage, f.Quantity = StoreSingle, true
		case kind == parquet.Double:
			f.Storage, f.Quantity = StoreNumber, true
		case kind == parquet.Int96:
			f.Storage, f.Decimals, f.Instant = StoreTime, 9, true
		}
	case *format.Float16Type:
		f.Storage, f.Quantity = StoreSingle, true
	case *format.DateType:
		f.Storage = StoreDate
	case *format.TimestampType:
		f.Storage, f.Instant, f.Decimals = StoreTime, logical.IsAdjustedToUTC, 9
		switch logical.Unit.Value.(type) {
		case *format.MilliSeconds:
			f.Decimals = 3
		case *format.MicroSeconds:
			f.Decimals = 6
		}
	case *format.DecimalType:
		f.Quantity = true
		if logical.Precision <= 18 && logical.Scale >= 0 {
			f.Storage, f.Decimals = StoreDecimal, int(logical.Scale)
		}
	}
}

// maxFields limits the columns of an output table.
const maxFields = maxColumns

// CheckFields returns an error if the column names or their number are invalid for a table.
func CheckFields(fields []Field) error {
	seen := make(map[string]bool, len(fields))
	for _, f := range fields {
		switch {
		case f.Name == "":
			return errors.New("a column has no name")
		case seen[f.Name]:
			return errors.New("duplicate column " + f.Name)
		}
		seen[f.Name] = true
	}
	if len(fields) == 0 || len(fields) > maxFields {
		return errors.New("a table must have between 1 and " + strconv.Itoa(maxFields) + " columns")
	}
	return nil
}

// FieldNamed returns the index of the named field, or -1.
func FieldNamed(fields []Field, name string) int {
	return slices.IndexFunc(fields, func(f Field) bool { return f.Name == name })
}
