// Package alarm collects the conditions of the control plane that need an operator, such as replicas whose states differ.
// A guard raises an Alarm in a Set, and 'weir doctor', the console and the metric weir_alarm show it.
//
// Alarms are not replicated, because they question the replicated state. Each leader derives them again from the evidence.
package alarm

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
)

// Kind names the guard that raises an alarm. It is a label of the metric weir_alarm.
type Kind string

const (
	Clock         Kind = "clock"          // a clock has jumped, or disagrees with the others
	Membership    Kind = "membership"     // a member does not replicate the log
	Divergence    Kind = "divergence"     // the states of replicas differ
	BehindArchive Kind = "behind_archive" // the log archive has entries that the cluster lacks
	Timelines     Kind = "timelines"      // another timeline of the cluster is being written
	MissingData   Kind = "missing_data"   // the blob store lacks data that the state refers to
)

// Alarm is one condition that needs an operator.
type Alarm struct {
	// Coordinator is the id of the affected coordinator, or "" for the cluster. It is unique among the alarms of a kind.
	Coordinator string
	// Text states the problem and its remedy. It is logged whenever it changes, and is a label of the metric, so it must not
	// contain a running count or duration.
	Text string
	// Detail may name the data of any team, so it is shown only to callers who can see all teams.
	Detail string
	// IsWarning keeps the alarm from failing 'weir doctor'.
	IsWarning bool
	// HoldsDeletions stops garbage collection, and the deletion of the files of expired and removed runs.
	HoldsDeletions bool
}

// Set holds the current alarms. It is safe for concurrent use.
type Set struct {
	logger *slog.Logger

	mu     sync.Mutex // guards byKind
	byKind map[Kind][]Alarm
}

// NewSet returns an empty set that logs its changes.
func NewSet(logger *slog.Logger) *Set {
	return &Set{logger: logger, byKind: make(map[Kind][]Alarm)}
}

// Replace sets all alarms of a kind. Without alarms, it clears the kind.
func (s *Set) Replace(kind Kind, alarms ...Alarm) {
	s.mu.Lock()
	before := s.byKind[kind]
	s.byKind[kind] = alarms
	s.mu.Unlock()
	for _, a := range alarms {
		switch {
		case slices.Contains(before, a):
		case a.IsWarning:
			s.logger.Warn("alarm raised", "kind", kind, "problem", a.Text)
		default:
			s.logger.Error("alarm raised", "kind", kind, "problem", a.Text)
		}
	}
	if len(before) > 0 && len(alarms) == 0 {
		s.logger.Info("alarm cleared", "kind", kind)
	}
}

// Reset forgets all alarms, at the end of a term.
func (s *Set) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.byKind)
}

// All yields the current alarms, ordered by kind.
func (s *Set) All(yield func(Kind, Alarm) bool) {
	s.mu.Lock()
	byKind := maps.Clone(s.byKind)
	s.mu.Unlock()
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		for _, a := range byKind[kind] {
			if !yield(kind, a) {
				return
			}
		}
	}
}

// DeletionHold returns the text of an alarm that holds deletions, or "" if there is none.
func (s *Set) DeletionHold() string {
	for _, a := range s.All {
		if a.HoldsDeletions {
			return a.Text
		}
	}
	return ""
}
