package parquet

import (
	"fmt"
	"math/bits"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
)

// maxDecimalDigits is the precision of Arrow's widest decimal.
const maxDecimalDigits = 76

// describeLeaf fills in the type of a leaf.
func describeLeaf(t *datatype.Type, leaf *parquet.Column, element *format.SchemaElement) (err error) {
	switch logical := logicalTypeOf(leaf).(type) {
	case *format.NullType:
		t.Kind, t.Required = datatype.Null, false
	case *format.IntType:
		t.Kind = datatype.Integer
		t.Bits = int(logical.BitWidth)
		t.Unsigned = !logical.IsSigned
		if t.Bits < 8 || bits.OnesCount(uint(t.Bits)) != 1 {
			return fmt.Errorf("integers of %d bits are not supported", t.Bits)
		}
	case *format.Float16Type:
		t.Kind, t.Bits = datatype.Float, 16
	case *format.DecimalType:
		t.Kind = datatype.Decimal
		t.Precision = int(logical.Precision)
		t.Decimals = int(logical.Scale)
		if t.Decimals < 0 || t.Precision < max(t.Decimals, 1) || t.Precision > maxDecimalDigits {
			return fmt.Errorf("%s is not supported", t)
		}
	case *format.StringType:
		t.Kind = datatype.String
	case *format.EnumType, *format.JsonType:
		t.Kind = datatype.String
		t.Annotation, err = annotationOf(element)
	case *format.UUIDType:
		t.Kind, t.Size = datatype.UUID, 16
	case *format.DateType:
		t.Kind = datatype.Date
	case *format.TimeType:
		t.Kind, t.Decimals, t.Instant = datatype.Time, decimalsOf(logical.Unit), logical.IsAdjustedToUTC
	case *format.TimestampType:
		t.Kind, t.Decimals, t.Instant = datatype.Timestamp, decimalsOf(logical.Unit), logical.IsAdjustedToUTC
	default:
		describePhysical(t, leaf.Type())
		if t.Kind == datatype.Bytes {
			t.Annotation, err = annotationOf(element)
		}
	}
	return err
}

func describePhysical(t *datatype.Type, physical parquet.Type) {
	switch physical.Kind() {
	case parquet.Boolean:
		t.Kind = datatype.Boolean
	case parquet.Int32, parquet.Int64:
		t.Kind, t.Bits = datatype.Integer, 8*numberBytes(physical.Kind())
	case parquet.Float, parquet.Double:
		t.Kind, t.Bits = datatype.Float, 8*numberBytes(physical.Kind())
	case parquet.Int96:
		t.Kind, t.Decimals, t.Instant = datatype.Timestamp, 9, true
	case parquet.FixedLenByteArray:
		t.Kind, t.Size = datatype.Bytes, physical.Length()
	default:
		t.Kind = datatype.Bytes
	}
}

func decimalsOf(unit format.TimeUnit) int {
	switch unit.Value.(type) {
	case *format.MilliSeconds:
		return 3
	case *format.MicroSeconds:
		return 6
	}
	return 9
}

// unitOf is the inverse of decimalsOf.
func unitOf(decimals int) parquet.TimeUnit {
	switch decimals {
	case 3:
		return parquet.Millisecond
	case 6:
		return parquet.Microsecond
	}
	return parquet.Nanosecond
}

// leafNode returns the schema node for a scalar type. annotate completes it.
func leafNode(t *datatype.Type) parquet.Node {
	switch t.Kind {
	case datatype.Null:
		return parquet.Leaf(parquet.Int32Type)
	case datatype.Boolean:
		return parquet.Leaf(parquet.BooleanType)
	case datatype.Integer:
		if t.Unsigned {
			return parquet.Uint(t.Bits)
		}
		return parquet.Int(t.Bits)
	case datatype.Duration:
		return parquet.Int(64)
	case datatype.Float:
		physical := map[int]parquet.Type{16: parquet.FixedLenByteArrayType(2), 32: parquet.FloatType, 64: parquet.DoubleType}
		return parquet.Leaf(physical[t.Bits])
	case datatype.Decimal:
		if t.Precision <= maxInt32Digits {
			return parquet.Decimal(t.Decimals, t.Precision, parquet.Int32Type)
		}
		if t.Precision <= maxInt64Digits {
			return parquet.Decimal(t.Decimals, t.Precision, parquet.Int64Type)
		}
		return parquet.Decimal(t.Decimals, t.Precision, parquet.FixedLenByteArrayType(decimalBytes(t.Precision)))
	case datatype.UUID:
		return parquet.UUID()
	case datatype.Date:
		return parquet.Date()
	case datatype.Time:
		return parquet.TimeAdjusted(unitOf(t.Decimals), t.Instant)
	case datatype.Timestamp:
		return parquet.TimestampAdjusted(unitOf(t.Decimals), t.Instant)
	case datatype.Bytes:
		if t.Size > 0 {
			return parquet.Leaf(parquet.FixedLenByteArrayType(t.Size))
		}
		return parquet.Leaf(parquet.ByteArrayType)
	}
	return parquet.String()
}

func isFloat16(t *datatype.Type) bool { return t.Kind == datatype.Float && t.Bits == 16 }

// The precisions of the widest decimals that are stored as integers.
const (
	maxInt32Digits = 9
	maxInt64Digits = 18
)

// decimalBytes returns the number of bytes that Arrow uses for a decimal that is too wide to be stored as an integer.
func decimalBytes(precision int) int {
	if precision <= 38 {
		return 16
	}
	return 32
}

// annotationOf encodes the logical type of an element for annotate, or returns nil if it has none.
func annotationOf(element *format.SchemaElement) ([]byte, error) {
	if element.LogicalType.Value == nil && !element.ConvertedType.Valid {
		return nil, nil
	}
	return thrift.Marshal(new(thrift.CompactProtocol), &format.SchemaElement{LogicalType: element.LogicalType, ConvertedType: element.ConvertedType})
}

// annotate sets the logical type of a written element, for the types whose nodes have only their physical layout.
func annotate(element *format.SchemaElement, t *datatype.Type) error {
	var annotation format.SchemaElement
	switch {
	case t.Annotation != nil:
		if _, err := decodeThrift(t.Annotation, &annotation); err != nil {
			return err
		}
	case t.Kind == datatype.Null:
		annotation.LogicalType.Value = new(format.NullType)
	case isFloat16(t):
		annotation.LogicalType.Value = new(format.Float16Type)
	case t.Kind == datatype.List:
		annotation.LogicalType.Value, annotation.ConvertedType = new(format.ListType), thrift.New(deprecated.List)
	case t.Kind == datatype.Map:
		annotation.LogicalType.Value, annotation.ConvertedType = new(format.MapType), thrift.New(deprecated.Map)
	default:
		return nil
	}
	element.LogicalType = annotation.LogicalType
	element.ConvertedType = annotation.ConvertedType
	return nil
}
