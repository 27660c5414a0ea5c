package state

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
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
		return fmt.Errorf("%w: coordinator %q needs an id and two addresses", ErrInvalid, self.GetId())
	}
	restores := uint32(1)
	if c.Has(RuleLogArchive) {
		// Earlier restores from the same state have used the numbers after their own gaps.
		restores = max(r.Incarnation, c.state.Incarnation+1) - c.state.Incarnation
		if err := c.startTimeline(r); err != nil {
			return err
		}
	}
	c.state.Incarnation += restores
	self.Voter, self.Leader, self.Silent = true, false, false
	c.state.Coordinators = []*weirv1.Coordinator{self}
	if access := c.state.GetAccess(); access != nil {
		access.Members = slices.DeleteFunc(access.Members, func(m *weirv1.JoinedMachine) bool { return m.Role == RoleCoordinator && m.Name != self.Id })
		if r.WithoutSecret {
			access.Rotation = nil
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
		c.dropFirings(s, weirv1.DropReason_DROP_REASON_RESTORED, anyFiring)
		c.reportDrops(s)
		c.stopBackfill(s.Backfill, "the cluster was restored, and further intervals may have run since the backup")
		if c.Has(RuleIntervals) {
			s.RestoredAt = c.timestamp()
		} else if c.now.After(s.Decided.AsTime()) {
			s.Decided = c.timestamp()
		}
	}
	if access := c.state.GetAccess(); access != nil {
		access.JoinTokens = slices.DeleteFunc(access.JoinTokens, func(t *weirv1.JoinToken) bool { return t.Uses > 0 })
	}
	c.openRejoinWindow(r.StateTime)
	return nil
}

func (c change) recoverRun(run *weirv1.Run, r *weirv1.Recovery, gap uint32) error {
	var lost []string
	for _, step := range run.Steps {
		trainingID := run.Id + "/" + step.Name
		if slices.Contains(r.Gone, step.Checkpoint.GetManifest()) {
			step.Checkpoint = nil
			if intact := c.checkpointsFor(trainingID); len(intact) > 0 {
				step.Checkpoint = proto.CloneOf(intact[len(intact)-1])
			}
		}
		if c.Has(RuleStreamAccounts) && workflow.MayReadStream(run, step) {
			c.recoverStream(step, trainingID, r)
		} else {
			for _, found := range r.Checkpoints {
				if found.GetTraining() == trainingID && found.Version > step.Checkpoint.GetVersion() {
					c.adoptCheckpoint(step, found)
				}
			}
		}
		step.SkippedIncarnations += gap
		if step.Gang != nil && c.Has(RuleSkippedRounds) {
			step.SkippedRounds = max(step.SkippedRounds, roundOf(step)) + gap
		}
		if step.Assignment != nil {
			step.Assignment = proto.CloneOf(step.Assignment)
			step.Assignment.Lineage += gap
			step.Assignment.Copies = nil // The copies may be ahead of the restored state.
		}
		for _, task := range step.Tasks {
			if isLive(task) && task.Role != weirv1.Role_ROLE_COMMAND {
				lost = append(lost, task.Id)
			}
		}
	}
	c.touch(run)
	for _, id := range lost {
		o, err := c.findTask(id)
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
