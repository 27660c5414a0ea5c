package dataloader

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

// Fields returns the types of the given columns. Parquet files declare them; other files are read to infer them.
func (s Source) Fields(ctx context.Context, open Opener, columns []string) ([]Field, error) {
	if first, err := s.Files[0].format(); err != nil || first == formatParquet {
		return s.declaredFields(ctx, open, columns)
	}
	inferrers := make([]storageInferrer, len(columns))
	markers := s.Markers()
	var reader tabular.Reader
	hasStrings := make([]bool, len(columns))
	var indexes []int
	noteStrings := func() {
		for i, index := range indexes {
			hasStrings[i] = hasStrings[i] || reader.Columns().HasStrings[index]
		}
	}
	err := s.Read(ctx, open, columns, func(fields []string, at *Place) error {
		if at.reader != reader { // the next file
			noteStrings()
			reader, indexes = at.reader, at.columns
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
	if _, err := tabular.ParseNumber(text); err != nil {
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
		if err != nil {
			return nil, err
		}
		if typed == nil { // The file is empty.
			continue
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
	if r == nil {
		return nil, err
	}
	p, ok := r.(*parquet.Reader)
	fields := make([]Field, len(columns))
	for i, name := range columns {
		fields[i] = Field{Name: name, Storage: StoreText}
		index, err := r.Columns().Column(name)
		if err != nil {
			return nil, err
		}
		if ok {
			p.DescribeField(index, &fields[i])
		}
	}
	return fields, nil
}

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
	if len(fields) == 0 || len(fields) > tabular.MaxColumns {
		return errors.New("a table must have between 1 and " + strconv.Itoa(tabular.MaxColumns) + " columns")
	}
	return nil
}

// FieldNamed returns the index of the named field, or -1.
func FieldNamed(fields []Field, name string) int {
	return slices.IndexFunc(fields, func(f Field) bool { return f.Name == name })
}
