package parquet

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

	"github.com/cespare/xxhash/v2"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
)

var errTime = errors.New("expected a number, got a timestamp; add the column to 'ignore', or derive a category from it, such as hour(column)")

// number returns a value as a finite float32, with the same result as its form in a CSV file. Its errors are like those
// of tabular.ParseNumber.
func (c *columnReader) number(v *parquet.Value) (float32, error) {
	if v.IsNull() {
		return tabular.MissingNumber, tabular.ErrMissing
	}
	switch c.logical.(type) {
	case nil, *format.IntType:
		if c.scale > 0 {
			return tabular.ParseNumber(c.text(v))
		}
	case *format.DateType, *format.TimestampType, *format.TimeType:
		return 0, errTime
	case *format.DecimalType:
		c.scratch = c.appendText(c.scratch[:0], v)
		return tabular.ParseNumber(string(c.scratch))
	case *format.Float16Type:
		return tabular.Finite(float16Value(v))
	}
	switch v.Kind() {
	case parquet.Boolean:
		if v.Boolean() {
			return 1, nil
		}
		return 0, nil
	case parquet.Int32, parquet.Int64:
		if c.isUnsigned() {
			return float32(unsignedValue(v)), nil
		}
		return float32(signedValue(v)), nil
	case parquet.Float:
		return tabular.Finite(float64(v.Float()))
	case parquet.Double:
		return tabular.Finite(v.Double())
	case parquet.ByteArray:
		return tabular.ParseNumber(string(v.ByteArray()))
	case parquet.Int96:
		return 0, errTime
	}
	return 0, fmt.Errorf("expected a number, got a value of type %s", c.leaf.Type())
}

// isPlain reports whether the column has no logical type other than integer, and no scale.
func (c *columnReader) isPlain() bool {
	_, isInteger := c.logical.(*format.IntType)
	return (c.logical == nil || isInteger) && c.scale == 0
}

func (c *columnReader) isFloat16() bool {
	_, isHalf := c.logical.(*format.Float16Type)
	return isHalf
}

func (c *columnReader) isUnsigned() bool {
	integer, ok := c.logical.(*format.IntType)
	return ok && !integer.IsSigned
}

func signedValue(v *parquet.Value) int64 {
	if v.Kind() == parquet.Int32 {
		return int64(v.Int32())
	}
	return v.Int64()
}

func unsignedValue(v *parquet.Value) uint64 {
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
	c.scratch = c.appendExactText(c.scratch[:0], v)
	return string(c.scratch)
}

func (c *columnReader) appendExactText(b []byte, v *parquet.Value) []byte {
	switch logical := c.logical.(type) {
	case *format.TimestampType:
		layout := time.RFC3339Nano
		if !logical.IsAdjustedToUTC {
			layout = tabular.LocalTimeLayout
		}
		return unixTime(signedValue(v), logical.Unit).AppendFormat(b, layout)
	case *format.TimeType:
		return appendTimeOfDay(b, signedValue(v), logical.Unit.Value.Duration())
	}
	if v.Kind() == parquet.Int96 {
		return int96Time(v.Bytes()).AppendFormat(b, time.RFC3339Nano)
	}
	return c.appendText(b, v)
}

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
	hasTypes := c.edition.Has(encoding.ParquetTypes)
	switch logical := c.logical.(type) {
	case *format.DateType:
		return time.Unix(secondsPerDay*signedValue(v), 0).UTC().AppendFormat(b, time.DateOnly)
	case *format.TimestampType:
		if logical.IsAdjustedToUTC && c.edition.Has(encoding.Times) {
			return unixTime(signedValue(v), logical.Unit).AppendFormat(b, time.RFC3339)
		}
		return unixTime(signedValue(v), logical.Unit).AppendFormat(b, time.DateTime)
	case *format.TimeType:
		return unixTime(signedValue(v), logical.Unit).AppendFormat(b, time.TimeOnly)
	case *format.DecimalType:
		return appendDecimal(b, unscaledValue(v), int(logical.Scale))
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
			return strconv.AppendUint(b, unsignedValue(v), 10)
		}
		b = strconv.AppendInt(b, signedValue(v), 10)
		if c.scale > 0 && signedValue(v) != 0 { // Unlike a multiplication, this cannot overflow.
			b = append(b, strings.Repeat("0", c.scale)...)
		}
		return b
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
	const unixEpochJulianDay = 2_440_588 // 1970-01-01
	nanoseconds, day := int64(binary.LittleEndian.Uint64(b)), int64(int32(binary.LittleEndian.Uint32(b[8:])))
	return time.Unix((day-unixEpochJulianDay)*secondsPerDay, nanoseconds).UTC()
}

