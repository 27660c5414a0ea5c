// Package state is the replicated state machine: the cluster state as a pure function of the Raft log.
//
// Machine.Apply takes one entry after the other and reads no clock, no random source and no map order, so every
// coordinator comes to the same state. An entry that does not fit the state is refused, which is as much part of the
// history as one that is accepted; no entry makes it panic. The package starts no goroutine and takes no lock: the caller
// serialises.
//
// What an entry does is part of its format, for ever: coordinators replay different tails of the log after a restart, and must
// come to the same state whatever release they run. So:
//
//   - The state has the number of the format in force. It is 1 in a new cluster, and an entry of a higher format raises it. The
//     leader writes such an entry once all coordinators know the format, and writes all others in the format in force.
//   - An entry is applied by the rules in force at its place in the log, even if it was under way when they were raised.
//   - To change what an entry does to the state, or to add a kind of entry, make it a Rule of the newest format that is not
//     released yet, and ask Has for it. What the code did before stays beside it.
//   - What steps give each other is checked in the middle of a change, by the table of operators in package workflow. New settings do
//     no harm there; other limits or choices of an old setting need a Rule.
//
// Start with Machine. A Feed says which processes lack a node, Desired which ones shall run.
package state

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Bounds of what is kept. The oldest goes first.
const (
	maxReceipts    = 4096
	maxEndedRuns   = 1000
	maxEvents      = 1000 // of one run
	maxCheckpoints = 10000
)

// Reasons for which an entry is refused. The error that Result carries wraps one of them and says what was wrong.
var (
	// ErrInvalid marks an entry that no state would accept.
	ErrInvalid = errors.New("invalid entry")
	// ErrNotFound marks one that names something that does not exist.
	ErrNotFound = errors.New("not found")
	// ErrStale marks one that was right once: the task, attempt or plan has been replaced since.
	ErrStale = errors.New("out of date")
)

// Result is what an entry did.
type Result struct {
	// RunID names the run that the entry made or changed, if it was about one. For an entry about deployments it is the number of the
	// change, see weirv1.DeploymentNote.
	RunID string
	// Err is nil, or wraps one of the reasons above.
	Err error
	// News are the events that the entry gave rise to, in their order, for logs and counters.
	News []News
}

// News is an event with what it belongs to.
type News struct {
	// Run is the number of a run, 0 if the event is about a deployment that no run waits for.
	Run uint64
	// Ended is the state in which the event ended the run, else 0.
	Ended weirv1.RunState
	// Event is part of the state and must not be changed.
	Event *weirv1.Event
}

// Machine holds the state.
type Machine struct {
	state *weirv1.ClusterState
	// revisions has the index of the entry that changed a run last. It is rebuilt after a restore.
	revisions map[string]uint64
	// hatching are runs with open places for runs of their steps; alarms says when the time limit of a run passes. Both are rebuilt after
	// a restore.
	hatching map[string]bool
	alarms   map[string]time.Time
	// asking are runs with deploy steps that wait for the leader, see Questions. They are rebuilt, too.
	asking map[string]bool
	jobs   *jobIndex
	lookup *index
	// changes are those of the last entry.
	changes Changes
	// news are those of the entry that is being applied.
	news []News
	// teams are those whose things it shows, see For. Where entries are applied it shows all.
	teams rbac.Teams
}

// New returns the state of a cluster without history.
func New() *Machine {
	state := &weirv1.ClusterState{Format: 1, Incarnation: 1}
	return &Machine{
		state: state, revisions: make(map[string]uint64), lookup: newIndex(state), jobs: newJobIndex(),
		hatching: make(map[string]bool), alarms: make(map[string]time.Time), asking: make(map[string]bool),
	}
}

// Snapshot returns the whole state. Equal states give equal bytes.
func (m *Machine) Snapshot() ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(m.state)
}

// Index returns the index of the last entry that was applied.
func (m *Machine) Index() uint64 { return m.state.Index }

// change is the application of one entry.
type change struct {
	*Machine
	index uint64
	now   time.Time
	// reached says how far trainings are, see Entry.
	reached []*weirv1.Reached
	// team is the one for which the entry is made; empty for the coordinators themselves.
	team string
}

