// Package apijson converts protobuf messages to and from the JSON of the public API: field names as in the .proto
// files, lowercase enum values, unquoted numbers, and embedded JSON inline. The standard protobuf JSON mapping quotes
// 64-bit integers, which surprises shell pipelines. Start with Value and Read.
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

// Value converts a message, or a list that contains messages, to maps that JSON and YAML encoders write in the API's
// format. Other values are returned unchanged.
func Value(value any) any {
	switch v := value.(type) {
	case proto.Message:
		return messageValue(v.ProtoReflect())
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

func messageValue(m protoreflect.Message) any {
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
		value := fieldValue(field, m.Get(field))
		if HoldsJSON(field) {
			value = inline(value)
		}
		out[string(field.Name())] = value
	}
	return out
}

// jsonFields names the string fields, in any message, that contain JSON, which is inlined in the output.
var jsonFields = []protoreflect.Name{"outputs", "inputs", "config", "around", "params"}

// qualifiedJSONFields lists additional JSON fields by full name, because their short names have another meaning in other
// messages.
var qualifiedJSONFields = []protoreflect.FullName{
	"weir.v1.DeployRequest.deployments", "weir.v1.ChangeDeploymentRequest.replicas", "weir.v1.ProposeWorkflowRequest.settings",
	"weir.v1.RetryRunRequest.settings", "weir.v1.SubmitRunRequest.settings", "weir.v1.AdvisedRequest.body",
	"weir.v1.DraftInput.value", "weir.v1.CheckWorkflowRequest.settings",
	"weir.v1.PredictRequest.records", "weir.v1.ModelInput.example", "weir.v1.GetReportResponse.report",
}

// HoldsJSON reports whether a field's strings contain JSON that is inlined in the output.
func HoldsJSON(field protoreflect.FieldDescriptor) bool {
	value := field
	if field.IsMap() {
		value = field.MapValue()
	}
	if value.Kind() != protoreflect.StringKind {
		return false
	}
	return slices.Contains(jsonFields, field.Name()) || slices.Contains(qualifiedJSONFields, field.FullName())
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

func fieldValue(field protoreflect.FieldDescriptor, value protoreflect.Value) any {
	switch {
	case field.IsMap():
		out := make(map[string]any)
		value.Map().Range(func(key protoreflect.MapKey, v protoreflect.Value) bool {
			out[key.String()] = singularValue(field.MapValue(), v)
			return true
		})
		return out
	case field.IsList():
		out := make([]any, value.List().Len())
		for i := range out {
			out[i] = singularValue(field, value.List().Get(i))
		}
		return out
	default:
		return singularValue(field, value)
	}
}

func singularValue(field protoreflect.FieldDescriptor, value protoreflect.Value) any {
	switch field.Kind() {
	case protoreflect.MessageKind:
		return messageValue(value.Message())
	case protoreflect.EnumKind:
		return Enum(field.Enum(), value.Enum())
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		// JSON cannot represent non-finite numbers.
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

// Enum returns the lowercase name of an enum value without the common prefix: RUN_STATE_FAILED becomes "failed".
func Enum(enum protoreflect.EnumDescriptor, number protoreflect.EnumNumber) string {
	value := enum.Values().ByNumber(number)
	if value == nil {
		return fmt.Sprint(number)
	}
	prefix := strings.TrimSuffix(string(enum.Values().Get(0).Name()), "UNSPECIFIED")
	return strings.ToLower(strings.TrimPrefix(string(value.Name()), prefix))
}
