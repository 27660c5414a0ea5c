package protocol

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
)

// value is one tensor element as it appears in the request. Its conversion depends only on the model, so it decodes
// identically in every encoding (Y2).
type value struct {
	kind     kind
	boolean  bool
	text     []byte  // for kindString and kindDecimal
	intBits  uint64  // for kindInt; two's complement if negative
	float    float64 // for kindFloat
	bits     int     // for kindFloat
	negative bool    // The integer is negative.
}

type kind uint8

const (
	kindMissing kind = iota
	kindString
	kindDecimal // an unparsed JSON number
	kindBool
	kindInt
	kindFloat
	kindNested // a list or an object
)

func intValue(n int64) value { return value{kind: kindInt, intBits: uint64(n), negative: n < 0} }

// String formats the value for an error message. Callers call it themselves: a value that is passed to fmt is allocated.
func (v *value) String() string {
	switch v.kind {
	case kindString:
		return fmt.Sprintf("%.40q", v.text)
	case kindDecimal:
		return fmt.Sprintf("%.40s", v.text)
	case kindBool:
		return strconv.FormatBool(v.boolean)
	case kindInt:
		if v.negative {
			return strconv.FormatInt(int64(v.intBits), 10)
		}
		return strconv.FormatUint(v.intBits, 10)
	case kindFloat:
		return strconv.FormatFloat(v.float, 'g', -1, v.bits)
	case kindNested:
		return "a list"
	}
	return "nothing"
}

// number converts the value to a numeric feature: the nearest float32, or NaN if it is missing.
func (v *value) number(markers *model.Markers) (float32, error) {
	var widened float64
	switch v.kind {
	case kindMissing:
		return float32(math.NaN()), nil
	case kindBool:
		if v.boolean {
			return 1, nil
		}
		return 0, nil
	case kindInt:
		if v.negative {
			return float32(int64(v.intBits)), nil
		}
		return float32(v.intBits), nil
	case kindFloat:
		widened = v.float
	case kindString, kindDecimal:
		text := strings.TrimSpace(string(v.text))
		if v.kind == kindString && markers.Missing(text, true) {
			return float32(math.NaN()), nil
		}
		var err error
		if widened, err = strconv.ParseFloat(model.BooleanAsInteger(text), 32); errors.Is(err, strconv.ErrSyntax) {
			widened, err = strconv.ParseFloat(model.Amount(text), 32)
		}
		if errors.Is(err, strconv.ErrRange) {
			return 0, errRange(v)
		}
		if err != nil {
			if advice := model.NumberAdvice(text); advice != "" {
				return 0, fmt.Errorf("%s is not a number: %s", v.String(), advice)
			}
			return 0, fmt.Errorf("%s is not a number", v.String())
		}
	case kindNested:
		return 0, errNested
	}
	x := float32(widened)
	if math.IsInf(float64(x), 0) && !math.IsInf(widened, 0) {
		return 0, errRange(v)
	}
	return x, nil
}

var errNested = errors.New("expected a single value, got a list")

func errRange(v *value) error {
	return fmt.Errorf("%s is out of range for a 32-bit number", v.String())
}

// appendText appends the value as it would appear in a categorical column of a data file. isName is set if the category
// uses the string as a name.
func (v *value) appendText(b []byte, e edition.Edition, isName bool) ([]byte, error) {
	switch v.kind {
	case kindString:
		return append(b, v.text...), nil
	case kindDecimal:
		text := model.DecimalText(string(v.text), e.Has(encoding.EqualValues))
		if isName {
			if err := cmp.Or(model.CheckDecimalName(e, text), model.CheckNumberName(e, string(v.text))); err != nil {
				return b, err
			}
		}
		return append(b, text...), nil
	case kindBool:
		return strconv.AppendBool(b, v.boolean), nil
	case kindInt:
		if v.negative {
			return strconv.AppendInt(b, int64(v.intBits), 10), nil
		}
		return strconv.AppendUint(b, v.intBits, 10), nil
	case kindFloat:
		if isName {
			if err := model.CheckFloatName(e, v.float, v.bits); err != nil {
				return b, err
			}
		}
		return model.AppendFloat(b, v.float, v.bits), nil
	case kindNested:
		return b, errNested
	}
	return b, nil
}

// datatype describes a tensor datatype of the protocol.
type datatype struct {
	size int // bytes per element; 0 for length-prefixed strings
	read func(raw []byte) value
	// low and high are the range of an integer type. bits is the width of a floating-point type.
	low  int64
	high uint64
	bits int
}

