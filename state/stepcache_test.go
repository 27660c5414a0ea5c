package state_test

import (
	"maps"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

// reusable returns an entry that submits a run with one cacheable step.
func reusable(id string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: &weirv1.Run{
		Id: id, State: weirv1.RunState_RUN_STATE_PENDING, Files: []*weirv1.InputFile{{Path: "/a.csv", Sha256: "aa"}},
		Steps: []*weirv1.Step{{
			Name: "check", Operator: "check", Config: `{"data": "/a.csv", "expect": ["unique(id)"]}`, Reuse: true, MaxAttempts: 1,
			State: weirv1.StepState_STEP_STATE_WAITING, Groups: []*weirv1.TaskGroup{{Role: weirv1.Role_ROLE_WORKER, Count: 1, Resources: &weirv1.Resources{CpuMillis: 100}}},
		}},
	}}}
}

// cacheCandidates returns the cache lookups of the waiting steps.
func (l *log) cacheCandidates(known map[string]bool) (map[string]bool, []stateview.StepResult) {
	gangs, _ := l.Waiting(l.now)
	return stateview.CacheCandidates(l.Machine, gangs, known)
}

func TestStepReusesCachedOutputs(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("a"))
	l.mustApply(t, reusable("one"))
	ids, wanted := l.cacheCandidates(nil)
	if len(wanted) != 1 || !slices.Equal(slices.Collect(maps.Keys(ids)), []string{"one/check/1"}) {
		t.Fatalf("candidates %v, lookups %v", ids, wanted)
	}
	if _, again := l.cacheCandidates(ids); len(again) > 0 {
		t.Errorf("a known step was returned again: %v", again)
	}
	l.place(t)
	if ids, _ := l.cacheCandidates(nil); len(ids) > 0 {
		t.Errorf("%v are still candidates after they were placed", ids)
	}
	task := l.run(t, "one").Steps[0].Tasks[0].Id
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Delivery{Delivery: &weirv1.TaskDelivery{
		TaskId: task, Delivery: &weirv1.TaskDelivery_Outputs{Outputs: &weirv1.TaskOutputs{Outputs: map[string]string{"passed": "true"}}},
	}}})
	result, ok := stateview.CacheableResult(l.Machine, "one", "check")
	if !ok || result.Key != wanted[0].Key || result.Outputs["passed"] != "true" {
		t.Fatalf("result %v, %v; lookups %v", result, ok, wanted)
	}

	l.mustApply(t, reusable("two"))
	reuse := &weirv1.Reuse{RunId: "two", Step: "check", Attempt: 7, Outputs: result.Outputs, From: "1/check"}
	entry := &weirv1.Entry{Command: &weirv1.Entry_Reuses{Reuses: &weirv1.Reuses{Steps: []*weirv1.Reuse{reuse, {RunId: "gone", Step: "check"}}}}}
	l.mustApply(t, entry)
	if step := l.run(t, "two").Steps[0]; step.State != weirv1.StepState_STEP_STATE_QUEUED {
		t.Errorf("outputs for another attempt made the step %v", step.State)
	}
	reuse.Attempt = 1
	l.mustApply(t, entry)
	run := l.run(t, "two")
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.Steps[0].ReusedFrom != "1/check" || run.Steps[0].Outputs["passed"] != "true" {
		t.Errorf("run with a cache hit: %v", run)
	}
	if result, ok := stateview.CacheableResult(l.Machine, "two", "check"); ok {
		t.Errorf("a step with a cache hit has the cacheable result %v", result)
	}
}
