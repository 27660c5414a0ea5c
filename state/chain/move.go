package chain

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/workflow"
)

// Name is the state of something that points to a model version: "latest", an alias or a deployment.
type Name struct {
	// Title names it in messages, such as "clicks@champion" or "the deployment clicks".
	Title string
	// Version is nil if the name has none, or has a version of another model.
	Version *weirv1.ModelVersion
	// MovedAt is the logical time of its last move, or nil if that is unknown.
	MovedAt *timestamppb.Timestamp
}

// Mover is a top-level run that wants to move a name.
type Mover struct{ Run *weirv1.Run }

// Time returns the run's logical time, capped at its submission, so that a run for a future day blocks nothing.
func (m Mover) Time() time.Time {
	submitted := m.Run.SubmittedAt.AsTime().Truncate(time.Second) // Logical times have whole seconds.
	logical, err := time.Parse(time.RFC3339, m.Run.LogicalTime.GetTime())
	if err != nil || logical.After(submitted) {
		return submitted
	}
	return logical
}

// IsLate reports whether the run is expected to be older than what its names have. A blocked move is then no failure.
func (m Mover) IsLate() bool { return m.Run.LogicalTime.GetBackfill() || m.Run.Retried }

func (m Mover) isManual() bool { return m.Run.Schedule == "" && !m.Run.Retried }

// HasNumber reports whether the run's workflow gives a version by its number.
func (m Mover) HasNumber(v *weirv1.ModelVersion) bool {
	for _, use := range m.Run.Names {
		name, _ := workflow.ParseName(use.Written)
		if use.Kind == access.KindModel && use.Name == v.Model && name.Number() == v.Version && v.Version > 0 {
			return true
		}
	}
	return false
}

// Check returns why the run may not move a name to target, or nil if it may (V16).
func (m Mover) Check(vs Versions, name Name, target *weirv1.ModelVersion) error {
	if m.isManual() || m.HasNumber(target) || vs.Succeeds(target, name.Version) {
		return nil
	}
	if vs.Succeeds(name.Version, target) && m.IsLate() {
		return fmt.Errorf("%s has version %d, which continues this one", name.Title, name.Version.Version)
	}
	if name.MovedAt != nil && m.Time().Before(name.MovedAt.AsTime()) {
		return fmt.Errorf("%s was last moved for %s, and this run is for the earlier time %s",
			name.Title, name.MovedAt.AsTime().Format(time.RFC3339), m.Time().UTC().Format(time.RFC3339))
	}
	return nil
}

// TimeAfter returns the logical time of a name once the run has moved it to target. Continuing a chain for an earlier
// day does not turn that time back.
func (m Mover) TimeAfter(vs Versions, name Name, target *weirv1.ModelVersion) *timestamppb.Timestamp {
	if name.MovedAt != nil && m.Time().Before(name.MovedAt.AsTime()) && vs.Succeeds(target, name.Version) {
		return timestamppb.New(name.MovedAt.AsTime())
	}
	return timestamppb.New(m.Time())
}

// IsStale reports whether something else has moved the name of a turn, which now has the version current (V17). A
// fork may replace the result of the run that it has forked.
func IsStale(turn *weirv1.Turn, current *weirv1.ModelVersion) bool {
	return current.GetVersion() != turn.Version && !slices.Contains(turn.Originals, current.GetRunId())
}

// TimeOfCommand returns the logical time of a move by a user's own command.
func TimeOfCommand(now time.Time) *timestamppb.Timestamp {
	return timestamppb.New(now.Truncate(time.Second))
}
