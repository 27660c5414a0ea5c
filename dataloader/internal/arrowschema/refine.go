package arrowschema

import (
	"bytes"
	"encoding/base64"
	"errors"
	"slices"
	"strings"

	flatbuffers "github.com/google/flatbuffers/go"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
)

var errDamaged = errors.New("the Arrow schema in the footer is damaged; write the file again")

// maxMetadata limits the pairs of a field's metadata that are examined.
const maxMetadata = 64

// Refine updates the types of a file's columns with the details in an encoded schema, matching columns by name. It
// ignores the parts of the schema that do not match a type, because some tools change a file's columns but copy its
// metadata unchanged.
func Refine(columns map[string]*datatype.Type, encoded string) (err error) {
	content, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return errDamaged
	}
	defer func() { // FlatBuffers leaves the bounds checks to the runtime.
		if recover() != nil {
			err = errDamaged
		}
	}()
	content = slices.Clip(bytes.TrimPrefix(content, []byte(continuation))[flatbuffers.SizeUint32:])
	message := table{flatbuffers.Table{Bytes: content, Pos: flatbuffers.GetUOffsetT(content)}}
	schema := message.child(messageHeader)
	refined := make(map[*datatype.Type]bool)
	for i := range schema.length(schemaFields) {
		field := schema.element(schemaFields, i)
		if t := columns[string(field.text(fieldName))]; t != nil && !refined[t] {
			refined[t] = true
			refine(t, field)
		}
	}
	return nil
}

func refine(t *datatype.Type, field table) {
	switch id := field.GetByteSlot(offsetOf(fieldTypeID), 0); {
	case id == typeDuration && t.Kind == datatype.Integer && t.Bits == 64:
		unit := field.child(fieldType).GetUint16Slot(offsetOf(timeUnit), unitMillisecond)
		if unit <= unitNanosecond {
			t.Kind, t.Bits, t.Decimals = datatype.Duration, 0, 3*int(unit)
		}
	case id == typeTimestamp && t.Kind == datatype.Timestamp && t.Instant:
		zone := string(field.child(fieldType).text(timestampZone))
		t.Instant = zone != "" // INT96 does not store whether a time is local.
		if zone != "UTC" {
			t.Zone = zone
		}
	case id == typeFixedSizeList && t.Kind == datatype.List:
		t.Size = max(int(field.child(fieldType).GetInt32Slot(offsetOf(fixedSize), 0)), 0)
	case field.find(fieldDictionary) != 0 && t.Kind == datatype.String:
		t.Categorical = true
		t.Ordered = field.child(fieldDictionary).GetBoolSlot(offsetOf(dictionaryOrdered), false)
	}
	t.Extension = extensionOf(field)
	if t.Kind == datatype.Map && field.length(fieldChildren) == 1 { // The key and the value are in a struct.
		field = field.element(fieldChildren, 0)
	}
	if field.length(fieldChildren) == len(t.Children) {
		for i, child := range t.Children {
			refine(child, field.element(fieldChildren, i))
		}
	}
}

func extensionOf(field table) (extension map[string]string) {
	for i := range min(field.length(fieldMetadata), maxMetadata) {
		pair := field.element(fieldMetadata, i)
		key := string(pair.text(pairKey))
		if !strings.HasPrefix(key, extensionPrefix) {
			continue
		}
		if extension == nil {
			extension = make(map[string]string)
		}
		extension[key] = string(pair.text(pairValue))
	}
	return extension
}

// table reads a FlatBuffers table by slot. Its methods panic if the data is damaged.
type table struct{ flatbuffers.Table }

// offsetOf returns the offset of a slot in the table's vtable.
func offsetOf(slot int) flatbuffers.VOffsetT {
	return flatbuffers.VOffsetT((flatbuffers.VtableMetadataFields + slot) * flatbuffers.SizeVOffsetT)
}

// find returns the offset of a slot's value in the table, or 0 if it is absent.
func (t *table) find(slot int) flatbuffers.UOffsetT {
	return flatbuffers.UOffsetT(t.Offset(offsetOf(slot)))
}

func (t *table) follow(position flatbuffers.UOffsetT) table {
	return table{flatbuffers.Table{Bytes: t.Bytes, Pos: t.Indirect(position)}}
}

func (t *table) child(slot int) *table { return new(t.follow(t.Pos + t.find(slot))) }

func (t *table) text(slot int) []byte {
	if t.find(slot) == 0 {
		return nil
	}
	return t.ByteVector(t.Pos + t.find(slot))
}

func (t *table) length(slot int) int {
	if t.find(slot) == 0 {
		return 0
	}
	return t.VectorLen(t.find(slot))
}

func (t *table) element(slot, index int) table {
	return t.follow(t.Vector(t.find(slot)) + flatbuffers.UOffsetT(index*flatbuffers.SizeUOffsetT))
}