// Apply changes the state by the entry that the log has at index. The machine keeps no part of the entry that the caller
// might change: entries belong to it. After ErrNewer the state is as it was, and no other entry may be applied.
func (m *Machine) Apply(index uint64, entry *weirv1.Entry) Result {
	if err := known(fmt.Sprintf("entry %d of the log", index), entry.GetFormat()); err != nil {
		return Result{Err: err}
	}
	m.state.Index, m.news = index, nil
	m.lookup.touched = make(map[*owner]view)
	raises := entry.GetFormat() > m.state.Format
	defer func() {
		m.listAdded()
		m.changes = m.lookup.changes(entry)
		m.changes.Rules, m.changes.Room = raises, m.changes.Room || raises
		m.changes.Schedules, m.changes.QueueSettings = m.changes.Schedules || raises, m.changes.QueueSettings || raises
		for id := range m.changes.Runs {
			m.changes.Children = m.changes.Children || m.hatching[id]
			m.changes.Times = m.changes.Times || !m.alarms[id].IsZero()
			m.changes.Questions = m.changes.Questions || m.asking[id]
		}
		m.changes.Questions = m.changes.Questions || m.concernsFollowers(m.changes)
	}()
	if entry.GetFormat() == 0 {
		return Result{Err: fmt.Errorf("%w: it has no format", ErrInvalid)}
	}
	c := change{Machine: m, index: index, now: entry.GetTime().AsTime(), reached: entry.GetReached(), team: entry.GetTeam()}
	if before := m.state.Format; entry.Format > before {
		m.state.Format = entry.Format
		c.raised(before)
	}
	if id := entry.GetRequestId(); id != "" {
		if receipt := m.lookup.receipts[id]; receipt != nil {
			return Result{RunID: receipt.RunId}
		}
	}
	runID, err := c.execute(entry)
	err = errors.Join(err, c.settleJobs())
	if m.lookup.access {
		c.checkScheduleOwners()
	}
	if id := entry.GetRequestId(); id != "" && err == nil {
		c.keepReceipt(&weirv1.Receipt{RequestId: id, RunId: runID})
	}
	return Result{RunID: runID, Err: err, News: m.news}
}

