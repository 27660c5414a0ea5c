package workflow

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/model"
)

// TestModelsInGuideAreValid builds every model in docs/guides/models.md for suitable data.
func TestModelsInGuideAreValid(t *testing.T) {
	guide, err := os.ReadFile("../docs/guides/models.md")
	if err != nil {
		t.Fatal(err)
	}
	dense, sparse, found := strings.Cut(string(guide), "\n## Categories")
	if !found {
		t.Fatal("no section about categories")
	}
	schema := model.Schema{Features: make([]model.Feature, 28*28), Label: "y", Classes: []string{"no", "yes"}}
	checkModels(t, dense, schema)
	schema.Categories = []string{"user", "item"}
	checkModels(t, sparse, schema)
}

func checkModels(t *testing.T, section string, schema model.Schema) {
	t.Helper()
	rows := regexp.MustCompile("(?m)^\\| ([^|]+) \\| `({.*})` \\|").FindAllStringSubmatch(section, -1)
	if len(rows) < 3 {
		t.Errorf("%d models found", len(rows))
	}
	for _, row := range rows {
		w, err := Compile("guide", fmt.Sprintf(`apiVersion: weir/v1
kind: Workflow
name: guide
inputs: {data: {type: file, default: x.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, categories: [%s]}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 1}, model: %s}}
`, strings.Join(schema.Categories, ", "), row[2]), Options{})
		if err != nil {
			t.Errorf("%s: %v", row[1], err)
			continue
		}
		var config struct{ Model model.Spec }
		for _, step := range w.Steps() {
			if step.GetName() == "train" {
				if err := json.Unmarshal([]byte(step.GetConfig()), &config); err != nil {
					t.Fatal(err)
				}
			}
		}
		if _, err := model.New(config.Model, schema); err != nil {
			t.Errorf("%s: %v", row[1], err)
		}
	}
}
