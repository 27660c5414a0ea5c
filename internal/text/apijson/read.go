package apijson

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Read decodes a JSON object in the API's format into m. Empty content counts as an empty object. Errors name the
// offending field.
func Read(content []byte, m proto.Message) error {
	decoder := json.NewDecoder(bytes.NewReader(content))
	decoder.UseNumber()
	var object map[string]any
	switch err := decoder.Decode(&object); {
	case errors.Is(err, io.EOF):
		return nil
	case err != nil:
		return fmt.Errorf("not a JSON object: %w", err)
	}
	if _, err := decoder.Token(); err != io.EOF {
		return errors.New("more than one JSON value")
	}
	return readObject("", object, m.ProtoReflect())
}

// ReadText sets the named field from a query or path parameter. For a repeated field, it appends a value.
func ReadText(text string, m proto.Message, name string) error {
	r := m.ProtoReflect()
	field, err := fieldNamed(name, name, r)
	if err != nil {
		return err
	}
	if field.IsMap() || field.Kind() == protoreflect.BytesKind || (field.Kind() == protoreflect.MessageKind && !isTime(field)) {
		return fmt.Errorf("%s cannot be given as a parameter", name)
	}
	var value any = text
	if isNumber(field.Kind()) {
		value = json.Number(text)
	} else if field.Kind() == protoreflect.BoolKind {
		if value, err = strconv.ParseBool(text); err != nil && text != "" {
			return fmt.Errorf("%s must be true or false, got %q", name, text)
		} else if text == "" {
			value = true // as in ?follow
		}
	}
	read, err := readSingle(name, value, field, func() protoreflect.Value { return r.NewField(field) })
	if err != nil {
		return err
	}
	if field.IsList() {
		r.Mutable(field).List().Append(read)
	} else {
		r.Set(field, read)
	}
	return nil
}

func isTime(field protoreflect.FieldDescriptor) bool {
	name := field.Message().FullName()
	return name == "google.protobuf.Timestamp" || name == "google.protobuf.Duration"
}

// IsReadable reports whether Read accepts a field. Bytes fields hold keys and secrets, so they are never output, and
// only requests accept them, in base64.
func IsReadable(field protoreflect.FieldDescriptor) bool {
	return field.Kind() != protoreflect.BytesKind || strings.HasSuffix(string(field.ContainingMessage().Name()), "Request")
}

func fieldNamed(path, name string, m protoreflect.Message) (protoreflect.FieldDescriptor, error) {
	fields := m.Descriptor().Fields()
	if field := fields.ByName(protoreflect.Name(name)); field != nil && IsReadable(field) {
		return field, nil
	}
	var names []string
	for i := range fields.Len() {
		names = append(names, string(fields.Get(i).Name()))
	}
	return nil, fmt.Errorf("unknown field %s (available: %s)", path, strings.Join(names, ", "))
}

func readObject(path string, object map[string]any, m protoreflect.Message) error {
	for _, name := range slices.Sorted(maps.Keys(object)) {
		fieldPath := strings.TrimPrefix(path+"."+name, ".")
		field, err := fieldNamed(fieldPath, name, m)
		if err != nil {
			return err
		}
		if object[name] == nil {
			continue // null is the same as an absent field
		}
		if err := readField(fieldPath, object[name], field, m); err != nil {
			return err
		}
	}
	return nil
}

func readField(path string, value any, field protoreflect.FieldDescriptor, m protoreflect.Message) error {
	switch {
	case field.IsMap():
		object, ok := value.(map[string]any)
		if !ok {
			return typeError(path, "an object", value)
		}
		entries := m.Mutable(field).Map()
		for name, element := range object {
			if HoldsJSON(field) {
				element = toJSONString(element)
			}
			read, err := readSingle(path+"."+name, element, field.MapValue(), entries.NewValue)
			if err != nil {
				return err
			}
			key, err := readSingle(path, keyOf(name, field.MapKey()), field.MapKey(), nil)
			if err != nil {
				return err
			}
			entries.Set(key.MapKey(), read)
		}
	case field.IsList():
		elements, ok := value.([]any)
		if !ok {
			return typeError(path, "a list", value)
		}
		list := m.Mutable(field).List()
		for i, element := range elements {
			if HoldsJSON(field) {
				element = toJSONString(element)
			}
			read, err := readSingle(fmt.Sprintf("%s[%d]", path, i), element, field, list.NewElement)
			if err != nil {
				return err
			}
			list.Append(read)
		}
	default:
		if HoldsJSON(field) && value != "" { // An unset field is written as "".
			value = toJSONString(value)
		}
		read, err := readSingle(path, value, field, func() protoreflect.Value { return m.NewField(field) })
		if err != nil {
			return err
		}
		m.Set(field, read)
	}
	return nil
}

