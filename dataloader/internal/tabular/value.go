package tabular

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// Value is a typed value of a record. Equal values yield the same number, category and class in every format.
type Value struct {
	Kind  Kind
	Str   string // for String, Decimal and List; the JSON form of Nested
	exact bool   // A Decimal keeps all its digits; see encoding.EqualValues.
	Int   int64  // for Integer and Boolean
	Float float64
}

// Kind is the type of a Value.
type Kind uint8

// The kinds of values.
const (
	Absent Kind = iota // The record does not name the column.
	Null               // an explicit missing value
	String
	Decimal // a number in its original notation
	Integer
	Boolean
	Float32
	Float64
	// The remaining kinds are not scalars.
	List   // strings joined by ListSeparator
	Nested // a struct, or a list of lists
)

// ListValue returns a list in the form that it has in a CSV file, for categories such as each(genres).
func ListValue(elements []string) Value {
	return Value{Kind: List, Str: strings.Join(elements, ListSeparator)}
}

// ListSeparator is the separator that each(column) expects between the elements of a list.
const ListSeparator = "|"

// Number returns the value as a finite float32. Its errors are like those of ParseNumber.
func (v *Value) Number() (float32, error) {
	switch v.Kind {
	case Integer, Boolean:
		return float32(v.Int), nil
	case Float32, Float64:
		return Finite(v.Float)
	case String, Decimal:
		return ParseNumber(v.Str)
	case List:
		return 0, ErrList
	case Nested:
		return 0, errNested
	}
	return MissingNumber, ErrMissing
}

// NestedAdvice is the fix for a nested value where a scalar is needed.
const NestedAdvice = "leave the column out ('ignore' in a split step), or list it under 'text' to pass it to a PyTorch module"

// Errors for values that are not scalars.
var (
	ErrList   = errors.New("expected a number, got a list; add the column to 'ignore', or add each(COLUMN) to 'categories'")
	errNested = errors.New("the value is a struct, not a scalar; " + NestedAdvice)
)

// flatText is like Text, but returns an error for a nested value.
func (v *Value) flatText() (string, error) {
	if v.Kind == Nested {
		return "", errNested
	}
	return v.Text(), nil
}

// IsFloat reports whether the value is a float, or is written as one.
func (v *Value) IsFloat() bool {
	return v.Kind == Float32 || v.Kind == Float64 || (v.Kind == Decimal && strings.ContainsAny(v.Str, ".eE"))
}

// checkName rejects numbers that are not valid categorical values. text is the result of Text.
func (v *Value) checkName(e edition.Edition, text string) error {
	switch v.Kind {
	case Decimal:
		return cmp.Or(model.CheckDecimalName(e, text), model.CheckNumberName(e, v.Str))
	case Float32:
		return model.CheckFloatName(e, v.Float, 32)
	case Float64:
		return model.CheckFloatName(e, v.Float, 64)
	}
	return nil
}

// Text returns the value as a string, with numbers in their shortest form. It is empty for missing and nested values.
func (v *Value) Text() string {
	switch v.Kind {
	case String, List:
		return strings.TrimSpace(v.Str)
	case Decimal:
		return model.DecimalText(v.Str, v.exact)
	case Integer:
		return strconv.FormatInt(v.Int, 10)
	case Boolean:
		return strconv.FormatBool(v.Int != 0)
	case Float32:
		return string(model.AppendFloat(nil, v.Float, 32))
	case Float64:
		return string(model.AppendFloat(nil, v.Float, 64))
	}
	return ""
}

// exactText returns the value as it is written, or "" if it is missing.
func (v *Value) exactText() string {
	switch v.Kind {
	case String, List, Nested:
		return v.Str
	case Decimal:
		return strings.TrimPrefix(v.Str, "+") // LibSVM labels are often written +1.
	}
	return v.Text()
}

// MissingNumber represents a missing number. It is NaN.
var MissingNumber = float32(math.NaN())

// Finite converts x to a finite float32. Its errors are like those of ParseNumber.
func Finite(x float64) (float32, error) {
	switch x32 := float32(x); {
	case math.IsNaN(x) || math.IsInf(x, 0):
		return x32, &ValueError{fmt.Sprintf("%q is not a finite number", strconv.FormatFloat(x, 'g', -1, 64)), ""}
	case math.IsInf(float64(x32), 0):
		return 0, &ValueError{fmt.Sprintf("%q is out of range for float32", strconv.FormatFloat(x, 'g', -1, 64)), ""}
	default:
		return x32, nil
	}
}

// ParseNumber parses a finite float32. If the field is empty or is the literal NaN, it returns NaN along with the
// error.
func ParseNumber(field string) (float32, error) {
	field = strings.TrimSpace(field)
	if field == "" {
		return MissingNumber, ErrMissing
	}
	if v, ok := ParseSmallInt(field); ok {
		return v, nil
	}
	v, err := strconv.ParseFloat(field, 32)
	if err != nil || math.IsNaN(v) || math.IsInf(v, 0) {
		return float32(v), NumberError(field, err)
	}
	return float32(v), nil
}

// NumberError returns the ValueError for a field that is not a finite float32. err is the error from strconv, if any.
func NumberError(field string, err error) error {
	invalid := &ValueError{Text: Excerpt(field) + " is not a number"}
	switch {
	case errors.Is(err, strconv.ErrRange):
		invalid.Text = Excerpt(field) + " is out of range for float32"
	case err == nil:
		invalid.Text = Excerpt(field) + " is not a finite number"
	default:
		invalid.Advice = model.NumberAdvice(field)
	}
	return invalid
}

// ParseSmallInt is the fast path for the most common numbers: up to seven digits, which a float32 represents exactly.
func ParseSmallInt(field string) (v float32, ok bool) {
	if len(field) > 7 {
		return 0, false
	}
	n := int32(0)
	for i := range len(field) {
		digit := field[i] - '0'
		if digit > 9 {
			return 0, false
		}
		n = 10*n + int32(digit)
	}
	return float32(n), true
}

// IsJSONNumber reports whether text is a JSON number (RFC 8259, section 6).
func IsJSONNumber(text string) bool {
	text = strings.TrimPrefix(text, "-")
	digits := func() (n int) {
		for n < len(text) && text[n] >= '0' && text[n] <= '9' {
			n++
		}
		text = text[n:]
		return n
	}
	hasLeadingZero := strings.HasPrefix(text, "0")
	if n := digits(); n == 0 || (hasLeadingZero && n > 1) {
		return false
	}
	if rest, found := strings.CutPrefix(text, "."); found {
		text = rest
		if digits() == 0 {
			return false
		}
	}
	if text != "" && (text[0] == 'e' || text[0] == 'E') {
		text = text[1:]
		if text != "" && (text[0] == '+' || text[0] == '-') {
			text = text[1:]
		}
		return digits() > 0 && text == ""
	}
	return text == ""
}

// IsNonBlank reports whether a field contains anything but white space.
func IsNonBlank(field string) bool { return strings.TrimSpace(field) != "" }

// ErrMissing is the error for a missing value.
var ErrMissing = &ValueError{"the value is missing", ""}
