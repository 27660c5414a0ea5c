package fork

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/workflow"
)

func TestOnlyWholeModulesCanBeDebugged(t *testing.T) {
	for settings, want := range map[string]string{
		`{"model": {"class": "m:Net"}}`:                                          "<nil>",
		`{"model": {}}`:                                                          "not a PyTorch module",
		`{"model": {"command": ["plugin"]}}`:                                     "not a PyTorch module",
		`{"model": {"class": "m:Net"}, "catalog": {}}`:                           "retrieval model",
		`{"model": {"class": "m:Net"}, "model_parallel": {"split": "pipeline"}}`: "pipeline",
	} {
		var job workflow.TrainConfig
		if err := json.Unmarshal([]byte(settings), &job); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(checkDebuggable(&job)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", settings, got, want)
		}
	}
}
