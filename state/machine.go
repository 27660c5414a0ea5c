// Package state is the replicated state machine: the cluster state as a pure function of the Raft log.
//
// Machine.Apply is deterministic: it uses no clock, no randomness and no map iteration order, so every coordinator
// computes the same state. An entry that is invalid in the current state is rejected, and the rejection is replicated
// like any other result. No entry may cause a panic. The package starts no goroutines and takes no locks; the caller
// serializes access.
//
// The effect of an entry is a permanent part of its format. After a restart, coordinators replay different suffixes of
// the log, possibly with different releases, and must still agree. Therefore:
//
//   - The state records the format in force. It starts at 1, and an entry with a higher format raises it. The leader
//     proposes such an entry once all coordinators support the format, and writes all other entries in the format in
//     force.
//   - An entry is applied under the rules in force at its position in the log, even if it was proposed before the
//     format was raised.
//   - To change the effect of an entry, or to add an entry type, add a rules.Rule and guard the new behavior with Has.
//     Keep the old behavior beside the new one. A released format is final, so the rule needs a newer one; see Format.
//   - All of this also holds for the packages below state that transitions call.
//   - Values that steps pass to each other are validated during a transition, against the operator table of package
//     workflow. Adding a setting there is safe, but changing the limits or choices of an existing one needs a rule.
//
// Start with Machine and the table in transitions.go. Feed gives the scheduler the processes that need a node, and package
// stateview derives what other readers need. DESIGN.md defines the rules that comments cite, such as K2.
package state

import (
	"errors"
	"fmt"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/outbox"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Retention limits. The oldest items are dropped first.
const (
	maxReceipts    = 4096
	maxEndedRuns   = 1000
	maxEvents      = 1000 // per run
	maxCheckpoints = 10000
)

// Result is the outcome of applying an entry.
type Result struct {
	// RunID is the id of the run that the entry created or changed, if any. An entry that changes deployments has no
	// run, and reuses the field for the number of the change; see weirv1.DeploymentNote.
	RunID string
	// Err is nil, or wraps ErrInvalid, ErrNotFound, ErrStale or ErrNewer.
	Err error
	// Events are the events that the entry produced, in order, for logging and metrics.
	Events []RunEvent
}

// RunEvent is an event together with the run that it belongs to.
type RunEvent struct {
	// Run is the run number, or 0 for an event of a deployment that no run waits for.
	Run uint64
	// Ended is the final state of the run if the event finished it, and otherwise 0.
	Ended weirv1.RunState
	// Event is shared with the state and must not be modified.
	Event *weirv1.Event
}

// Machine holds the replicated state and the indexes derived from it.
type Machine struct {
	state *weirv1.ClusterState
	// revisions maps a run id to the index of the last entry that changed the run. Restore rebuilds it.
	revisions map[string]uint64
	// awaitingChildren holds the runs with open slots for child runs, and deadlines holds the next deadline of each
	// run. Restore rebuilds both.
	awaitingChildren map[string]bool
	deadlines        map[string]time.Time
	// awaitingLeader holds the runs with deploy steps that wait for the leader; see DeployChecks and Switching. Restore
	// rebuilds it.
	awaitingLeader map[string]bool
	// inLine holds the runs of Line. Restore rebuilds it.
	inLine map[string]bool
	jobs   *jobIndex
	lookup *index
	// changes describes the last applied entry.
	changes Changes
	// events collects the events of the entry that is being applied.
	events []RunEvent
	// teams limits what is visible; see For. It is nil, meaning all teams, in the Machine that applies entries.
	teams rbac.Teams
}

// New returns the state machine of a cluster with an empty log.
func New() *Machine {
	state := &weirv1.ClusterState{Format: 1, Incarnation: 1}
	return &Machine{
		state: state, revisions: make(map[string]uint64), lookup: newIndex(state), jobs: newJobIndex(),
		awaitingChildren: make(map[string]bool), deadlines: make(map[string]time.Time), awaitingLeader: make(map[string]bool),
		inLine: make(map[string]bool),
	}
}

// Snapshot returns the encoded state. Equal states have identical encodings.
func (m *Machine) Snapshot() ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(m.state)
}

// Index returns the index of the last entry that was applied.
func (m *Machine) Index() uint64 { return m.state.Index }

// change is the context of one state transition: the application of one entry.
type change struct {
	*Machine
	index uint64
	now   time.Time
	// progress holds the progress of training jobs, as the leader attached it to the entry.
	progress []*weirv1.Reached
	// team is the team on whose behalf the entry was proposed. It is empty for the coordinators' own entries.
	team string
	// phrase formats the messages of events and deployment histories, as the format in force stores them.
	phrase wording.Writer
}

