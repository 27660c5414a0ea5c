package state

import (
	"fmt"
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// recoveryGap is how many task incarnations and lineages a restore skips. The end of the log is lost, and surviving
// processes may already use the next numbers.
const recoveryGap = 100

// recover restarts the cluster with a single coordinator from a possibly outdated state. It increases the cluster's
// incarnation, so every new fence is higher than all earlier ones. Training jobs resume from their newest checkpoints.
// Commands and serving processes keep their slots, and continue if they are still running.
func (c change) recover(r *weirv1.Recovery) error {
	self := r.GetCoordinator()
	if self.GetId() == "" || self.Address == "" || self.RaftAddress == "" {
		return fmt.Errorf("%w: coordinator %q needs an id and two addresses", rules.ErrInvalid, self.GetId())
	}
	restores := uint32(1)
	if c.Has(rules.LogArchive) {
		// Earlier restores from the same state have used the numbers after their own gaps.
		restores = max(r.Incarnation, c.state.Incarnation+1) - c.state.Incarnation
		if err := c.startTimeline(r); err != nil {
			return err
		}
	}
	c.state.Incarnation += restores
	self.Voter, self.Leader, self.Silent = true, false, false
	c.state.Coordinators = []*weirv1.Coordinator{self}
	if known := c.state.GetAccess(); known != nil {
		known.Members = slices.DeleteFunc(known.Members, func(m *weirv1.JoinedMachine) bool { return m.Role == access.RoleCoordinator && m.Name != self.Id })
		if r.WithoutSecret {
			known.Rotation = nil
		}
	}
	for _, node := range c.state.Nodes {
		if node.Connected {
			node.Connected, node.AwaySince = false, c.timestamp()
		}
	}
	c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(known *weirv1.Checkpoint) bool { return slices.Contains(r.Gone, known.Manifest) })
	var unfinished []string
	for _, run := range c.state.Runs {
		if !workflow.RunEnded(run.State) {
			unfinished = append(unfinished, run.Id)
		}
	}
	for _, id := range unfinished {
		if err := c.recoverRun(c.run(id), r, restores*recoveryGap); err != nil {
			return err
		}
	}
	if r.Rehearsal && c.Has(rules.Rehearsals) {
		return c.isolateRehearsal(unfinished)
	}
	return nil
}

// startTimeline skips everything that the lost part of the log may have used: numbers, schedule firings and single-use
// join tokens.
func (c change) startTimeline(r *weirv1.Recovery) error {
	if r.Numbers != nil {
		floor := max(r.VersionFloor, c.HighestVersion())
		c.state.LogArchive = &weirv1.LogArchive{Timeline: r.Numbers.Timeline, VersionFloor: floor, HighestVersion: floor}
		if err := c.reserveNumbers(r.Numbers); err != nil {
			return err
		}
	}
	for _, s := range c.state.Schedules {
		c.dropFirings(s, weirv1.DropReason_DROP_REASON_RESTORED, intervals.AnyFiring)
		c.reportDrops(s)
		c.stopBackfill(s.Backfill, "the cluster was restored, and further intervals may have run since the backup")
		if c.Has(rules.Intervals) {
			s.RestoredAt = c.timestamp()
		} else if c.now.After(s.Decided.AsTime()) {
			s.Decided = c.timestamp()
		}
	}
	if known := c.state.GetAccess(); known != nil {
		known.JoinTokens = slices.DeleteFunc(known.JoinTokens, func(t *weirv1.JoinToken) bool { return t.Uses > 0 })
	}
	c.editAccess().OpenRejoinWindow(r.StateTime)
	return nil
}

func (c change) recoverRun(run *weirv1.Run, r *weirv1.Recovery, gap uint32) error {
	var lost []string
	for _, step := range run.Steps {
		trainingID := run.Id + "/" + step.Name
		if slices.Contains(r.Gone, step.Checkpoint.GetManifest()) {
			step.Checkpoint = nil
			if intact := c.CheckpointsFor(trainingID); len(intact) > 0 {
				step.Checkpoint = proto.CloneOf(intact[len(intact)-1])
			}
		}
		if c.Has(rules.StreamAccounts) && workflow.MayReadStream(run, step) {
			c.recoverStream(step, trainingID, r)
		} else {
			lastDiscarded := step.Replay.GetStartOver().GetLastCheckpoint()
			for _, found := range r.Checkpoints {
				if found.GetTraining() == trainingID && found.Version > max(step.Checkpoint.GetVersion(), lastDiscarded) {
					c.adoptCheckpoint(step, found)
				}
			}
		}
		step.SkippedIncarnations += gap
		if step.Gang != nil && c.Has(rules.SkippedRounds) {
			step.SkippedRounds = max(step.SkippedRounds, proc.RoundOf(step)) + gap
		}
		if step.Assignment != nil {
			step.Assignment = proto.CloneOf(step.Assignment)
			step.Assignment.Lineage += gap
			step.Assignment.Copies = nil // The copies may be ahead of the restored state.
		}
		for _, task := range step.Tasks {
			if proc.IsLive(task) && task.Role != weirv1.Role_ROLE_COMMAND {
				lost = append(lost, task.Id)
			}
		}
	}
	c.touch(run)
	for _, id := range lost {
		o, err := c.FindTask(id)
		if err != nil {
			continue // The loss of an earlier task has removed this one.
		}
		exit := &weirv1.Exit{Message: "goes on from what is saved: the cluster was restored", WithNode: true}
		if err := c.observeEnd(o, &weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_LOST, Exit: exit}); err != nil {
			return err
		}
	}
	return nil
}

