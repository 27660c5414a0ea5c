package schedule_test

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
)

func TestNodeForServingAlone(t *testing.T) {
	kept := node("kept", 4000, 8*gib)
	kept.Record = &weirv1.Node{Name: "kept", Labels: map[string]string{"only": "serving"}}
	training := gang("training", weirv1.Role_ROLE_WORKER, 1, gib)
	plan := schedule.Make([]schedule.Node{kept}, []schedule.Gang{training, replica("model")})
	if len(plan.Placements) != 1 || !strings.HasPrefix(plan.Placements[0].TaskId, "model") || !strings.Contains(reasons(plan)["training"], "only=serving") {
		t.Errorf("the node got %v, and the training hears %q", plan.Placements, reasons(plan)["training"])
	}
	plan = schedule.Make([]schedule.Node{kept, node("free", 4000, 8*gib)}, []schedule.Gang{training})
	if len(plan.Placements) != 1 || plan.Placements[0].Node != "free" {
		t.Errorf("the training got %v", plan.Placements)
	}
}
