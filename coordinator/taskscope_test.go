package coordinator_test

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/taskscope"
)

func TestTaskReportsOnlyOnItsOwnRun(t *testing.T) {
	for training, allowed := range map[string]bool{"r/train": true, "r2/train": false, "other/train": false} {
		for _, report := range []*weirv1.TaskReport{
			{Report: &weirv1.TaskReport_Part{Part: &weirv1.CheckpointPart{Training: training}}},
			{Report: &weirv1.TaskReport_Digest{Digest: &weirv1.CheckpointDigest{Training: training}}},
			{Report: &weirv1.TaskReport_Damage{Damage: &weirv1.CheckpointDamage{Training: training}}},
			{Report: &weirv1.TaskReport_Copy{Copy: &weirv1.CopyReport{Training: training}}},
		} {
			if err := taskscope.CheckTraining("r/train/1/worker/0/1", report); (err == nil) != allowed {
				t.Errorf("%v: got %v", report, err)
			}
		}
	}
}

func TestExportRegistersOnlyFilesInItsScope(t *testing.T) {
	spec := &weirv1.TaskSpec{Operator: "export", Scope: &weirv1.TaskScope{Writable: []string{"models/own/"}, Readable: []string{"models/shared/1/"}}}
	for prefix, allowed := range map[string]bool{
		"models/own/1": true, "models/shared/1": true, "models/shared/2": false, "models/other/1": false, "models/own/../other/1": false,
	} {
		if err := taskscope.CheckExport(spec, map[string]string{"model": `{"name": "own", "prefix": "` + prefix + `"}`}); (err == nil) != allowed {
			t.Errorf("%s: got %v", prefix, err)
		}
	}
}