func (c change) execute(entry *weirv1.Entry) (runID string, err error) {
	if c.Has(RuleArchive) {
		for _, returning := range entry.GetReturning() {
			if err := c.bringBack(returning); err != nil {
				return "", err
			}
		}
	}
	if err := c.checkTeam(entry); err != nil {
		return "", err
	}
	switch command := entry.GetCommand().(type) {
	case *weirv1.Entry_Submit:
		return command.Submit.GetId(), c.submit(command.Submit)
	case *weirv1.Entry_Cancel:
		return command.Cancel, c.cancel(command.Cancel)
	case *weirv1.Entry_DeleteDeployment:
		return "", c.deleteDeployment(command.DeleteDeployment)
	case *weirv1.Entry_NodeJoined:
		return "", c.joinNode(command.NodeJoined)
	case *weirv1.Entry_NodeLost:
		return "", c.loseNode(command.NodeLost)
	case *weirv1.Entry_Placements:
		return "", c.place(command.Placements.GetPlacements())
	case *weirv1.Entry_TaskStatus:
		return "", c.observe(command.TaskStatus)
	case *weirv1.Entry_TaskJoined:
		return "", c.joinTask(command.TaskJoined)
	case *weirv1.Entry_Delivery:
		return "", c.deliver(command.Delivery)
	case *weirv1.Entry_Checkpoint:
		return "", c.commitCheckpoint(command.Checkpoint)
	case *weirv1.Entry_Damage:
		if c.Has(RuleDamage) {
			return "", c.dropDamaged(command.Damage)
		}
	case *weirv1.Entry_Reservation:
		if c.Has(RuleReservation) {
			return "", c.reserve(command.Reservation)
		}
	case *weirv1.Entry_Deploys:
		if c.Has(RuleTrials) {
			return strconv.FormatUint(c.index, 10), c.deployAll(command.Deploys)
		}
	case *weirv1.Entry_ChangeDeployments:
		if c.Has(RuleTrials) {
			return strconv.FormatUint(c.index, 10), c.changeDeployments(command.ChangeDeployments)
		}
	case *weirv1.Entry_Departure:
		if c.Has(RuleArchive) {
			return "", c.depart(command.Departure)
		}
	case *weirv1.Entry_Expiry:
		if c.Has(RuleArchive) {
			return "", c.expire(command.Expiry)
		}
	case *weirv1.Entry_Labels:
		if c.Has(RuleArchive) {
			return command.Labels.GetRunId(), c.label(command.Labels)
		}
	case *weirv1.Entry_LogRun:
		if c.Has(RuleLogged) {
			return command.LogRun.GetRunId(), c.log(command.LogRun)
		}
	case *weirv1.Entry_ChangeNode:
		if c.Has(RuleDrain) {
			return "", c.changeNode(command.ChangeNode)
		}
	case *weirv1.Entry_ChangeSecrets:
		if c.Has(RuleSecrets) {
			return "", c.changeSecrets(command.ChangeSecrets)
		}
	case *weirv1.Entry_Recovery:
		if c.Has(RuleRecovery) {
			return "", c.recover(command.Recovery)
		}
	case *weirv1.Entry_ReserveNumbers:
		if c.Has(RuleLogArchive) {
			return "", c.reserveNumbers(command.ReserveNumbers)
		}
	case *weirv1.Entry_AuditBacklog:
		if c.Has(RuleLogArchive) {
			c.mergeAuditBacklog(command.AuditBacklog)
			return "", nil
		}
	case *weirv1.Entry_RejoinNode:
		if c.Has(RuleLogArchive) {
			return "", c.rejoinNode(command.RejoinNode)
		}
	case *weirv1.Entry_Reuses:
		if c.Has(RuleReuse) {
			return "", c.reuse(command.Reuses.GetSteps())
		}
	case *weirv1.Entry_ChildRuns:
		if c.Has(RuleChildren) {
			return "", c.beginChildren(command.ChildRuns.GetRuns())
		}
	case *weirv1.Entry_Tick:
		if c.Has(RuleChildren) {
			return "", c.tick(command.Tick)
		}
	case *weirv1.Entry_Copy:
		if c.Has(RuleCopies) {
			return "", c.takeCopy(command.Copy)
		}
	case *weirv1.Entry_Late:
		if c.Has(RuleLate) {
			return "", c.takeLate(command.Late)
		}
	case *weirv1.Entry_Preempt:
		if c.Has(RulePreempt) {
			return "", c.preempt(command.Preempt.GetPreemptions())
		}
	case *weirv1.Entry_ScheduleOwner:
		if c.Has(RuleScheduleOwners) {
			return "", c.setScheduleOwner(command.ScheduleOwner)
		}
	case *weirv1.Entry_ChangeJobs:
		if c.Has(RuleJobs) {
			return "", c.changeJobs(command.ChangeJobs)
		}
	case *weirv1.Entry_TrainingFailure:
		return "", c.failTraining(command.TrainingFailure)
	case *weirv1.Entry_Coordinators:
		c.found(command.Coordinators)
		return "", c.keepCoordinators(command.Coordinators.GetCoordinators())
	case *weirv1.Entry_Trust:
		if c.Has(RuleTLS) {
			return "", c.changeTrust(command.Trust)
		}
	case *weirv1.Entry_RemoveCoordinator:
		return "", c.removeCoordinator(command.RemoveCoordinator)
	case *weirv1.Entry_Retry:
		return command.Retry.GetRunId(), c.retry(command.Retry)
	case *weirv1.Entry_Scale:
		return command.Scale.GetRunId(), c.scale(command.Scale)
	}
	if c.Has(RulePools) {
		switch command := entry.GetCommand().(type) {
		case *weirv1.Entry_ScaleDeployments:
			return "", c.scaleDeployments(command.ScaleDeployments.GetScales())
		case *weirv1.Entry_Served:
			return "", c.takeServed(command.Served.GetOutcomes())
		case *weirv1.Entry_PoolSize:
			return "", c.resize(command.PoolSize)
		}
	}
	if c.Has(RuleNames) {
		if known, err := c.executeNamed(entry); known {
			return "", err
		}
	}
	if c.Has(RuleQueue) {
		if runID, known, err := c.executeQueue(entry); known {
			return runID, err
		}
	}
	if c.Has(RuleStore) {
		if known, err := c.executeStore(entry); known {
			return "", err
		}
	}
	if c.Has(RuleAccess) {
		if known, err := c.executeAccess(entry); known {
			return "", err
		}
	}
	return "", fmt.Errorf("%w: unknown command", ErrInvalid)
}

// raised turns what has another form since the rules in force into that form. before is the format until now.
func (c change) raised(before uint32) {
	if before < uint32(RulePools) && c.Has(RulePools) {
		c.adoptExchanges()
	}
}

// Changes says whom the last entry may concern.
func (m *Machine) Changes() Changes { return m.changes }

// keepReceipt remembers a request, so that it takes no effect a second time.
func (c change) keepReceipt(receipt *weirv1.Receipt) {
	c.state.Receipts = append(c.state.Receipts, receipt)
	c.lookup.receipts[receipt.RequestId] = receipt
	for len(c.state.Receipts) > maxReceipts {
		delete(c.lookup.receipts, c.state.Receipts[0].RequestId)
		c.state.Receipts = c.state.Receipts[1:]
	}
}

func (c change) timestamp() *timestamppb.Timestamp { return timestamppb.New(c.now) }

// bounded drops the first elements beyond limit.
func bounded[T any](list []T, limit int) []T {
	if extra := len(list) - limit; extra > 0 {
		return slices.Delete(list, 0, extra)
	}
	return list
}
