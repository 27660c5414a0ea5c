package drill

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/fault"
)

func commandRun(processes int, weights string) CommandRun {
	run := CommandRun{Processes: processes, Outputs: map[string]string{"weights": weights, "steps": "9"}}
	for i := range 9 {
		run.Checkpoints = append(run.Checkpoints, time.Unix(int64(i), 0))
	}
	return run
}

func TestCommandVerdictSaysWhatToFix(t *testing.T) {
	for _, c := range []struct {
		run, second CommandRun
		want        string
	}{
		{commandRun(3, "a"), CommandRun{}, ""},
		{CommandRun{Failure: "KeyError"}, CommandRun{}, "the command did not recover: KeyError"},
		{commandRun(3, "b"), commandRun(3, "c"), "the command is nondeterministic without any fault: in a second undisturbed run, weights is c instead of a;"},
		{commandRun(3, "b"), commandRun(3, "a"), "faults change the result: weights is b instead of a; save and restore all state: the optimizer, the scheduler, " +
			"the position in the data, and the random state of every rank; if the script uses DistributedDataParallel, also call weir.ordered"},
		{commandRun(2, "b"), commandRun(2, "a"), "faults change the result: weights is b instead of a; save and restore all state"},
	} {
		got, err := JudgeCommand(c.run, commandRun(3, "a"), func() (CommandRun, error) { return c.second, nil })
		if err != nil || !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("verdict = %q, %v; want %q", got, err, c.want)
		}
	}
	saved := commandRun(1, "a")
	for want, baseline := range map[string]CommandRun{"no checkpoint": {Outputs: saved.Outputs}, "no outputs": {Checkpoints: saved.Checkpoints}} {
		if got := JudgeBaseline(baseline); !strings.Contains(got, want) {
			t.Errorf("verdict = %q, want %q", got, want)
		}
	}
}

func TestFaultsOfACommandFollowFromTheSeed(t *testing.T) {
	plan, err := Read("plan.yaml", `{apiVersion: weir/v1, kind: Drill, workflow: w.yaml, faults: [{at: command/1@2}, {at: command/3@saving:2}, {at: ps/0@4}],
  random: {faults: 40, kinds: [kill, stop], roles: [command, agent]}}`)
	if err != nil {
		t.Fatal(err)
	}
	draw := func(seed uint64, ownsCluster bool) ([]CommandFault, []string) {
		return plan.DrawForCommand(seed, commandRun(3, "a"), ownsCluster)
	}
	faults, skipped := draw(1, true)
	same, _ := draw(1, true)
	other, _ := draw(2, true)
	if len(faults) != 41 || len(skipped) != 2 || !reflect.DeepEqual(faults, same) || reflect.DeepEqual(faults, other) {
		t.Errorf("faults = %v, skipped = %q", faults, skipped)
	}
	at := func(point fault.Point) func(CommandFault) bool {
		return func(f CommandFault) bool { return f.Point == point }
	}
	if !slices.ContainsFunc(faults, at(fault.Saving)) || !slices.ContainsFunc(faults, at(fault.Heartbeat)) {
		t.Errorf("no fault hits a save or an agent: %v", faults)
	}
	if shared, _ := draw(1, false); slices.ContainsFunc(shared, at(fault.Heartbeat)) {
		t.Errorf("an agent of a shared cluster is targeted: %v", shared)
	}
}
