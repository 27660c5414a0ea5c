package workflow

import (
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestCheckpointSettingsReachTheJobButNotItsCacheKey(t *testing.T) {
	const spec = `apiVersion: weir/v1
kind: Workflow
name: checkpoints
steps:
  first: {operator: replicate, with: {command: [python3]}}
  train: {operator: replicate, with: {command: [python3], %s}}
`
	keys := make(map[string]bool)
	for settings, want := range map[string]struct {
		isWritten  bool
		intervalMS int64
	}{
		"":                        {},
		"checkpoint_every: 50":    {},
		"checkpoint_every: 100":   {isWritten: true},
		"checkpoint_interval: 5m": {intervalMS: 300_000},
		`checkpoint_every: "${steps.first.versions}"`: {isWritten: true},
	} {
		w, err := Compile("spec.yaml", fmt.Sprintf(spec, settings), Options{})
		if err != nil {
			t.Fatal(err)
		}
		step := w.Steps()[1]
		step.Config, step.Reuse = strings.ReplaceAll(step.Config, `"${steps.first.versions}"`, "100"), true
		config, err := DecodeTrain(step.Config)
		if err != nil || config.CheckpointEveryWritten != want.isWritten || config.CheckpointIntervalMS != want.intervalMS {
			t.Errorf("%s: compiled to %s, %v", settings, step.Config, err)
		}
		keys[ResultKey(&weirv1.Run{OwnFolders: true}, step)] = true
	}
	if len(keys) != 1 || keys[""] {
		t.Errorf("got the cache keys %v, want one", keys)
	}
}