// Apply applies the entry at the given log index. It takes ownership of entry, which the caller must not modify
// afterward. After ErrNewer the state is unchanged, and no further entry may be applied.
func (m *Machine) Apply(index uint64, entry *weirv1.Entry) Result {
	if err := checkFormat(fmt.Sprintf("entry %d of the log", index), entry.GetFormat()); err != nil {
		return Result{Err: err}
	}
	m.state.Index, m.events = index, nil
	m.lookup.touched = make(map[*owner]view)
	raisesFormat := entry.GetFormat() > m.state.Format
	defer func() {
		m.flushAdded()
		if raisesFormat {
			m.lookup.startup = startup{} // The migration may have changed the run too.
		}
		m.changes = m.lookup.finishEntry(entry)
		m.changes.Rules = raisesFormat
		m.changes.Capacity = m.changes.Capacity || raisesFormat
		m.changes.Schedules = m.changes.Schedules || raisesFormat
		m.changes.QueueSettings = m.changes.QueueSettings || raisesFormat
		for id := range m.changes.Runs {
			m.changes.Children = m.changes.Children || m.awaitingChildren[id]
			m.changes.Turns = m.changes.Turns || len(m.run(id).GetTurns()) > 0
			m.changes.Deadlines = m.changes.Deadlines || !m.deadlines[id].IsZero()
			m.changes.DeployChecks = m.changes.DeployChecks || m.awaitingLeader[id]
		}
		m.changes.DeployChecks = m.changes.DeployChecks || m.concernsFollowers(m.changes)
	}()
	if entry.GetFormat() == 0 {
		return Result{Err: fmt.Errorf("%w: it has no format", rules.ErrInvalid)}
	}
	oldFormat := m.state.Format
	m.state.Format = max(oldFormat, entry.Format)
	c := change{Machine: m, index: index, now: entry.GetTime().AsTime(), progress: entry.GetReached(), team: entry.GetTeam(), phrase: wording.Plain}
	if m.Has(rules.Codes) {
		c.phrase = wording.Coded
	}
	if oldFormat < uint32(rules.Pools) && m.Has(rules.Pools) {
		c.adoptExchanges()
	}
	if oldFormat < uint32(rules.DeploymentIsolation) {
		c.beginIsolation()
	}
	// A client may retry a request that was committed before a leader change. The receipt makes that idempotent.
	if id := entry.GetRequestId(); id != "" {
		if receipt := m.lookup.receipts[id]; receipt != nil {
			return Result{RunID: receipt.RunId}
		}
	}
	runID, err := c.execute(entry)
	err = errors.Join(err, c.reconcileJobs())
	if m.lookup.accessChanged {
		c.checkScheduleOwners()
	}
	if id := entry.GetRequestId(); id != "" && err == nil {
		c.keepReceipt(&weirv1.Receipt{RequestId: id, RunId: runID})
	}
	return Result{RunID: runID, Err: err, Events: m.events}
}

// Changes returns what the last entry may have affected.
func (m *Machine) Changes() Changes { return m.changes }

// keepReceipt records an applied request, so that a retry of it has no effect.
func (c change) keepReceipt(receipt *weirv1.Receipt) {
	c.state.Receipts = append(c.state.Receipts, receipt)
	c.lookup.receipts[receipt.RequestId] = receipt
	for len(c.state.Receipts) > maxReceipts {
		delete(c.lookup.receipts, c.state.Receipts[0].RequestId)
		c.state.Receipts = c.state.Receipts[1:]
	}
}

func (c change) timestamp() *timestamppb.Timestamp { return timestamppb.New(c.now) }

// Format is the newest log and state format that this binary supports. docs/internals/compatibility.md lists the
// release that introduced each format. Formats up to 11 are released and final: a new Rule has the value 12.
const Format = 12

// OldestFormat is that of release 1.3.0, the only earlier release that may run in a cluster with this one. A leader serves
// no state of an older format, and admits no node from before edition.Released (F5).
const OldestFormat = 11

// ErrNewer marks an entry or snapshot whose format this binary does not support. The coordinator must then exit,
// because it cannot compute the cluster's state beyond that point (F3).
var ErrNewer = errors.New("written by a newer release of Weir; install that release on this machine")

// Format returns the format in force. Its rules, and those of all earlier formats, apply to the next entry.
func (m *Machine) Format() uint32 { return m.state.Format }

// Has reports whether a rule is in force. Transitions call it to select their behavior. For a rule after
// OldestFormat, the leader calls it before it proposes an entry type, or sets a field, that the rule introduced.
func (m *Machine) Has(rule rules.Rule) bool { return m.state.Format >= uint32(rule) }

// checkFormat returns an error that wraps ErrNewer if this binary does not support format.
func checkFormat(subject string, format uint32) error {
	if format > Format {
		return fmt.Errorf("%s has format %d, but this release supports formats up to %d: %w", subject, format, Format, ErrNewer)
	}
	return nil
}

// Access returns the access control state. The caller must not modify it.
func (m *Machine) Access() *weirv1.Access { return m.state.Access }

// Directory returns the users, teams, tokens, machines and secrets.
func (m *Machine) Directory() access.Directory { return access.Of(m.state, m.teams) }

// Outboxes returns the webhook destinations and their notifications.
func (m *Machine) Outboxes() outbox.Outboxes { return outbox.Of(m.state, m.teams) }

func (c change) editAccess() access.Change {
	return access.Change{
		Directory: c.Directory(), Entry: rules.Entry{Now: c.now, Format: c.state.Format}, Changed: &c.lookup.accessChanged,
		TeamRemoved: func(team string) { c.editOutboxes().Withdraw(team) },
	}
}

func (c change) editOutboxes() outbox.Change {
	teams := c.editAccess()
	return outbox.Change{Outboxes: c.Outboxes(), Entry: teams.Entry, Access: teams, Changed: &c.lookup.outboxesChanged}
}
