package rules

import (
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Last returns the last element of a list, or nil.
func Last[T any](list []*T) *T {
	if len(list) == 0 {
		return nil
	}
	return list[len(list)-1]
}

// KeepLast drops elements from the front of list until at most limit remain.
func KeepLast[T any](list []T, limit int) []T {
	return slices.Delete(list, 0, max(len(list)-limit, 0))
}

// CountFunc returns the number of elements that match.
func CountFunc[T any](list []T, match func(T) bool) (n int) {
	for _, element := range list {
		if match(element) {
			n++
		}
	}
	return n
}

// CloneAll returns a deep copy of a list.
func CloneAll[T proto.Message](list []T) []T {
	copied := make([]T, len(list))
	for i := range list {
		copied[i] = proto.CloneOf(list[i])
	}
	return copied
}

// CloneMatching returns copies of the elements of list for which match returns true.
func CloneMatching[M proto.Message](list []M, match func(M) bool) []M {
	var found []M
	for _, element := range list {
		if match(element) {
			found = append(found, proto.CloneOf(element))
		}
	}
	return found
}

// ShallowCopy returns a copy of a message without the omitted fields. It shares the values of the others.
func ShallowCopy[M proto.Message](message M, omitted ...protoreflect.Name) M {
	copied := message.ProtoReflect().New()
	for field, value := range message.ProtoReflect().Range {
		if !slices.Contains(omitted, field.Name()) {
			copied.Set(field, value)
		}
	}
	return copied.Interface().(M)
}
