package worker

import (
	"maps"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

func TestScriptOutputsWithTheNamesOfTheJobAreKept(t *testing.T) {
	outputs := map[string]any{"loss": 0.5, "digest": "job", "versions": 7}
	s := &scriptPool{edition: edition.Newest}
	s.mergeOutputs(map[string]any{"loss": 0.25, "digest": "own", "versions": "v2", "script_versions": 3.0, "accuracy": 0.9}, outputs)
	want := map[string]any{
		"loss": 0.25, "digest": "job", "versions": 7, "accuracy": 0.9,
		"script_digest": "own", "script_versions": 3.0, "script_script_versions": "v2",
	}
	if !maps.Equal(outputs, want) {
		t.Errorf("got %v, want %v", outputs, want)
	}
}
