package dataloader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/jsonvalue"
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
	err := s.Read(ctx, open, columns, func(fields []string, pos *Place) error {
		if pos.reader != reader { // the next file
			noteStrings()
			reader, indexes = pos.reader, pos.columns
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
		fields[i] = inferrers[i].field(name)
		if hasStrings[i] {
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

func (inf *storageInferrer) add(text string, markers *model.Markers) {
	if markers.Missing(strings.TrimSpace(text), true) {
		return
	}
	inf.values++
	inf.noBoolean = inf.noBoolean || (text != "true" && text != "false")
	if inf.noQuantity {
		return
	}
	intDigits, decimals, isPlain := plainDigits(text)
	if !isPlain {
		inf.noInteger, inf.noDecimal = true, true
		if !isScientific(text) {
			inf.noNumber, inf.noQuantity = true, !isQuantity(text)
		}
		return
	}
	if inf.values == 1 {
		inf.decimals = decimals
	}
	inf.noInteger = inf.noInteger || decimals > 0 || intDigits > 18
	inf.noDecimal = inf.noDecimal || decimals != inf.decimals || intDigits+decimals > 18
	endsInZero := decimals > 0 && text[len(text)-1] == '0'
	if !inf.noNumber && (endsInZero || intDigits+decimals > 15) {
		inf.noNumber = !isPrintedFloat(text)
	}
}

// isPrintedFloat reports whether text is a float64 as pandas, Polars and DuckDB print it, such as 3.0 or 0.30000000000000004.
func isPrintedFloat(text string) bool {
	x, err := strconv.ParseFloat(text, 64)
	var buffer [32]byte
	return err == nil && string(jsonvalue.AppendFloat(buffer[:0], x, 64)) == text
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
func plainDigits(text string) (intDigits, decimals int, ok bool) {
	text = strings.TrimPrefix(text, "-")
	intPart, fraction, hasPoint := strings.Cut(text, ".")
	if !model.IsDigits(intPart) || (hasPoint && !model.IsDigits(fraction)) || (len(intPart) > 1 && intPart[0] == '0') {
		return 0, 0, false
	}
	return len(intPart), len(fraction), true
}

// isScientific reports whether text is a number such as 1.5e-07, as programs write it. It rejects 12E5, which is more
// likely a product code.
func isScientific(text string) bool {
	_, exponent, found := strings.Cut(text, "e")
	if !found || len(exponent) < 3 || (exponent[0] != '-' && exponent[0] != '+') {
		return false
	}
	_, err := strconv.ParseFloat(text, 64)
	return err == nil
}

func (inf *storageInferrer) field(name string) Field {
	f := Field{Name: name, Storage: StoreText, Quantity: inf.values > 0 && !inf.noQuantity}
	switch {
	case inf.values == 0:
	case !inf.noBoolean:
		f.Storage, f.Quantity = StoreBoolean, false
	case inf.noQuantity:
	case !inf.noInteger:
		f.Storage = StoreInteger
	case !inf.noNumber:
		f.Storage = StoreNumber
	case !inf.noDecimal:
		f.Storage, f.Decimals = StoreDecimal, inf.decimals
	}
	return f
}

// FieldOf infers the type of a column from all of its values.
func FieldOf(name string, values []string) Field {
	var inf storageInferrer
	markers := Source{}.Markers()
	for _, value := range values {
		inf.add(value, &markers)
	}
	return inf.field(name)
}

// declaredFields returns the column types that Parquet files declare. If the files disagree, the column is text.
func (s Source) declaredFields(ctx context.Context, open Opener, columns []string) (fields []Field, err error) {
	isInt96 := make([]bool, len(columns))
	for _, f := range s.Files {
		in, err := openInput(ctx, open, f, s.rules())
		if err != nil {
			return nil, err
		}
		typed, err := in.declaredFields(columns, isInt96)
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
		if isInt96[i] && fields[i].Storage == StoreTime {
			fields[i].Decimals, err = s.decimalsOfTimes(ctx, open, columns[i])
			if err != nil {
				return nil, err
			}
		}
	}
	return fields, nil
}

// decimalsOfTimes returns the precision for a column of INT96 timestamps: nanoseconds, or microseconds if a value such as
// 9999-12-31 is out of range for nanoseconds. It fails if neither unit holds all values.
func (s Source) decimalsOfTimes(ctx context.Context, open Opener, column string) (int, error) {
	const nanoseconds, microseconds = 9, 6
	var distant, precise string // a value that needs microseconds, and one that needs nanoseconds
	err := s.Read(ctx, open, []string{column}, func(fields []string, at *Place) error {
		x, err := time.Parse(time.RFC3339Nano, fields[0])
		if err != nil { // The value is missing, or the writer reports the error.
			return nil
		}
		if _, fits := parquet.UnitsOf(x, nanoseconds); !fits {
			distant = fields[0]
		}
		if x.Nanosecond()%int(time.Microsecond) != 0 {
			precise = fields[0]
		}
		if distant != "" && precise != "" {
			return at.Wrong(0, fmt.Errorf("no Parquet timestamp has both the range of %s and the precision of %s; write the table as CSV", distant, precise))
		}
		return nil
	})
	if distant != "" {
		return microseconds, err
	}
	return nanoseconds, err
}

// declaredFields returns the column types that a file declares, and sets isInt96 for each INT96 column.
func (in *input) declaredFields(columns []string, isInt96 []bool) ([]Field, error) {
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
			isInt96[i] = isInt96[i] || p.IsInt96(index)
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
