// Package apijson converts protobuf messages to and from the JSON of the public API: field names as in the .proto files,
// lowercase enum values, unquoted numbers, and embedded JSON inline. protobuf's own JSON writes 64-bit numbers as
// strings, which no reader of a shell pipeline expects. It also writes durations and counts for sentences.
package apijson

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Value turns messages, also within lists, into maps that encoding/json and YAML write in the plain form. Anything else stays as it is.
func Value(value any) any {
	switch v := value.(type) {
	case proto.Message:
		return message(v.ProtoReflect())
	case []any:
		out := make([]any, len(v))
		for i := range v {
			out[i] = Value(v[i])
		}
		return out
	default:
		return value
	}
}

func message(m protoreflect.Message) any {
	switch v := m.Interface().(type) {
	case *timestamppb.Timestamp:
		return v.AsTime().Format(time.RFC3339Nano)
	case *durationpb.Duration:
		return v.AsDuration().String()
	}
	out := make(map[string]any)
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		if field.Kind() == protoreflect.BytesKind || (field.HasPresence() && !m.Has(field)) {
			continue
		}
		value := valueOf(field, m.Get(field))
		if HoldsJSON(field) {
			value = inline(value)
		}
		out[string(field.Name())] = value
	}
	return out
}

// jsonFields hold JSON in strings, which is shown as what it means.
var jsonFields = []protoreflect.Name{"outputs", "inputs", "config", "around", "params"}

// jsonFieldsOf are those whose name means something else in other messages.
var jsonFieldsOf = []protoreflect.FullName{
	"weir.v1.DeployRequest.deployments", "weir.v1.ChangeDeploymentRequest.replicas", "weir.v1.ProposeWorkflowRequest.settings",
	"weir.v1.RetryRunRequest.settings", "weir.v1.SubmitRunRequest.settings", "weir.v1.AdvisedRequest.body",
	"weir.v1.DraftInput.value", "weir.v1.CheckWorkflowRequest.settings",
	"weir.v1.PredictRequest.records", "weir.v1.ModelInput.example",
}

// HoldsJSON reports whether the texts of a field are JSON, and shown as what they mean.
func HoldsJSON(field protoreflect.FieldDescriptor) bool {
	if field.IsMap() && field.MapValue().Kind() != protoreflect.StringKind || !field.IsMap() && field.Kind() != protoreflect.StringKind {
		return false
	}
	return slices.Contains(jsonFields, field.Name()) || slices.Contains(jsonFieldsOf, field.FullName())
}

func inline(value any) any {
	switch v := value.(type) {
	case string:
		if json.Valid([]byte(v)) {
			return json.RawMessage(v)
		}
	case map[string]any:
		for name := range v {
			v[name] = inline(v[name])
		}
	case []any:
		for i := range v {
			v[i] = inline(v[i])
		}
	}
	return value
}

func valueOf(field protoreflect.FieldDescriptor, value protoreflect.Value) any {
	switch {
	case field.IsMap():
		out := make(map[string]any)
		value.Map().Range(func(key protoreflect.MapKey, v protoreflect.Value) bool {
			out[key.String()] = single(field.MapValue(), v)
			return true
		})
		return out
	case field.IsList():
		out := make([]any, value.List().Len())
		for i := range out {
			out[i] = single(field, value.List().Get(i))
		}
		return out
	default:
		return single(field, value)
	}
}

func single(field protoreflect.FieldDescriptor, value protoreflect.Value) any {
	switch field.Kind() {
	case protoreflect.MessageKind:
		return message(value.Message())
	case protoreflect.EnumKind:
		return Enum(field.Enum(), value.Enum())
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		// JSON has no such numbers.
		switch x := value.Float(); {
		case math.IsNaN(x):
			return "NaN"
		case math.IsInf(x, 1):
			return "Infinity"
		case math.IsInf(x, -1):
			return "-Infinity"
		}
	}
	return value.Interface()
}

// Enum returns the value's name without the prefix that it shares with the others: RUN_STATE_FAILED is "failed".
func Enum(enum protoreflect.EnumDescriptor, number protoreflect.EnumNumber) string {
	value := enum.Values().ByNumber(number)
	if value == nil {
		return fmt.Sprint(number)
	}
	prefix := strings.TrimSuffix(string(enum.Values().Get(0).Name()), "UNSPECIFIED")
	return strings.ToLower(strings.TrimPrefix(string(value.Name()), prefix))
}