func (c change) adoptCheckpoint(step *weirv1.Step, found *weirv1.Checkpoint) {
	found.CommittedAt = c.timestamp()
	c.state.Checkpoints = append(c.state.Checkpoints, found)
	step.Checkpoint = proto.CloneOf(found)
}

// Run and version numbers are reserved in the blob store, in blocks, before the state machine assigns them. A restore
// continues above every reservation, so it cannot reuse a number however much of the log it has lost.

// The sizes of reserved blocks. They limit how many numbers a cluster can assign while the store is down, and how many
// a restore skips.
const (
	RunBlock     = 10_000
	VersionBlock = 1_000
)

// LogArchive returns the timeline and its reservation, or nil before the first timeline has started.
func (m *Machine) LogArchive() *weirv1.LogArchive { return proto.CloneOf(m.state.LogArchive) }

// Incarnation returns the number of restores that the cluster has been through, plus one.
func (m *Machine) Incarnation() uint32 { return m.state.Incarnation }

// HighestVersion returns the highest version number that any model, dataset or workflow has had.
func (m *Machine) HighestVersion() (highest uint64) {
	if archive := m.state.LogArchive; archive != nil {
		return archive.HighestVersion
	}
	for _, base := range m.state.Bases {
		highest = max(highest, base.LastVersion)
	}
	for _, version := range m.state.Models { // Models from before rules.Names have no base.
		highest = max(highest, version.Version)
	}
	return highest
}

// NeedsNumbers reports whether more than half of a reserved block is used.
func (m *Machine) NeedsNumbers() bool {
	archive := m.state.LogArchive
	return m.state.LastRunNumber+RunBlock/2 > archive.GetRunLimit() ||
		archive.GetHighestVersion()+VersionBlock/2 > archive.GetVersionLimit()
}

// reserveNumbers starts the first timeline, or extends the reservation of the current one.
func (c change) reserveNumbers(r *weirv1.ReserveNumbers) error {
	if r.GetTimeline() == "" {
		return fmt.Errorf("%w: a reservation needs a timeline", rules.ErrInvalid)
	}
	if c.state.LogArchive == nil {
		c.state.LogArchive = &weirv1.LogArchive{Timeline: r.Timeline, HighestVersion: c.HighestVersion()}
	}
	archive := c.state.LogArchive
	if archive.Timeline != r.Timeline {
		return fmt.Errorf("%w: the cluster is on timeline %s, not %s", rules.ErrStale, archive.Timeline, r.Timeline)
	}
	exhausted := c.runNumbersLeft() == 0
	c.state.LastRunNumber = max(c.state.LastRunNumber, r.RunFloor)
	archive.RunLimit = max(archive.RunLimit, r.RunLimit)
	archive.VersionLimit = max(archive.VersionLimit, r.VersionLimit)
	if exhausted { // Job arrays have been waiting for numbers for their tasks.
		for _, run := range c.state.Runs {
			if len(run.GetJob().GetArray().GetWaiting()) > 0 {
				c.markDirty(run)
			}
		}
	}
	return nil
}

// runNumbersLeft returns how many runs can still be submitted. There is no limit before the first reservation.
func (m *Machine) runNumbersLeft() int {
	limit := m.state.LogArchive.GetRunLimit()
	if limit == 0 {
		return math.MaxInt32
	}
	return int(min(limit-min(limit, m.state.LastRunNumber), math.MaxInt32))
}

// checkRunNumber returns an error if the next run number is not reserved.
func (m *Machine) checkRunNumber() error {
	if m.runNumbersLeft() == 0 {
		return errUnreserved("run")
	}
	return nil
}

// nextVersion returns the version number that follows last, if it is reserved.
func (c change) nextVersion(last uint64) (uint64, error) {
	archive := c.state.LogArchive
	next := max(last, archive.GetVersionFloor()) + 1
	if archive == nil {
		return next, nil
	}
	if archive.VersionLimit > 0 && next > archive.VersionLimit {
		return 0, errUnreserved("version")
	}
	archive.HighestVersion = max(archive.HighestVersion, next)
	return next, nil
}

func errUnreserved(kind string) error {
	return fmt.Errorf("%w: %s numbers: all that are reserved in the blob store are used; retry when the leader can write to the store",
		rules.ErrStale, kind)
}

// maxAuditBacklog limits the audit records that the state buffers while the blob store is down. Further records are
// only counted.
const maxAuditBacklog = 10_000

// AuditBacklog returns the audit records that are not yet known to be in the blob store, or nil.
func (m *Machine) AuditBacklog() *weirv1.AuditBacklog { return proto.CloneOf(m.state.AuditBacklog) }

// mergeAuditBacklog appends new records and drops stored ones. It is idempotent, and a delayed update has no effect.
func (c change) mergeAuditBacklog(update *weirv1.AuditBacklog) {
	if c.state.AuditBacklog == nil {
		c.state.AuditBacklog = new(weirv1.AuditBacklog)
	}
	b := c.state.AuditBacklog
	b.Stored = max(b.Stored, update.GetStored())
	b.Last = max(b.Last, b.Stored)
	b.Records = slices.DeleteFunc(b.Records, func(r *weirv1.AuditRecord) bool { return r.Number <= b.Stored })
	for _, record := range update.GetRecords() {
		if record.GetNumber() > b.Last && len(b.Records) < maxAuditBacklog {
			b.Records, b.Last = append(b.Records, record), record.Number
		}
	}
	b.Last = max(b.Last, update.GetLast())
}
