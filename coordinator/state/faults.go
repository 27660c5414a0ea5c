package state

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
)

// PlannedFault validates an injected fault and converts it to the form that package fault uses.
func PlannedFault(f *weirv1.Fault) (fault.Fault, error) {
	planned := fault.Fault{
		Kind: fault.Kind(f.GetKind()), Point: fault.Point(f.GetPoint()), Version: f.GetVersion(), For: time.Duration(f.GetForMs()) * time.Millisecond,
		Peer: f.GetPeer(),
	}
	if planned.Kind == "" {
		planned.Kind = fault.Kill
	}
	if planned.Point == "" {
		planned.Point = fault.Published
	}
	const maxDuration = time.Hour
	if f.GetForMs() > uint64(maxDuration/time.Millisecond) {
		return planned, fmt.Errorf("%w: the fault duration is too long: got %d ms, the limit is one hour", ErrInvalid, f.GetForMs())
	}
	role := fault.Role(RoleName(f.GetRole()))
	if slot, known := fault.Find(planned.Point); !known || !slot.HasRole(role) {
		return planned, fmt.Errorf("%w: role %s has no fault point %q; 'weir drill points' lists them", ErrInvalid, role, planned.Point)
	}
	if role == fault.Command && planned.Kind != fault.Kill && planned.Kind != fault.Stop {
		return planned, fmt.Errorf("%w: a command does not support faults of kind %s; use kill or stop", ErrInvalid, planned.Kind)
	}
	if read, err := fault.Parse(planned.String()); err != nil || len(read) != 1 {
		return planned, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return planned, nil
}

// faults returns the encoded faults to inject into a task's process. Except for fault.Trace, they apply only to the
// first attempt, so that a retry succeeds. A fault that names no process applies to the first that is not requeued.
func (o taskRef) faults() string {
	var values []string
	for _, f := range o.step.Faults {
		planned, err := PlannedFault(f)
		if err != nil || f.Role != o.id.Role || planned.Kind != fault.Trace && (o.id.Attempt != 1 || f.Index != o.id.Index || o.id.Incarnation != cmp.Or(f.Process, 1+o.task.Requeues)) {
			continue
		}
		values = append(values, planned.String())
	}
	return strings.Join(values, ",")
}
