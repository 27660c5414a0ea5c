package state_test

import (
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/state/stateview"
)

// cachedGang submits a cached command with two processes, offers it a result for the software "old", and returns its tasks.
func cachedGang(t *testing.T) (*log, []string) {
	t.Helper()
	l := newLog()
	node := nodeJoined("a")
	node.GetNodeJoined().Edition = uint32(edition.Released)
	l.mustApply(t, node)
	entry := reusable("one")
	run := entry.GetSubmit()
	run.LogFormat, run.Edition, run.OwnFolders, run.Packs = 6, uint32(edition.Released), true, true
	step := run.Steps[0]
	step.Operator, step.Config, step.Gang = "command", `{"command":["python3"]}`, new(weirv1.CommandGang)
	step.Groups[0].Role, step.Groups[0].Count = weirv1.Role_ROLE_COMMAND, 2
	l.mustApply(t, entry)
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Reuses{Reuses: &weirv1.Reuses{Steps: []*weirv1.Reuse{
		{RunId: "one", Step: "check", Attempt: 1, From: "7/check", Software: "old", Outputs: map[string]string{"value": "7"}},
	}}}})
	l.place(t)
	tasks := l.run(t, "one").Steps[0].Tasks
	return l, []string{tasks[0].Id, tasks[1].Id}
}

func TestCacheHitRequiresSameSoftware(t *testing.T) {
	end := func(l *log, task, software string, hit bool) {
		status := &weirv1.TaskStatus{TaskId: task, State: weirv1.TaskState_TASK_STATE_ENDED, Software: &weirv1.Software{Digest: software}, CacheHit: hit}
		if !hit {
			status.Pid = 1
		}
		l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: status}})
	}

	l, tasks := cachedGang(t)
	for i, want := range [][]string{{"old"}, nil} {
		if task, err := stateview.TaskOf(l.Machine, tasks[i]); err != nil || !slices.Equal(task.Spec.SoftwareCheck.Cached, want) {
			t.Errorf("process %d: %v, %v", i, task.Spec, err)
		}
	}
	end(l, tasks[0], "old", true)
	if step := l.run(t, "one").Steps[0]; step.ReusedFrom != "7/check" || step.Outputs["value"] != "7" || step.Cached != nil {
		t.Errorf("after a hit: %v", step)
	}

	for _, test := range []struct{ first, second, cachedFor string }{{"new", "new", "new"}, {"new", "other", ""}, {"", "", ""}} {
		l, tasks := cachedGang(t)
		end(l, tasks[0], test.first, false)
		end(l, tasks[1], test.second, false)
		result, ok := stateview.CacheableResult(l.Machine, "one", "check")
		if run := l.run(t, "one"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.Steps[0].ReusedFrom != "" || ok != (test.cachedFor != "") || result.Software != test.cachedFor {
			t.Errorf("%v: cached %v, %v; %v", test, result, ok, run)
		}
	}
}
