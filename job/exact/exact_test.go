package exact

import (
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/types/known/timestamppb"
)

var now = time.Unix(1e9, 0)

func TestObstacleToStartingOver(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Gap)
		want   string
	}{
		"cheap and safe":  {func(*Gap) {}, ""},
		"enough time":     {func(g *Gap) { g.Deadline = now.Add(61 * time.Second) }, ""},
		"too little time": {func(g *Gap) { g.Deadline = now.Add(time.Minute) }, "it would exceed its timeout"},
		"at the limit":    {func(g *Gap) { g.Limit = time.Minute }, "its steps so far took 1m0s, and start_over_within is 1m0s"},
		"an absurd time":  {func(g *Gap) { g.Restore.Seconds = 1e300 }, "its steps so far took 277777h46m40s, and start_over_within is 10m0s"},
		"unusable":        {func(g *Gap) { g.Restore.Unusable, g.Restore.Obstacle, g.Limit = true, "it writes /data", 1 }, ""},
		"unusable, off":   {func(g *Gap) { g.Restore.Unusable, g.Limit = true, 0 }, "start_over_within is 0"},
		"turned off":      {func(g *Gap) { g.Limit = 0 }, "start_over_within is 0"},
		"unsafe":          {func(g *Gap) { g.Restore.Obstacle = "it writes /data" }, "it writes /data"},
		"no audit":        {func(g *Gap) { g.Restore = nil }, "the difference did not follow an audited restore"},
		"a second time":   {func(g *Gap) { g.HasStartedOver = true }, "it has already started over once"},
		"cancelled":       {func(g *Gap) { g.HasEnded = true }, "the step had already ended"},
		"a fork":          {func(g *Gap) { g.FailsFork = true }, "a fork must repeat the steps of its parent"},
	} {
		gap := Gap{Restore: &weirv1.RestoreAudit{Seconds: 60}, Limit: DefaultLimit}
		c.change(&gap)
		if got := gap.Obstacle(now); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestOnlyFailuresOfTheScriptMakeARestoreCautious(t *testing.T) {
	const grace = 5 * time.Second
	failed := &weirv1.Exit{Code: 1}
	killed := &weirv1.Exit{Code: 137, Signal: "SIGKILL"}
	for name, c := range map[string]struct {
		first, peer *weirv1.Exit
		peerDelay   time.Duration
		hasSaved    bool
		want        bool
	}{
		"an error":                   {first: failed, peer: failed, want: true},
		"a segmentation fault":       {first: &weirv1.Exit{Code: 139, Signal: "SIGSEGV"}, peer: failed, want: true},
		"a peer that hangs":          {first: failed, peer: killed, peerDelay: grace, want: true},
		"the bug of the first start": {first: &weirv1.Exit{Code: 1, LastStep: 35}, peer: failed},
		"an error before that bug":   {first: &weirv1.Exit{Code: 1, LastStep: 31}, peer: failed, want: true},
		"a new checkpoint":           {first: failed, peer: failed, hasSaved: true},
		"a kill":                     {first: killed, peer: failed},
		"a kill reported second":     {first: failed, peer: killed},
		"a kill below a shell":       {first: &weirv1.Exit{Code: 137}, peer: failed},
		"a fault below a launcher":   {first: &weirv1.Exit{Code: 1, FaultStep: new(uint64(8))}, peer: failed},
		"a lost node":                {first: failed, peer: &weirv1.Exit{WithNode: true}, peerDelay: time.Minute},
	} {
		at := timestamppb.New(now)
		step := &weirv1.Step{
			MaxRestarts:     9,
			CommandProgress: &weirv1.CommandProgress{Resumption: &weirv1.Resumption{Checkpoint: 1, Failures: 1, FailingStep: 35}},
			Tasks: []*weirv1.Task{
				{State: weirv1.TaskState_TASK_STATE_ENDED, Exit: c.peer, StartedAt: at, EndedAt: timestamppb.New(now.Add(c.peerDelay))},
				{State: weirv1.TaskState_TASK_STATE_LOST, Exit: c.first, StartedAt: at, EndedAt: at},
			},
		}
		checkpoint := uint64(1)
		if c.hasSaved {
			checkpoint++
		}
		if got := NextResumption(step, checkpoint, grace); got.Cautious != c.want {
			t.Errorf("%s: got %v, want cautious to be %t", name, got, c.want)
		}
	}
}
