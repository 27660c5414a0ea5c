package operator_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/worker/internal/operator"
)

func TestSplitNamesOutliersAndItsAdviceWorks(t *testing.T) {
	tables := newTables(t)
	text := "weight,y\n-4000000,0\n"
	for i := range 200 {
		text += fmt.Sprintf("%d,%d\n", 50+i%40, i%2)
	}
	data := tables.write("a.csv", text)
	split := func(e edition.Edition, normalize string) (outputs map[string]any, notes string, err error) {
		outputs, err = tables.run(e, operator.Split, data, `{"label": "y", "holdout": 0.2, "hold_out": "last", "normalize": "`+normalize+`"}`)
		return outputs, fmt.Sprint(outputs["notes"]), err
	}
	_, notes, err := split(edition.Newest, "standard")
	advice := regexp.MustCompile(`column weight: -4000000 is far outside .* set 'normalize: (\w+)`).FindStringSubmatch(notes)
	if err != nil || advice == nil {
		t.Fatalf("got %s, %v", notes, err)
	}
	outputs, notes, err := split(edition.Newest, advice[1])
	if err != nil || !strings.Contains(notes, "clips") {
		t.Fatalf("got %s, %v", notes, err)
	}
	like, _ := json.Marshal(outputs["train"])
	if _, err := tables.run(edition.Newest, operator.Check, data, `{"drift": 0.5, "like": `+string(like)+`}`); err != nil {
		t.Errorf("a table drifts from itself: %v", err)
	}
}

// The second pass of normalize: robust must omit the same columns as the first.
func TestRobustScalingWithAnUnusedPartitionColumn(t *testing.T) {
	directory := t.TempDir()
	for _, site := range []string{"east", "west"} {
		text := "weight,y\n4000000,0\n"
		for i := range 100 {
			text += fmt.Sprintf("%d,%d\n", 50+i%40, i%2)
		}
		partition := filepath.Join(directory, "site="+site)
		if err := errors.Join(os.Mkdir(partition, 0o700), os.WriteFile(filepath.Join(partition, "a.csv"), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	outputs, err := newTables(t).run(edition.CompleteTables-1, operator.Split, directory, `{"label": "y", "holdout": 0.2, "hold_out": "last", "robust": true}`)
	if err != nil {
		t.Fatal(err)
	}
	if features := outputs["train"].(dataloader.Dataset).Schema.Features; len(features) != 1 || features[0].Clip[1] != 89 {
		t.Errorf("got %+v, want weight alone, clipped at 89", features)
	}
}
