package worker

import (
	"context"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

type lastReport struct {
	Session
	report *weirv1.TaskReport
}

func (s *lastReport) Deliver(_ context.Context, report *weirv1.TaskReport) error {
	s.report = report
	return nil
}

func TestEachRoleHasTheMemoryThatTheOtherLeaves(t *testing.T) {
	order := &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Spec{Spec: &weirv1.TaskSpec{
		Resources: &weirv1.Resources{MemoryBytes: 1000}, Hosting: &weirv1.Hosting{WorkerMemoryBytes: 100, ServerMemoryBytes: 300},
	}}}
	for isServer, other := range map[bool]uint64{false: 300, true: 100} {
		task := new(lastReport)
		role := newRoleSession(task, isServer)
		role.pass(t.Context(), order)
		has := (<-role.Orders()).GetSpec().GetResources().GetMemoryBytes()
		failure := &weirv1.TaskFailure{NeededMemoryBytes: 2000}
		if err := role.Deliver(t.Context(), &weirv1.TaskReport{Report: &weirv1.TaskReport_Failure{Failure: failure}}); err != nil {
			t.Fatal(err)
		}
		if asks := task.report.GetFailure().GetNeededMemoryBytes(); has != 1000-other || asks != 2000+other {
			t.Errorf("server %v: it has %d bytes, and the task asks for %d", isServer, has, asks)
		}
	}
}
