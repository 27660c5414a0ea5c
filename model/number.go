package model

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
)

// A categorical column may hold numbers, in files and in requests. These functions define their string form, so that a
// value maps to the same category in every format.

// DecimalText returns the canonical string of a decimal literal. exact preserves all its digits; see
// encoding.EqualValues.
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
	if strings.Contains(text, ".") && !e.Has(encoding.EqualValues) {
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
	case x != math.Trunc(x) && !e.Has(encoding.EqualValues):
		return errFraction(strconv.FormatFloat(x, 'g', -1, bits))
	case math.Abs(x) > maxExact:
		return fmt.Errorf("%g cannot be a categorical value, because floats of this magnitude lose precision; store the column as integers or strings", x)
	}
	return nil
}

// CheckNumberName is CheckFloatName for a number in text, if it is written as a float. Any other text is valid.
func CheckNumberName(e edition.Edition, text string) error {
	if !e.Has(edition.FloatsInText) {
		return nil
	}
	_, err := floatName(text)
	return err
}

// ClassName returns a label without the exponent that NumPy's savetxt gives every number.
func ClassName(e edition.Edition, text string) string {
	if !hasExponent(text) || !e.Has(edition.FloatsInText) {
		return text
	}
	plain, _ := floatName(text) // A label is no id, so it stays valid if it is large.
	return cmp.Or(plain, text)
}

// hasExponent reports whether text ends like a float of C, Python or a spreadsheet, as in 1e+05. The sign distinguishes it from a
// hexadecimal id. It runs for every field.
func hasExponent(text string) bool {
	n := len(text)
	return n >= len("1e+05") && text[n-4]|0x20 == 'e' && (text[n-3] == '+' || text[n-3] == '-')
}

// floatName returns a categorical value that is written as a float without its exponent, and any other text unchanged. It rejects a
// number that has probably lost digits: one beyond the exact integers of a float, or one that is shown with only six digits.
func floatName(text string) (string, error) {
	if !hasExponent(text) && !strings.Contains(text, ".") {
		return text, nil
	}
	exponent := strings.IndexAny(text, "eE")
	isShort := exponent < 0 && len(text) < len("9007199254740993.")
	if isShort || strings.Trim(text, "0123456789.eE+-") != "" {
		return text, nil
	}
	x, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return text, nil
	}
	isAbbreviated := hasExponent(text) && exponent == len("1.23457") && x >= 1e6
	// Other digits before ".0" come from a decimal type, which is exact.
	isFloat := exponent >= 0 || text == strconv.FormatFloat(x, 'f', 1, 64) || text == strconv.FormatFloat(x, 'f', -1, 64)+".0"
	if isAbbreviated || (isFloat && math.Abs(x) > 1<<53) {
		return "", fmt.Errorf("%s cannot be a categorical value, because floats of this magnitude lose precision; "+
			"store the column as integers or strings", text)
	}
	if exponent < 0 {
		return text, nil
	}
	return strconv.FormatFloat(x, 'f', -1, 64), nil
}

func errFraction(number string) error {
	return fmt.Errorf("%s is not an integer, so it cannot be a categorical value; "+
		"bin it, as in bin(column, 10), or list the values, as in vocabulary(column, 0.5, 1)", number)
}
