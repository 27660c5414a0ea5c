package state_test

import (
	"fmt"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestDefaultMemoryGrows(t *testing.T) {
	const mebibyte = 1 << 20
	oom := &weirv1.Exit{Signal: "SIGKILL", OutOfMemory: true}
	needs := func(mebibytes uint64) *weirv1.Exit {
		return &weirv1.Exit{Code: 1, NeededMemoryBytes: mebibytes * mebibyte}
	}
	for name, test := range map[string]struct {
		grows bool
		exits []*weirv1.Exit
		want  []uint64 // the memory of each process in MiB
		fails bool
	}{
		"to the estimate":                {true, []*weirv1.Exit{needs(600)}, []uint64{256, 640}, false},
		"not beyond the cluster":         {true, []*weirv1.Exit{needs(5000), oom}, []uint64{256, 256}, true},
		"by doubling, up to the node":    {true, []*weirv1.Exit{needs(1024), oom, oom, oom}, []uint64{256, 1024, 2048, 4096}, true},
		"not if the user set the memory": {false, []*weirv1.Exit{oom}, []uint64{256}, true},
		"not after another failure":      {true, []*weirv1.Exit{{Code: 1}}, []uint64{256}, true},
	} {
		t.Run(name, func(t *testing.T) {
			step := exportStep()
			step.MaxRestarts, step.MaxAttempts = 0, 1
			step.Groups[0].Resources, step.Groups[0].MemoryGrows = &weirv1.Resources{CpuMillis: 100, MemoryBytes: 256 * mebibyte}, test.grows
			l := newLeaderLog(t, "n1")
			l.commit(submit("r", step))
			var got []uint64
			for placed, _ := l.pass(); len(placed) > 0; placed, _ = l.pass() {
				tasks := l.run(t, "r").Steps[0].Tasks
				got = append(got, tasks[len(tasks)-1].Resources.MemoryBytes/mebibyte)
				if len(got) <= len(test.exits) {
					l.commit(taskStatus(placed[0].TaskId, weirv1.TaskState_TASK_STATE_LOST, test.exits[len(got)-1], nil))
				}
			}
			if run := l.run(t, "r"); !slices.Equal(got, test.want) || (run.Failure != nil) != test.fails {
				t.Errorf("processes had %v MiB, want %v; failure: %v", got, test.want, run.Failure)
			}
		})
	}
}

func TestScriptsShareOneRaise(t *testing.T) {
	const mebibyte = 1 << 20
	oom := &weirv1.Exit{Signal: "SIGKILL", OutOfMemory: true}
	needs := func(mebibytes uint64) *weirv1.Exit {
		return &weirv1.Exit{Code: 1, NeededMemoryBytes: mebibytes * mebibyte}
	}
	for name, test := range map[string]struct {
		exits [2]*weirv1.Exit
		want  uint64 // MiB
	}{
		"both are killed":         {[2]*weirv1.Exit{oom, oom}, 1024},
		"one is killed, one asks": {[2]*weirv1.Exit{oom, needs(600)}, 1024},
		"one asks, one is killed": {[2]*weirv1.Exit{needs(300), oom}, 384},
		"their estimates differ":  {[2]*weirv1.Exit{needs(630), needs(650)}, 640},
	} {
		t.Run(name, func(t *testing.T) {
			step := trainStep(0)
			step.Operator = "replicate"
			step.Groups[0].Resources, step.Groups[0].MemoryGrows = &weirv1.Resources{CpuMillis: 100, MemoryBytes: 256 * mebibyte}, true
			l := newLeaderLog(t, "n1", "n2")
			l.commit(submit("r", step))
			l.pass()
			for i, exit := range test.exits {
				l.commit(taskStatus(fmt.Sprintf("r/train/1/worker/%d/1", i), weirv1.TaskState_TASK_STATE_LOST, exit, nil))
				l.pass()
			}
			var got []uint64
			for _, task := range l.run(t, "r").Steps[0].Tasks {
				if task.Role == weirv1.Role_ROLE_WORKER && task.Incarnation == 2 {
					got = append(got, task.Resources.MemoryBytes/mebibyte)
				}
			}
			if !slices.Equal(got, []uint64{test.want, test.want}) {
				t.Errorf("the replacements have %v MiB, want %d", got, test.want)
			}
		})
	}
}