// float16Value decodes a half-precision number.
func float16Value(v *parquet.Value) float64 {
	b := v.ByteArray()
	if len(b) != 2 {
		return math.NaN()
	}
	var f32 [1]float32
	kernel.FromFloat16(f32[:], []uint16{binary.LittleEndian.Uint16(b)})
	return float64(f32[0])
}

// unixTime returns the time that is the given number of units after the Unix epoch.
func unixTime(units int64, unit format.TimeUnit) time.Time {
	duration := unit.Value.Duration()
	unitsPerSecond := int64(time.Second / duration)
	return time.Unix(units/unitsPerSecond, units%unitsPerSecond*int64(duration)).UTC()
}

// unscaledValue returns the unscaled integer value of a decimal.
func unscaledValue(v *parquet.Value) *big.Int {
	if kind := v.Kind(); kind == parquet.Int32 || kind == parquet.Int64 {
		return big.NewInt(signedValue(v))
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
	b = append(b, digits[:point]...)
	if point < len(digits) {
		b = append(append(b, '.'), digits[point:]...)
	}
	return b
}

// cacheKey returns the arguments of Cache.Find for a value. ok is false for kinds that are not cached.
func cacheKey(v *parquet.Value) (number uint64, text []byte, ok bool) {
	switch v.Kind() {
	case parquet.ByteArray, parquet.FixedLenByteArray, parquet.Int96:
		return xxhash.Sum64(v.Bytes()), v.Bytes(), true
	}
	number, ok = numberBits(v)
	return number, nil, ok
}

// numberBits returns the raw bits of a number. They identify it, because all values of a column have the same kind.
func numberBits(v *parquet.Value) (bits uint64, ok bool) {
	switch v.Kind() {
	case parquet.Int64:
		return v.Uint64(), true
	case parquet.Int32:
		return uint64(v.Uint32()), true
	case parquet.Double:
		return math.Float64bits(v.Double()), true
	case parquet.Float:
		return uint64(math.Float32bits(v.Float())), true
	}
	return 0, false
}

// numberValue is the inverse of numberBits.
func numberValue(kind parquet.Kind, bits uint64) parquet.Value {
	switch kind {
	case parquet.Int64:
		return parquet.Int64Value(int64(bits))
	case parquet.Int32:
		return parquet.Int32Value(int32(bits))
	case parquet.Double:
		return parquet.DoubleValue(math.Float64frombits(bits))
	}
	return parquet.FloatValue(math.Float32frombits(uint32(bits)))
}

// describe fills in the storage type of the column. It leaves f as text if the type cannot be written back.
func (c *columnReader) describe(f *tabular.Field) {
	switch logical := c.logical.(type) {
	case nil, *format.IntType:
		switch kind := c.leaf.Type().Kind(); {
		case kind == parquet.Boolean:
			f.Storage = tabular.StoreBoolean
		case (kind == parquet.Int32 || kind == parquet.Int64) && !(c.isUnsigned() && kind == parquet.Int64):
			f.Storage, f.Quantity = tabular.StoreInteger, true
		case kind == parquet.Float:
			f.Storage, f.Quantity = tabular.StoreSingle, true
		case kind == parquet.Double:
			f.Storage, f.Quantity = tabular.StoreNumber, true
		case kind == parquet.Int96:
			f.Storage, f.Decimals, f.Instant = tabular.StoreTime, 9, true
		}
	case *format.Float16Type:
		f.Storage, f.Quantity = tabular.StoreSingle, true
	case *format.DateType:
		f.Storage = tabular.StoreDate
	case *format.TimestampType:
		f.Storage, f.Instant, f.Decimals = tabular.StoreTime, logical.IsAdjustedToUTC, decimalsOf(logical.Unit)
	case *format.DecimalType:
		f.Quantity = true
		if logical.Precision <= 18 && logical.Scale >= 0 {
			f.Storage, f.Decimals = tabular.StoreDecimal, int(logical.Scale)
		}
	}
}
