package model

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
)

// A categorical column may hold numbers, in files and in requests. These functions define their string form, so that a
// value maps to the same category in every format.

// DecimalText returns the canonical string of a decimal literal. exact preserves all its digits; see
// edition.EqualValues.
func DecimalText(number string, exact bool) string {
	switch {
	case exact && !strings.ContainsAny(number, "eE"):
		return PlainValue(strings.TrimPrefix(number, "+")) // LibSVM files use +1.
	case !strings.ContainsAny(number, "+.eE"): // An integer is kept verbatim, whatever its length.
		return number
	}
	x, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return number
	}
	return strconv.FormatFloat(x, 'f', -1, 64)
}

// AppendFloat appends the shortest decimal form of a float of the given bit size, or nothing for NaN.
func AppendFloat(b []byte, x float64, bits int) []byte {
	if math.IsNaN(x) {
		return b
	}
	return strconv.AppendFloat(b, x, 'f', -1, bits)
}

// CheckDecimalName returns an error if text is a fraction and the edition does not support fractions as categorical
// values.
func CheckDecimalName(e edition.Edition, text string) error {
	if strings.Contains(text, ".") && !e.Has(edition.EqualValues) {
		return errFraction(text)
	}
	return nil
}

// CheckFloatName is CheckDecimalName for a float of the given bit size. It also rejects magnitudes at which distinct
// integers may have collided, since ID columns with missing values are often stored as floats.
func CheckFloatName(e edition.Edition, x float64, bits int) error {
	maxExact := float64(1 << 53)
	if bits == 32 {
		maxExact = 1 << 24
	}
	switch {
	case math.IsNaN(x): // a missing value
		return nil
	case x != math.Trunc(x) && !e.Has(edition.EqualValues):
		return errFraction(strconv.FormatFloat(x, 'g', -1, bits))
	case math.Abs(x) > maxExact:
		return fmt.Errorf("%g cannot be a categorical value, because floats of this magnitude lose precision; store the column as integers or strings", x)
	}
	return nil
}

func errFraction(number string) error {
	return fmt.Errorf("%s is not an integer, so it cannot be a categorical value; "+
		"bin it, as in bin(column, 10), or list the values, as in vocabulary(column, 0.5, 1)", number)
}
