package wording

import (
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// fields lists the string fields of the API that can contain stored messages. Fields that hold user-supplied text, such
// as notes, tags, outputs and log lines, must never be listed.
var fields = map[protoreflect.FullName]bool{
	"weir.v1.AuditRecord.problem":            true,
	"weir.v1.Cause.message":                  true,
	"weir.v1.Child.reason":                   true,
	"weir.v1.CurveMark.message":              true,
	"weir.v1.Deployment.problem":             true,
	"weir.v1.Deployment.reason":              true,
	"weir.v1.DeploymentAlert.text":           true,
	"weir.v1.DeploymentNote.text":            true,
	"weir.v1.Event.message":                  true,
	"weir.v1.Exit.message":                   true,
	"weir.v1.ExplainRunResponse.sentence":    true,
	"weir.v1.Failure.message":                true,
	"weir.v1.Firing.cause":                   true,
	"weir.v1.Job.detail":                     true,
	"weir.v1.Mark.text":                      true,
	"weir.v1.Run.cause":                      true,
	"weir.v1.Run.start_error":                true,
	"weir.v1.RunSummary.failure":             true,
	"weir.v1.Schedule.problem":               true,
	"weir.v1.ShowDeploymentResponse.summary": true,
	"weir.v1.Span.reason":                    true,
	"weir.v1.Step.reason":                    true,
	"weir.v1.Wait.reason":                    true,
}

// Response applies Display to the message fields of an API response. It never modifies the response, which may share
// memory with the replicated state: it returns a copy, or the response itself if nothing needs rewording.
func Response(response proto.Message) proto.Message {
	if !visit(response.ProtoReflect(), false) {
		return response
	}
	response = proto.Clone(response)
	visit(response.ProtoReflect(), true)
	return response
}

// visit rewords m if write is set. Otherwise it reports whether m needs rewording.
func visit(m protoreflect.Message, write bool) (found bool) {
	for _, field := range relevantFields(m.Descriptor()) {
		if found && !write {
			break
		}
		if !m.Has(field) {
			continue
		}
		value := m.Get(field)
		switch {
		case field.IsMap():
			value.Map().Range(func(_ protoreflect.MapKey, item protoreflect.Value) bool {
				found = visit(item.Message(), write) || found
				return write || !found
			})
		case field.IsList():
			for i := 0; i < value.List().Len() && (write || !found); i++ {
				found = visit(value.List().Get(i).Message(), write) || found
			}
		case field.Message() != nil:
			found = visit(value.Message(), write) || found
		case !quotesProgram(m.Interface()):
			if displayed := Display(value.String()); displayed != value.String() {
				found = true
				if write {
					m.Set(field, protoreflect.ValueOfString(displayed))
				}
			}
		}
	}
	return found
}

// quotesProgram reports whether the text of m is the error message of a process that exited.
func quotesProgram(m proto.Message) bool {
	switch m := m.(type) {
	case *weirv1.Exit:
		return m.GetCode() != 0 && !m.GetWithNode()
	case *weirv1.Cause:
		return quotesProgram(m.GetTask().GetExit())
	case *weirv1.ExplainRunResponse:
		return quotesProgram(m.GetCause())
	}
	return false
}

var relevantFieldsCache sync.Map // from protoreflect.FullName to []protoreflect.FieldDescriptor

// relevantFields returns the fields of a message type that are listed in fields or can contain a listed field.
func relevantFields(m protoreflect.MessageDescriptor) []protoreflect.FieldDescriptor {
	if known, ok := relevantFieldsCache.Load(m.FullName()); ok {
		return known.([]protoreflect.FieldDescriptor)
	}
	var list []protoreflect.FieldDescriptor
	for i := range m.Fields().Len() {
		if field := m.Fields().Get(i); reachesText(field, make(map[protoreflect.FullName]bool)) {
			list = append(list, field)
		}
	}
	relevantFieldsCache.Store(m.FullName(), list)
	return list
}

func reachesText(field protoreflect.FieldDescriptor, seen map[protoreflect.FullName]bool) bool {
	m := field.Message()
	if m == nil || seen[m.FullName()] {
		return fields[field.FullName()]
	}
	seen[m.FullName()] = true
	for i := range m.Fields().Len() {
		if reachesText(m.Fields().Get(i), seen) {
			return true
		}
	}
	return false
}
