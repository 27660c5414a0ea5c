package warmstart

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/workflow"
)

func TestHeldOutFilesAreNotReportedAsTrainedOn(t *testing.T) {
	var config workflow.TrainConfig
	config.Batch, config.Replicas = 1, 1
	for _, name := range []string{"a", "b"} {
		config.Data.Files = append(config.Data.Files, dataloader.File{Path: name, SHA256: name, Records: 1, Options: dataloader.AsRecord(true, "y", "cat")})
	}
	var w Model
	w.base.History.Data = []string{"a"}
	if err := w.selectNew(&config); err != nil || !strings.Contains(strings.Join(w.Notes, ""), "trained or tested on 1 of the 2 files") {
		t.Errorf("notes %q, error %v", w.Notes, err)
	}
}
