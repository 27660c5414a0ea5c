package parquet

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/jsonvalue"
	"github.com/weir-ml/weir/internal/kernel"
)

const secondsPerDay = 24 * 60 * 60

// parseScalar converts the JSON form of a scalar, without its quotes. ok is false unless t holds the value exactly.
func parseScalar(t *datatype.Type, text string) (v parquet.Value, ok bool) {
	switch t.Kind {
	case datatype.Boolean:
		x, err := strconv.ParseBool(text)
		return parquet.BooleanValue(x), err == nil
	case datatype.Integer:
		if t.Unsigned {
			x, err := strconv.ParseUint(text, 10, t.Bits)
			return integerValue(int64(x), t.Bits), err == nil
		}
		x, err := strconv.ParseInt(text, 10, t.Bits)
		return integerValue(x, t.Bits), err == nil
	case datatype.Duration:
		x, err := strconv.ParseInt(text, 10, 64)
		return parquet.Int64Value(x), err == nil
	case datatype.Float:
		v, ok = parseFloat(text, t.Bits)
		return v, ok && (t.Bits < 64 || jsonvalue.FitsFloat(text)) // Only floats are widened to fewer than 64 bits.
	case datatype.Decimal:
		return parseDecimal(text, t.Precision, t.Decimals)
	case datatype.Bytes:
		x, err := base64.StdEncoding.DecodeString(text)
		if t.Size > 0 {
			return parquet.FixedLenByteArrayValue(x), err == nil && len(x) == t.Size
		}
		return parquet.ByteArrayValue(x), err == nil
	case datatype.UUID:
		x, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
		return parquet.FixedLenByteArrayValue(x), err == nil && len(x) == t.Size
	case datatype.Date:
		x, ok := parseTimestamp(text)
		return parquet.Int32Value(int32(x.Unix() / secondsPerDay)), ok && x.Unix()%secondsPerDay == 0
	case datatype.Time:
		return parseTimeOfDay(text, t.Decimals)
	case datatype.Timestamp:
		x, ok := parseTimestamp(text)
		units, fits := UnitsOf(x, t.Decimals)
		isExact := time.Duration(x.Nanosecond())%unitOf(t.Decimals).Duration() == 0
		return parquet.Int64Value(units), ok && fits && isExact
	}
	return parquet.ByteArrayValue([]byte(text)), true
}

func integerValue(x int64, bits int) parquet.Value {
	if bits <= 32 {
		return parquet.Int32Value(int32(x))
	}
	return parquet.Int64Value(x)
}

// parseFloat rounds a number to a float of the given size.
func parseFloat(text string, bits int) (v parquet.Value, ok bool) {
	x, err := strconv.ParseFloat(text, max(bits, 32))
	switch bits {
	case 16:
		var half [1]uint16
		kernel.ToFloat16(half[:], []float32{float32(x)})
		return parquet.FixedLenByteArrayValue(binary.LittleEndian.AppendUint16(nil, half[0])), err == nil
	case 32:
		return parquet.FloatValue(float32(x)), err == nil
	}
	return parquet.DoubleValue(x), err == nil
}

func parseDecimal(text string, precision, decimals int) (v parquet.Value, ok bool) {
	whole, fraction, _ := strings.Cut(text, ".")
	if len(fraction) > decimals || len(strings.TrimLeft(whole, "+-0")) > precision-decimals {
		return v, false
	}
	digits := whole + fraction + strings.Repeat("0", decimals-len(fraction))
	if precision <= maxInt64Digits {
		x, err := strconv.ParseInt(digits, 10, 64)
		if precision <= maxInt32Digits {
			return parquet.Int32Value(int32(x)), err == nil
		}
		return parquet.Int64Value(x), err == nil
	}
	x, ok := new(big.Int).SetString(digits, 10)
	if !ok {
		return v, false
	}
	bytes := make([]byte, decimalBytes(precision))
	if x.Sign() < 0 { // two's complement
		x.Add(x, new(big.Int).Lsh(big.NewInt(1), uint(8*len(bytes))))
	}
	return parquet.FixedLenByteArrayValue(x.FillBytes(bytes)), true
}

// appendTimeOfDay formats a time since midnight. It is not always within the day: DuckDB has 24:00:00, and fastparquet
// stores durations in this type.
func appendTimeOfDay(b []byte, units int64, unit time.Duration) []byte {
	magnitude, unitsPerHour := uint64(units), uint64(time.Hour/unit)
	if units < 0 {
		b, magnitude = append(b, '-'), -magnitude
	}
	b = fmt.Appendf(b, "%02d:", magnitude/unitsPerHour)
	return time.Time{}.Add(time.Duration(magnitude%unitsPerHour)*unit).AppendFormat(b, "04:05.999999999")
}

// parseTimeOfDay is the inverse of appendTimeOfDay.
func parseTimeOfDay(text string, decimals int) (v parquet.Value, ok bool) {
	parts := strings.Split(text, ":")
	if len(parts) != 3 {
		return v, false
	}
	x, err := time.ParseDuration(parts[0] + "h" + parts[1] + "m" + parts[2] + "s")
	units := int64(x / unitOf(decimals).Duration())
	if decimals == 3 {
		return parquet.Int32Value(int32(units)), err == nil
	}
	return parquet.Int64Value(units), err == nil
}

// parseTimestamp parses a date, a local time or an instant. Unlike time.Parse, it accepts any year, such as the years that
// stand for infinity in DuckDB.
func parseTimestamp(text string) (x time.Time, ok bool) {
	if len(text) < len(time.DateOnly) {
		return x, false
	}
	yearLength := 1 + strings.IndexByte(text[1:], '-')
	year, err := strconv.Atoi(text[:yearLength])
	if err != nil {
		return x, false
	}
	const calendarCycle = 400 // years, after which the leap days repeat
	shift := 0
	if yearLength != len("2006") {
		nearYear := 2000 + year%calendarCycle
		text, shift = strconv.Itoa(nearYear)+text[yearLength:], year-nearYear
	}
	layout := time.DateTime
	if len(text) == len(time.DateOnly) {
		layout = time.DateOnly
	} else if strings.Contains(text, "T") {
		layout = time.RFC3339
	}
	x, err = time.Parse(layout, text)
	if shift != 0 {
		x = x.AddDate(shift, 0, 0)
	}
	return x, err == nil
}

// UnitsOf returns a time as a timestamp with 3, 6 or 9 decimals, and drops further digits. fits is false if the time is
// out of range; nanosecond timestamps cover only the years 1677 to 2262.
func UnitsOf(x time.Time, decimals int) (units int64, fits bool) {
	switch decimals {
	case 3:
		return x.UnixMilli(), time.UnixMilli(x.UnixMilli()).Unix() == x.Unix()
	case 6:
		return x.UnixMicro(), time.UnixMicro(x.UnixMicro()).Unix() == x.Unix()
	}
	return x.UnixNano(), time.Unix(0, x.UnixNano()).Equal(x)
}