// keyOf converts a JSON member name to the key type of a map.
func keyOf(name string, key protoreflect.FieldDescriptor) any {
	if isNumber(key.Kind()) {
		return json.Number(name)
	}
	return name
}

// toJSONString encodes a value as a JSON string. It is the inverse of inline.
func toJSONString(value any) any {
	content, err := json.Marshal(value)
	if err != nil {
		return value // The caller rejects it.
	}
	return string(content)
}

func readSingle(path string, value any, field protoreflect.FieldDescriptor, newValue func() protoreflect.Value) (protoreflect.Value, error) {
	number, _ := value.(json.Number)
	switch kind := field.Kind(); kind {
	case protoreflect.StringKind:
		if text, ok := value.(string); ok {
			return protoreflect.ValueOfString(text), nil
		}
		return protoreflect.Value{}, typeError(path, "a string", value)
	case protoreflect.BytesKind:
		text, ok := value.(string)
		if decoded, err := base64.StdEncoding.DecodeString(text); ok && err == nil {
			return protoreflect.ValueOfBytes(decoded), nil
		}
		return protoreflect.Value{}, fmt.Errorf("%s must be a base64 string", path) // The value may be a secret.
	case protoreflect.BoolKind:
		if b, ok := value.(bool); ok {
			return protoreflect.ValueOfBool(b), nil
		}
		return protoreflect.Value{}, typeError(path, "true or false", value)
	case protoreflect.EnumKind:
		for i := range field.Enum().Values().Len() {
			if n := field.Enum().Values().Get(i).Number(); value == Enum(field.Enum(), n) {
				return protoreflect.ValueOfEnum(n), nil
			}
		}
		return protoreflect.Value{}, typeError(path, "one of the allowed values", value)
	case protoreflect.MessageKind:
		return readMessage(path, value, newValue())
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		if text, ok := value.(string); ok && (text == "NaN" || text == "Infinity" || text == "-Infinity") {
			number = json.Number(text)
		}
		if parsed, err := number.Float64(); err == nil {
			if kind == protoreflect.FloatKind {
				return protoreflect.ValueOfFloat32(float32(parsed)), nil
			}
			return protoreflect.ValueOfFloat64(parsed), nil
		}
		return protoreflect.Value{}, typeError(path, "a number", value)
	case protoreflect.Uint32Kind:
		if parsed, err := strconv.ParseUint(number.String(), 10, 32); err == nil {
			return protoreflect.ValueOfUint32(uint32(parsed)), nil
		}
	case protoreflect.Uint64Kind:
		if parsed, err := strconv.ParseUint(number.String(), 10, 64); err == nil {
			return protoreflect.ValueOfUint64(parsed), nil
		}
	case protoreflect.Int32Kind:
		if parsed, err := strconv.ParseInt(number.String(), 10, 32); err == nil {
			return protoreflect.ValueOfInt32(int32(parsed)), nil
		}
	case protoreflect.Int64Kind:
		if parsed, err := strconv.ParseInt(number.String(), 10, 64); err == nil {
			return protoreflect.ValueOfInt64(parsed), nil
		}
	}
	return protoreflect.Value{}, typeError(path, "an integer within its range", value)
}

func readMessage(path string, value any, dst protoreflect.Value) (protoreflect.Value, error) {
	text, _ := value.(string)
	switch m := dst.Message().Interface().(type) {
	case *timestamppb.Timestamp:
		t, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			return dst, typeError(path, "a time such as 2026-01-31T08:00:00Z", value)
		}
		proto.Merge(m, timestamppb.New(t))
		return dst, nil
	case *durationpb.Duration:
		d, err := time.ParseDuration(text)
		if err != nil {
			return dst, typeError(path, "a duration such as 30s", value)
		}
		proto.Merge(m, durationpb.New(d))
		return dst, nil
	}
	object, ok := value.(map[string]any)
	if !ok {
		return dst, typeError(path, "an object", value)
	}
	return dst, readObject(path, object, dst.Message())
}

func isNumber(kind protoreflect.Kind) bool {
	switch kind {
	case protoreflect.DoubleKind, protoreflect.FloatKind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.Int32Kind, protoreflect.Int64Kind:
		return true
	}
	return false
}

func typeError(path, want string, got any) error {
	const limit = 60
	text := fmt.Sprint(toJSONString(got))
	if len(text) > limit {
		text = text[:limit] + "…"
	}
	return fmt.Errorf("%s must be %s, got %s", path, want, text)
}
