package dataloader

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
)

var (
	errMissing = &valueError{"the value is missing", ""}
	errTime    = errors.New("expected a number, got a timestamp; add the column to 'ignore', or derive a category from it, such as hour(column)")
)

// MissingNumber represents a missing number. It is NaN.
var missingNumber = float32(math.NaN())

// number returns a value as a finite float32, with the same result as its form in a CSV file. Its errors are like those
// of tabular.ParseNumber.
func (c *columnReader) number(v *parquet.Value) (float32, error) {
	if v.IsNull() {
		return missingNumber, errMissing
	}
	switch c.logical.(type) {
	case nil, *format.IntType:
	case *format.DateType, *format.TimestampType, *format.TimeType:
		return 0, errTime
	case *format.DecimalType:
		c.scratch = c.appendText(c.scratch[:0], v)
		return parseNumber(string(c.scratch))
	case *format.Float16Type:
		return finite(float16Value(v))
	}
	switch v.Kind() {
	case parquet.Boolean:
		if v.Boolean() {
			return 1, nil
		}
		return 0, nil
	case parquet.Int32, parquet.Int64:
		if c.isUnsigned() {
			return float32(unsigned(v)), nil
		}
		return float32(signed(v)), nil
	case parquet.Float:
		return finite(float64(v.Float()))
	case parquet.Double:
		return finite(v.Double())
	case parquet.ByteArray:
		return parseNumber(string(v.ByteArray()))
	case parquet.Int96:
		return 0, errTime
	}
	return 0, fmt.Errorf("expected a number, got a value of type %s", c.leaf.Type())
}

// Finite converts x to a finite float32. Its errors are like those of ParseNumber.
func finite(x float64) (float32, error) {
	switch narrow := float32(x); {
	case math.IsNaN(x) || math.IsInf(x, 0):
		return narrow, &valueError{fmt.Sprintf("%q is not a finite number", strconv.FormatFloat(x, 'g', -1, 64)), ""}
	case math.IsInf(float64(narrow), 0):
		return 0, &valueError{fmt.Sprintf("%q is out of range for float32", strconv.FormatFloat(x, 'g', -1, 64)), ""}
	default:
		return narrow, nil
	}
}

// isPlain reports whether the column has no logical type other than integer.
func (c *columnReader) isPlain() bool {
	_, isInteger := c.logical.(*format.IntType)
	return c.logical == nil || isInteger
}

func (c *columnReader) isFloat16() bool {
	_, isHalf := c.logical.(*format.Float16Type)
	return isHalf
}

func (c *columnReader) isUnsigned() bool {
	integer, ok := c.logical.(*format.IntType)
	return ok && !integer.IsSigned
}

func signed(v *parquet.Value) int64 {
	if v.Kind() == parquet.Int32 {
		return int64(v.Int32())
	}
	return v.Int64()
}

func unsigned(v *parquet.Value) uint64 {
	if v.Kind() == parquet.Int32 {
		return uint64(v.Uint32())
	}
	return v.Uint64()
}

// text formats a value as in a CSV file: numbers in their shortest form, times as 2006-01-02 15:04:05, and null or NaN
// as "".
func (c *columnReader) text(v *parquet.Value) string {
	if v.IsNull() {
		return ""
	}
	c.scratch = c.appendText(c.scratch[:0], v)
	return strings.TrimSpace(string(c.scratch))
}

// exactText formats a value with its full stored precision, and null as "".
func (c *columnReader) exactText(v *parquet.Value) string {
	if v.IsNull() {
		return ""
	}
	if logical, ok := c.logical.(*format.TimestampType); ok {
		layout := time.RFC3339Nano
		if !logical.IsAdjustedToUTC {
			layout = localTimeLayout
		}
		return instant(signed(v), logical.Unit).Format(layout)
	}
	if logical, ok := c.logical.(*format.TimeType); ok {
		return instant(signed(v), logical.Unit).Format("15:04:05.999999999")
	}
	if v.Kind() == parquet.Int96 {
		return int96Time(v.Bytes()).Format(time.RFC3339Nano)
	}
	return string(c.appendText(nil, v))
}

// LocalTimeLayout is the layout of a time without a zone.
const localTimeLayout = "2006-01-02 15:04:05.999999999"

// checkName applies model.CheckFloatName to the values of floating-point columns.
func (c *columnReader) checkName(v *parquet.Value) error {
	switch v.Kind() {
	case parquet.Float:
		return model.CheckFloatName(c.edition, float64(v.Float()), 32)
	case parquet.Double:
		return model.CheckFloatName(c.edition, v.Double(), 64)
	}
	if c.isFloat16() {
		return model.CheckFloatName(c.edition, float16Value(v), 32)
	}
	return nil
}

