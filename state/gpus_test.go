package state_test

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
)

func TestHardwareErrorOverridesAPermanentFailure(t *testing.T) {
	const worker = "A/train/1/worker/1/1"
	for format, want := range map[rules.Rule]weirv1.RunState{
		rules.FailedGPUs - 1: weirv1.RunState_RUN_STATE_FAILED,
		rules.FailedGPUs:     weirv1.RunState_RUN_STATE_RUNNING,
	} {
		l := jobOn(t, uint32(format), trainStep(5), []*weirv1.Entry{nodeJoined("n1")})
		failure := &weirv1.TaskDelivery_Failure{Failure: &weirv1.TaskFailure{Message: "the script failed", Permanent: true}}
		l.mustApply(t, deliveryEntry(&weirv1.TaskDelivery{TaskId: worker, Delivery: failure}))
		exit := &weirv1.Exit{Code: 1, GpuFailure: &weirv1.GpuFailure{Error: "GPU is lost", Ids: []string{"0"}}}
		l.mustApply(t, taskStatus(worker, weirv1.TaskState_TASK_STATE_LOST, exit, nil))
		if got := l.run(t, "A").State; got != want {
			t.Errorf("format %d: the run is %v, want %v", format, got, want)
		}
	}
}
