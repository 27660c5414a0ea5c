package rules

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Entry is what a transition knows about the entry that it applies, besides its command.
type Entry struct {
	Now    time.Time
	Format uint32 // the format in force
}

// Has reports whether a rule is in force.
func (e Entry) Has(rule Rule) bool { return e.Format >= uint32(rule) }

// Timestamp returns the time of the entry.
func (e Entry) Timestamp() *timestamppb.Timestamp { return timestamppb.New(e.Now) }

// Milliseconds converts a stored duration, which it limits to avoid an overflow.
func Milliseconds(n uint64) time.Duration { return time.Duration(min(n, 1<<42)) * time.Millisecond }

// Later returns the later of two times. a may be nil.
func Later(a *timestamppb.Timestamp, b time.Time) *timestamppb.Timestamp {
	if a != nil && a.AsTime().After(b) {
		return a
	}
	return timestamppb.New(b)
}

// Reasons for rejecting an entry. state.Result.Err wraps one of them and adds details.
var (
	// ErrInvalid marks an entry that is malformed or not allowed.
	ErrInvalid = errors.New("invalid entry")
	// ErrNotFound marks an entry that refers to something that does not exist.
	ErrNotFound = errors.New("not found")
	// ErrStale marks an entry that was valid when it was proposed, but whose task, attempt or plan has since been
	// replaced.
	ErrStale = errors.New("out of date")
)

// Suggest returns the suffix of a not-found message: the closest known name, or a list of known names.
func Suggest(name string, known []string) string {
	const limit = 12
	slices.Sort(known)
	known = slices.Compact(known)
	switch best := workflow.FirstClosest(name, known); {
	case best != "":
		return fmt.Sprintf(" (did you mean %q?)", best)
	case len(known) == 0:
		return ": none is registered yet"
	case len(known) > limit:
		return fmt.Sprintf(" (available: %s, …)", strings.Join(known[:limit], ", "))
	}
	return fmt.Sprintf(" (available: %s)", strings.Join(known, ", "))
}

// Limits on the tags and the note of a run.
const (
	MaxTags     = 100
	MaxTagName  = 250
	MaxTagValue = 5000
	MaxNote     = 10000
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