// datatypes maps the protocol's names to datatypes.
var datatypes = map[string]*datatype{
	"BOOL":   {size: 1, read: func(b []byte) value { return value{kind: kindBool, boolean: b[0] != 0} }},
	"UINT8":  {size: 1, high: math.MaxUint8, read: func(b []byte) value { return value{kind: kindInt, intBits: uint64(b[0])} }},
	"UINT16": {size: 2, high: math.MaxUint16, read: func(b []byte) value { return value{kind: kindInt, intBits: uint64(binary.LittleEndian.Uint16(b))} }},
	"UINT32": {size: 4, high: math.MaxUint32, read: func(b []byte) value { return value{kind: kindInt, intBits: uint64(binary.LittleEndian.Uint32(b))} }},
	"UINT64": {size: 8, high: math.MaxUint64, read: func(b []byte) value { return value{kind: kindInt, intBits: binary.LittleEndian.Uint64(b)} }},
	"INT8":   {size: 1, low: math.MinInt8, high: math.MaxInt8, read: func(b []byte) value { return intValue(int64(int8(b[0]))) }},
	"INT16":  {size: 2, low: math.MinInt16, high: math.MaxInt16, read: func(b []byte) value { return intValue(int64(int16(binary.LittleEndian.Uint16(b)))) }},
	"INT32":  {size: 4, low: math.MinInt32, high: math.MaxInt32, read: func(b []byte) value { return intValue(int64(int32(binary.LittleEndian.Uint32(b)))) }},
	"INT64":  {size: 8, low: math.MinInt64, high: math.MaxInt64, read: func(b []byte) value { return intValue(int64(binary.LittleEndian.Uint64(b))) }},
	"FP16":   {size: 2, bits: 16, read: func(b []byte) value { return halfValue(b, kernel.FromFloat16) }},
	"BF16":   {size: 2, bits: 16, read: func(b []byte) value { return halfValue(b, kernel.FromBFloat16) }},
	"FP32": {size: 4, bits: 32, read: func(b []byte) value {
		return value{kind: kindFloat, bits: 32, float: float64(math.Float32frombits(binary.LittleEndian.Uint32(b)))}
	}},
	"FP64": {size: 8, bits: 64, read: func(b []byte) value {
		return value{kind: kindFloat, bits: 64, float: math.Float64frombits(binary.LittleEndian.Uint64(b))}
	}},
	"BYTES": {},
}

func halfValue(b []byte, widen func(dst []float32, src []uint16)) value {
	var widened [1]float32
	widen(widened[:], []uint16{binary.LittleEndian.Uint16(b)})
	return value{kind: kindFloat, bits: 32, float: float64(widened[0])}
}

var defaultMarkers = model.NewMarkers(edition.Newest, nil)

// asCell interprets a string as a cell in a table's numeric column, which may also be a missing value or a boolean.
func (v *value) asCell() *value {
	switch text := strings.TrimSpace(string(v.text)); {
	case defaultMarkers.Missing(text, true):
		return &value{kind: kindMissing}
	case strings.EqualFold(text, "true"), strings.EqualFold(text, "false"):
		return &value{kind: kindBool, boolean: strings.EqualFold(text, "true")}
	}
	return v
}

// appendRaw appends the value in the binary encoding of a datatype, for an imported model. It fails if the datatype
// cannot represent the value.
func (v *value) appendRaw(b []byte, name string) ([]byte, error) {
	d := datatypes[name]
	switch {
	case v.kind == kindNested:
		return b, errNested
	case d.size == 0:
		text, err := v.appendText(nil, edition.Newest, false)
		return append(binary.LittleEndian.AppendUint32(b, uint32(len(text))), text...), err
	case d.bits > 0:
		x, err := v.float64()
		if err != nil {
			return b, err
		}
		if narrow := float32(x); d.bits < 64 && math.IsInf(float64(narrow), 0) && !math.IsInf(x, 0) {
			return b, errRange(v)
		}
		switch name {
		case "FP64":
			return binary.LittleEndian.AppendUint64(b, math.Float64bits(x)), nil
		case "FP32":
			return binary.LittleEndian.AppendUint32(b, math.Float32bits(float32(x))), nil
		}
		var half [1]uint16
		if name == "FP16" {
			kernel.ToFloat16(half[:], []float32{float32(x)})
		} else {
			kernel.ToBFloat16(half[:], []float32{float32(x)})
		}
		return binary.LittleEndian.AppendUint16(b, half[0]), nil
	}
	n, isMinus, ok := v.integer()
	high := d.high
	if name == "BOOL" {
		high = 1
	}
	if !ok || (!isMinus && n > high) || (isMinus && int64(n) < d.low) {
		return b, fmt.Errorf("%s is not a valid %s", v.String(), name)
	}
	return append(b, binary.LittleEndian.AppendUint64(nil, n)[:d.size]...), nil
}

// float64 converts the value to a float64.
func (v *value) float64() (float64, error) {
	switch v.kind {
	case kindFloat:
		return v.float, nil
	case kindInt:
		if v.negative {
			return float64(int64(v.intBits)), nil
		}
		return float64(v.intBits), nil
	case kindBool:
		if v.boolean {
			return 1, nil
		}
		return 0, nil
	case kindString, kindDecimal:
		x, err := strconv.ParseFloat(strings.TrimSpace(string(v.text)), 64)
		if err != nil {
			return 0, fmt.Errorf("%s is not a number", v.String())
		}
		return x, nil
	}
	return math.NaN(), nil
}

// integer converts the value to an integer, in two's complement if it is negative.
func (v *value) integer() (n uint64, isMinus, ok bool) {
	switch v.kind {
	case kindInt:
		return v.intBits, v.negative, true
	case kindBool:
		if v.boolean {
			n = 1
		}
		return n, false, true
	case kindString, kindDecimal:
		text := strings.TrimSpace(string(v.text))
		if n, err := strconv.ParseUint(text, 10, 64); err == nil {
			return n, false, true
		}
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return uint64(n), n < 0, true
		}
	case kindMissing, kindNested:
		return 0, false, false
	}
	x, err := v.float64()
	if err != nil || x != math.Trunc(x) || math.Abs(x) > 1<<53 {
		return 0, false, false
	}
	return uint64(int64(x)), x < 0, true
}
