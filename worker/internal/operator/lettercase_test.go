package operator_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

func TestValuesInAnotherCaseAreRefused(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	dataset := func(records string) dataloader.Dataset {
		file := filepath.Join(t.TempDir(), "plans.csv")
		if err := os.WriteFile(file, []byte("age,plan,y\n"+strings.Repeat(records, 20)), 0o600); err != nil {
			t.Fatal(err)
		}
		split, err := operator.Split(t.Context(), newStep(t, store, workflow.SplitConfig{Data: file, Label: "y", Categories: []string{"plan"}, Holdout: 0.1}))
		if err != nil {
			t.Fatal(err)
		}
		return split["train"].(dataloader.Dataset)
	}
	const known = "1,pro,0\n2,New York,1\n3,02134,1\n"
	train := dataset(known)
	trained := model.Trained{Version: 1, Spec: model.Spec{Factors: 2}, Schema: train.Schema}
	m, err := model.New(trained.Spec, trained.Schema)
	if err != nil {
		t.Fatal(err)
	}
	table, err := dataloader.Open(t.Context(), openFile, train)
	if err != nil {
		t.Fatal(err)
	}
	n, width := len(table.Keys()), m.Tables()[0].Dimension
	rows := sparse.Rows{Keys: slices.Clone(table.Keys()), Width: width, Counts: make([]uint64, n), Used: make([]uint64, n), Values: make([]float32, n*width)}
	trained = commitRows(t, store, m, trained, rows)

	for name, c := range map[string]struct {
		records string
		edition edition.Edition
		want    string
	}{
		"capitalized":       {"1,Pro,0\n2,New York,1\n", edition.Newest, `such as "Pro" where it was trained on "pro"`},
		"lower case":        {"1,pro,0\n2,new york,1\n", edition.Newest, `such as "new york" where it was trained on "New York"`},
		"leading zeros":     {"1,pro,0\n2,2134,1\n", edition.Newest, `such as "2134" where it was trained on "02134"`},
		"new values":        {"1,team,0\n2,Rome,1\n", edition.Newest, ""},
		"a rare typo":       {strings.Repeat(known, 20) + "1,Pro,0\n", edition.Newest, ""},
		"a match by chance": {"1,Pro,0\n2,aB,1\n3,Cd,1\n", edition.Newest, ""},
		"earlier edition":   {"1,Pro,0\n2,New York,1\n", edition.CompleteTables - 1, ""},
	} {
		data := dataset(c.records)
		predict := newStep(t, store, workflow.PredictConfig{Data: data.Files[0].Path, Model: trained, To: "p.csv"})
		evaluate := newStep(t, store, workflow.EvaluateConfig{Data: data, Model: trained})
		predict.Spec.Edition, evaluate.Spec.Edition = uint32(c.edition), uint32(c.edition)
		_, predictErr := operator.Predict(t.Context(), predict)
		_, evaluateErr := operator.Evaluate(t.Context(), evaluate)
		for step, err := range map[string]error{"predict": predictErr, "evaluate": evaluateErr} {
			if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%s, %s: got %v, want %q", name, step, err, c.want)
			}
		}
	}
}