func (c *columnReader) appendText(b []byte, v *parquet.Value) []byte {
	hasTypes := c.edition.Has(edition.ParquetTypes)
	switch logical := c.logical.(type) {
	case *format.DateType:
		return time.Unix(24*60*60*signed(v), 0).UTC().AppendFormat(b, time.DateOnly)
	case *format.TimestampType:
		if logical.IsAdjustedToUTC && c.edition.Has(edition.Times) {
			return instant(signed(v), logical.Unit).AppendFormat(b, time.RFC3339)
		}
		return instant(signed(v), logical.Unit).AppendFormat(b, time.DateTime)
	case *format.TimeType:
		return instant(signed(v), logical.Unit).AppendFormat(b, time.TimeOnly)
	case *format.DecimalType:
		return appendDecimal(b, unscaled(v), int(logical.Scale))
	case *format.Float16Type:
		if hasTypes {
			return model.AppendFloat(b, float16Value(v), 32)
		}
	case *format.UUIDType:
		if x := v.ByteArray(); hasTypes && len(x) == 16 {
			return fmt.Appendf(b, "%x-%x-%x-%x-%x", x[:4], x[4:6], x[6:8], x[8:10], x[10:])
		}
	}
	switch v.Kind() {
	case parquet.Boolean:
		return strconv.AppendBool(b, v.Boolean())
	case parquet.Int32, parquet.Int64:
		if c.isUnsigned() {
			return strconv.AppendUint(b, unsigned(v), 10)
		}
		return strconv.AppendInt(b, signed(v), 10)
	case parquet.Float:
		return model.AppendFloat(b, float64(v.Float()), 32)
	case parquet.Double:
		return model.AppendFloat(b, v.Double(), 64)
	case parquet.ByteArray:
		return append(b, v.ByteArray()...)
	}
	if hasTypes {
		return appendBytes(b, v)
	}
	return hex.AppendEncode(b, v.Bytes()) // such as a UUID
}

// appendBytes formats an untyped fixed-length value: as a string without its zero padding if it is printable, and
// otherwise in hexadecimal.
func appendBytes(b []byte, v *parquet.Value) []byte {
	if v.Kind() == parquet.Int96 {
		return int96Time(v.Bytes()).AppendFormat(b, time.RFC3339)
	}
	text := bytes.TrimRight(v.Bytes(), "\x00")
	if !utf8.Valid(text) || bytes.ContainsFunc(text, unicode.IsControl) {
		return hex.AppendEncode(b, v.Bytes())
	}
	return append(b, text...)
}

// int96Time decodes the timestamps of Spark, Hive and Impala: nanoseconds within the day, followed by the Julian day
// number.
func int96Time(b []byte) time.Time {
	const epoch = 2_440_588 // 1970-01-01
	nanoseconds, day := int64(binary.LittleEndian.Uint64(b)), int64(binary.LittleEndian.Uint32(b[8:]))
	return time.Unix((day-epoch)*24*60*60, nanoseconds).UTC()
}

// float16Value decodes a half-precision number.
func float16Value(v *parquet.Value) float64 {
	b := v.ByteArray()
	if len(b) != 2 {
		return math.NaN()
	}
	var wide [1]float32
	kernel.FromFloat16(wide[:], []uint16{binary.LittleEndian.Uint16(b)})
	return float64(wide[0])
}

// instant returns the time that is the given number of units after the Unix epoch.
func instant(units int64, unit format.TimeUnit) time.Time {
	duration := unit.Value.Duration()
	second := int64(time.Second / duration)
	return time.Unix(units/second, units%second*int64(duration)).UTC()
}

// unscaled returns the unscaled integer value of a decimal.
func unscaled(v *parquet.Value) *big.Int {
	if kind := v.Kind(); kind == parquet.Int32 || kind == parquet.Int64 {
		return big.NewInt(signed(v))
	}
	bytes := v.ByteArray() // big-endian, in two's complement
	x := new(big.Int).SetBytes(bytes)
	if len(bytes) > 0 && bytes[0] >= 0x80 {
		x.Sub(x, new(big.Int).Lsh(big.NewInt(1), uint(8*len(bytes))))
	}
	return x
}

// appendDecimal formats x / 10^scale exactly.
func appendDecimal(b []byte, x *big.Int, scale int) []byte {
	digits := new(big.Int).Abs(x).String()
	if missing := scale + 1 - len(digits); missing > 0 {
		digits = strings.Repeat("0", missing) + digits
	}
	if x.Sign() < 0 {
		b = append(b, '-')
	}
	point := len(digits) - max(scale, 0)
	if b = append(b, digits[:point]...); point < len(digits) {
		b = append(append(b, '.'), digits[point:]...)
	}
	return b
}
