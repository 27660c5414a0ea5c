package arrowschema

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"maps"
	"slices"

	flatbuffers "github.com/google/flatbuffers/go"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
)

// IsNeeded reports whether Parquet's own types cannot express a type. Polars also needs the schema for Null.
func IsNeeded(t *datatype.Type) bool {
	return t.Contains(func(t *datatype.Type) bool {
		isFixedList := t.Kind == datatype.List && t.Size > 0
		return t.Kind == datatype.Duration || t.Kind == datatype.Null || isFixedList || t.Zone != "" || t.Categorical || t.Extension != nil
	})
}

// Encode returns the schema of a file whose columns are the fields of a struct. Categories are written as unordered,
// because their order comes from a dictionary page, which a copy does not keep.
func Encode(record *datatype.Type) string {
	e := &encoder{Builder: flatbuffers.NewBuilder(1024)}
	fields := e.children(record)
	e.StartObject(maxSlots)
	e.PrependUOffsetTSlot(schemaFields, fields, 0)
	schema := e.EndObject()

	e.StartObject(maxSlots)
	e.setInt16(messageVersion, versionV5)
	e.PrependByteSlot(messageHeaderType, headerSchema, 0)
	e.PrependUOffsetTSlot(messageHeader, schema, 0)
	e.Finish(e.EndObject())

	const alignment = 8
	message := e.FinishedBytes()
	padding := make([]byte, (alignment-len(message)%alignment)%alignment)
	prefix := binary.LittleEndian.AppendUint32([]byte(continuation), uint32(len(message)+len(padding)))
	return base64.StdEncoding.EncodeToString(slices.Concat(prefix, message, padding))
}

// encoder builds the tables of a schema. FlatBuffers requires that the parts of a table are complete before it is started.
type encoder struct {
	*flatbuffers.Builder
	numDictionaries int64
}

type offset = flatbuffers.UOffsetT

func (e *encoder) field(name string, t *datatype.Type) offset {
	nameOffset := e.CreateString(name)
	id, details := e.typeOf(t)
	children := e.children(t)
	var metadata, dictionary offset
	if t.Extension != nil {
		metadata = e.metadata(t.Extension)
	}
	if t.Categorical {
		dictionary = e.dictionary()
	}
	e.StartObject(maxSlots)
	e.PrependUOffsetTSlot(fieldName, nameOffset, 0)
	e.PrependBoolSlot(fieldNullable, !t.Required, false)
	e.PrependByteSlot(fieldTypeID, id, 0)
	e.PrependUOffsetTSlot(fieldType, details, 0)
	e.PrependUOffsetTSlot(fieldDictionary, dictionary, 0)
	e.PrependUOffsetTSlot(fieldChildren, children, 0)
	e.PrependUOffsetTSlot(fieldMetadata, metadata, 0)
	return e.EndObject()
}

func (e *encoder) children(t *datatype.Type) offset {
	var fields []offset
	switch t.Kind {
	case datatype.List:
		fields = append(fields, e.field("element", t.Children[0]))
	case datatype.Map:
		key, value := *t.Children[0], *t.Children[1]
		key.Name, value.Name = "key", "value"
		fields = append(fields, e.field("entries", &datatype.Type{Kind: datatype.Struct, Required: true, Children: []*datatype.Type{&key, &value}}))
	case datatype.Struct:
		for _, child := range t.Children {
			fields = append(fields, e.field(child.Name, child))
		}
	}
	return e.vector(fields)
}

var typeIDs = map[datatype.Kind]byte{
	datatype.Null: typeNull, datatype.Boolean: typeBoolean, datatype.Integer: typeInt, datatype.Float: typeFloat,
	datatype.Decimal: typeDecimal, datatype.Duration: typeDuration, datatype.String: typeString, datatype.Bytes: typeBinary,
	datatype.Date: typeDate, datatype.Time: typeTime, datatype.Timestamp: typeTimestamp,
	datatype.List: typeList, datatype.Struct: typeStruct, datatype.Map: typeMap,
}

// typeOf returns the member of the union Type for t.
func (e *encoder) typeOf(t *datatype.Type) (id byte, details offset) {
	var zone offset
	if t.Kind == datatype.Timestamp && t.Instant {
		zone = e.CreateString(cmp.Or(t.Zone, "UTC"))
	}
	id = typeIDs[t.Kind]
	e.StartObject(maxSlots)
	switch t.Kind {
	case datatype.Integer:
		e.setInt32(intBits, t.Bits)
		e.PrependBoolSlot(intSigned, !t.Unsigned, false)
	case datatype.Float:
		e.setInt16(floatPrecision, t.Bits/32) // half, single and double are 0, 1 and 2
	case datatype.Decimal:
		e.setInt32(decimalPrecision, t.Precision)
		e.setInt32(decimalScale, t.Decimals)
		if t.Precision > 38 { // The default is 128 bits.
			e.setInt32(decimalBits, 256)
		}
	case datatype.Date:
		e.setInt16(timeUnit, unitDay)
	case datatype.Time:
		e.setInt16(timeUnit, t.Decimals/3)
		if t.Decimals > 3 { // The default is 32 bits.
			e.setInt32(timeBits, 64)
		}
	case datatype.Timestamp, datatype.Duration:
		e.setInt16(timeUnit, t.Decimals/3)
		e.PrependUOffsetTSlot(timestampZone, zone, 0)
	}
	if t.Size > 0 {
		e.setInt32(fixedSize, t.Size)
		id = typeFixedSizeBinary
		if t.Kind == datatype.List {
			id = typeFixedSizeList
		}
	}
	return id, e.EndObject()
}

func (e *encoder) dictionary() offset {
	_, indexType := e.typeOf(&datatype.Type{Kind: datatype.Integer, Bits: 32})
	e.StartObject(maxSlots)
	e.PrependInt64Slot(dictionaryID, e.numDictionaries, 0)
	e.PrependUOffsetTSlot(dictionaryIndexType, indexType, 0)
	e.numDictionaries++
	return e.EndObject()
}

func (e *encoder) metadata(values map[string]string) offset {
	var pairs []offset
	for _, name := range slices.Sorted(maps.Keys(values)) {
		key, value := e.CreateString(name), e.CreateString(values[name])
		e.StartObject(maxSlots)
		e.PrependUOffsetTSlot(pairKey, key, 0)
		e.PrependUOffsetTSlot(pairValue, value, 0)
		pairs = append(pairs, e.EndObject())
	}
	return e.vector(pairs)
}

func (e *encoder) vector(tables []offset) offset {
	e.StartVector(flatbuffers.SizeUOffsetT, len(tables), flatbuffers.SizeUOffsetT)
	for _, table := range slices.Backward(tables) {
		e.PrependUOffsetT(table)
	}
	return e.EndVector(len(tables))
}

// setInt16 and setInt32 store a value even if it is the slot's default, which differs between the tables.
func (e *encoder) setInt16(slot, value int) {
	e.PrependInt16(int16(value))
	e.Slot(slot)
}

func (e *encoder) setInt32(slot, value int) {
	e.PrependInt32(int32(value))
	e.Slot(slot)
}
