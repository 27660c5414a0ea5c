package schedule_test

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/state/schedule"
)

func TestServingOnlyNodeRejectsSteps(t *testing.T) {
	servingOnly := node("kept", 4000, 8*gib)
	servingOnly.Record = &weirv1.Node{Name: "kept", Labels: map[string]string{"only": "serving"}}
	training := gang("training", weirv1.Role_ROLE_WORKER, 1, gib)
	plan := schedule.PlaceOnFree([]schedule.Node{servingOnly}, []schedule.Gang{training, replica("model")})
	if len(plan.Placements) != 1 || !strings.HasPrefix(plan.Placements[0].TaskId, "model") || !strings.Contains(reasons(plan)["training"], "only=serving") {
		t.Errorf("got placements %v and wait reason %q, want only the replica placed", plan.Placements, reasons(plan)["training"])
	}
	plan = schedule.PlaceOnFree([]schedule.Node{servingOnly, node("free", 4000, 8*gib)}, []schedule.Gang{training})
	if len(plan.Placements) != 1 || plan.Placements[0].Node != "free" {
		t.Errorf("got placements %v, want the training job on the other node", plan.Placements)
	}
}

func TestCapabilityLabelsAreHidden(t *testing.T) {
	if labels := schedule.Labels(&weirv1.Node{Name: "n", Labels: map[string]string{"zone": "b", slurm.JobsLabel: "yes"}}); len(labels) != 2 {
		t.Errorf("got labels %v, want 2", labels)
	}
}

func TestImageNeedsAnEngineThatRunsIt(t *testing.T) {
	plain, engine := node("plain", 4000, 8*gib), node("engine", 4000, 8*gib)
	engine.Record = &weirv1.Node{Name: "engine", Labels: map[string]string{schedule.RunsImages.Label: "yes"}}
	step := gang("step", weirv1.Role_ROLE_COMMAND, 1, gib)
	step.Where = schedule.WhereOf(&weirv1.Step{Image: "torch:2"})
	if got := reasons(schedule.PlaceOnFree([]schedule.Node{plain}, []schedule.Gang{step}))["step"]; !strings.Contains(got, schedule.NoImageNode) {
		t.Errorf("without an engine: got reason %q", got)
	}
	if got := schedule.PlaceOnFree([]schedule.Node{plain, engine}, []schedule.Gang{step}).Placements; len(got) != 1 || got[0].Node != "engine" {
		t.Errorf("got placements %v, want one on the engine", got)
	}
}
