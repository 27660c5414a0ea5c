package mutation

import "testing"

// regressionMutants are bugs that only long runs of the simulator can find. A search for their seeds would take too
// long after each change to the schedules, so their tests deliver the frames and assignments explicitly.
var regressionMutants = map[string][]mutant{
	"regressions": {
		{
			"a partition moves away and back between a worker's push and its pull", "training/server/partition.go",
			" && !fence.Less(p.copies.Promoted)",
			"",
			"TestPushFencing",
		},
		{
			"a move away and back does not count as a move", "training/gang.go",
			" || c.Promoted != previous.Promoted",
			"",
			"training/server.TestSessionEndsWhenPartitionMovesAwayAndBack",
		},
		{
			"a backup accepts a stream from before a move away and back", "training/server/follower.go",
			"return !h.Fence.Less(p.copies.Promoted)",
			"return true",
			"TestStreamFromBeforeAMoveIsRefused",
		},
		{
			"two async copies reach the same position through different updates", "training/server/follower.go",
			" && p.originFence == originFence",
			"",
			"TestDivergedCopyNeedsSnapshot",
		},
		{
			"a backup is briefly promoted in the middle of an update", "training/server/primary.go",
			"p.session = 0\n\t\tp.followers = p.followers[:0]",
			"",
			"TestSessionEndsWhenPartitionMovesAwayAndBack",
		},
		{
			"a copy joins at the final version and is promoted before its checkpoint", "training/server/snapshot.go",
			"initial.CheckpointDue = head.CheckpointDue",
			"",
			"TestJoinedCopyTakesOverADueCheckpoint",
		},
		{
			"a late duplicate is compared with the step that a demoted primary has abandoned", "training/shard/step.go",
			"&p.recent[step%comparedSteps]; recent.step == step",
			"&p.recent[(step+1)%comparedSteps]; recent.step == step+1",
			"TestDuplicateIsNotComparedWithAnAbandonedLaterStep",
		},
	},
}

func TestRegressionMutantsAreCaught(t *testing.T) { checkCaught(t, regressionMutants) }
