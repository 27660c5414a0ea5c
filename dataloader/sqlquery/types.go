package sqlquery

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/sqlquery/sqlite"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/model"
)

// Type is the type of a column: a dataloader.Field without a name.
type Type dataloader.Field

var (
	textType      = Type{Storage: dataloader.StoreText}
	integerType   = Type{Storage: dataloader.StoreInteger, Quantity: true}
	doubleType    = Type{Storage: dataloader.StoreNumber, Quantity: true}
	booleanType   = Type{Storage: dataloader.StoreBoolean}
	dateType      = Type{Storage: dataloader.StoreDate}
	timestampType = Type{Storage: dataloader.StoreTime, Decimals: 6}
	instantType   = Type{Storage: dataloader.StoreTime, Decimals: 6, Instant: true}
)

// namedTypes are the types that a step can declare.
var namedTypes = map[string]Type{
	"text": textType, "integer": integerType, "double": doubleType, "float": {Storage: dataloader.StoreSingle, Quantity: true},
	"boolean": booleanType, "date": dateType, "timestamp": timestampType, "timestamptz": instantType,
}

// String returns the name of the type.
func (t Type) String() string {
	for name, named := range namedTypes {
		if named.Storage == t.Storage && named.Instant == t.Instant {
			return name
		}
	}
	return string(t.Storage)
}

func (t Type) isTime() bool {
	return t.Storage == dataloader.StoreDate || t.Storage == dataloader.StoreTime
}

// affinity returns the SQLite type that holds the values.
func (t Type) affinity() string {
	switch t.Storage {
	case dataloader.StoreInteger, dataloader.StoreBoolean:
		return "INT"
	case dataloader.StoreNumber, dataloader.StoreSingle, dataloader.StoreDecimal:
		return "REAL"
	}
	return "TEXT"
}

// parse converts a field of a file, which is trimmed and not missing, to a value of a type other than text.
func (t Type) parse(text string, order datetime.Order) (v sqlite.Value, ok bool) {
	switch t.Storage {
	case dataloader.StoreInteger:
		if whole, fraction, _ := strings.Cut(text, "."); strings.Trim(fraction, "0") == "" { // pandas writes 7 as 7.0.
			text = whole
		}
		x, err := strconv.ParseInt(text, 10, 64)
		return sqlite.IntegerOf(x), err == nil
	case dataloader.StoreBoolean:
		x, err := strconv.ParseBool(strings.ToLower(text))
		return booleanOf(x), err == nil
	case dataloader.StoreDate, dataloader.StoreTime:
		m, ok := parseMoment(text)
		if !ok {
			other, err := datetime.Parse(text, order)
			m, ok = moment{at: other.In(time.UTC)}, err == nil
		}
		m.hasClock = t.Storage == dataloader.StoreTime
		return sqlite.TextOf(m.String()), ok && (m.hasClock || isMidnight(m.at))
	}
	// A float32 becomes the float64 with the same shortest decimal form, so that a stored 0.1 equals the literal 0.1.
	x, err := strconv.ParseFloat(text, 64)
	if err != nil {
		x, err = strconv.ParseFloat(model.Amount(text), 64)
	}
	if t.Storage == dataloader.StoreDecimal && strconv.FormatFloat(x, 'f', t.Decimals, 64) != text {
		return v, false
	}
	return sqlite.RealOf(x), err == nil
}

func booleanOf(x bool) sqlite.Value {
	if x {
		return sqlite.IntegerOf(1)
	}
	return sqlite.IntegerOf(0)
}

func isMidnight(t time.Time) bool { return t.Equal(t.Truncate(24 * time.Hour)) }

// format converts a value to the string that a dataloader.Encoder takes. ok is false if the type cannot hold the value
// exactly. If lenient is set, numbers are accepted as text and rounded to a floating-point type, and times are rounded
// down to the unit of the type.
func (t Type) format(v sqlite.Value, lenient bool) (text string, ok bool) {
	x, isNumber := v.Number()
	switch {
	case v.Class == sqlite.Null:
		return "", true
	case t.Storage == dataloader.StoreText:
		return spell(v), v.Class == sqlite.Text || (lenient && isNumber)
	case t.isTime():
		return t.formatTime(v, lenient)
	case !isNumber:
		return "", false
	}
	isExact := v.Class == sqlite.Real || (x < 1<<63 && int64(x) == v.Int)
	switch t.Storage {
	case dataloader.StoreBoolean:
		return strconv.FormatBool(x == 1), x == 0 || x == 1
	case dataloader.StoreInteger:
		if v.Class == sqlite.Integer {
			return spell(v), true
		}
		return strconv.FormatInt(int64(x), 10), lenient && x == math.Trunc(x) && math.Abs(x) < 1<<63
	case dataloader.StoreNumber:
		return formatFloat(x, 64), isExact || lenient
	case dataloader.StoreSingle:
		text = formatFloat(float64(float32(x)), 32)
	default:
		text = strconv.FormatFloat(x, 'f', t.Decimals, 64)
		isExact = isExact && math.Abs(x) < math.Pow10(18-t.Decimals)
		if !isExact {
			return "", false
		}
	}
	back, err := strconv.ParseFloat(text, 64)
	return text, err == nil && ((isExact && back == x) || (lenient && math.IsInf(back, 0) == math.IsInf(x, 0)))
}

func (t Type) formatTime(v sqlite.Value, lenient bool) (text string, ok bool) {
	m, ok := parseMoment(v.Text)
	if !ok || v.Class != sqlite.Text {
		return "", false
	}
	if t.Storage == dataloader.StoreDate {
		return m.at.Format(time.DateOnly), !m.hasClock || (lenient && isMidnight(m.at))
	}
	rounded := m.at.Truncate(time.Duration(math.Pow10(9 - t.Decimals)))
	// Nanoseconds in an int64 cover only the years 1678 to 2261.
	ok = (lenient || rounded.Equal(m.at)) && (t.Decimals < 9 || time.Unix(0, m.at.UnixNano()).Equal(m.at))
	if t.Instant {
		return rounded.Format(time.RFC3339Nano), ok
	}
	return rounded.Format(timeLayout), ok
}

// formatFloat returns the shortest form of x that is read back as a floating-point number, and not as an integer.
func formatFloat(x float64, bits int) string {
	if size := math.Abs(x); size >= 1e16 || (size < 1e-5 && x != 0) {
		return strconv.FormatFloat(x, 'e', -1, bits)
	}
	text := strconv.FormatFloat(x, 'f', -1, bits)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text
}

// spell returns a value as a string.
func spell(v sqlite.Value) string {
	switch v.Class {
	case sqlite.Integer:
		return strconv.FormatInt(v.Int, 10)
	case sqlite.Real:
		return formatFloat(v.Float, 64)
	}
	return v.Text
}

// quote returns a value for a message.
func quote(v sqlite.Value) string {
	if v.Class == sqlite.Text || v.Class == sqlite.Blob {
		return fmt.Sprintf("%.60q", v.Text)
	}
	return spell(v)
}
