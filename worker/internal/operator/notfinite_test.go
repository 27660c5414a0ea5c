package operator

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

func TestPredictionThatIsNotFiniteNamesItsRecord(t *testing.T) {
	const records, extreme = 1500, 1400 // in the second block of the test set
	text := "x,y\n"
	for i := 1; i <= records; i++ {
		x := "1"
		if i == extreme {
			x = "3e38"
		}
		text += fmt.Sprintf("%s,%d\n", x, i%3)
	}
	path := filepath.Join(t.TempDir(), "data.csv")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	_, test, err := dataloader.Describe(t.Context(), source.Open, dataloader.Description{
		Edition: edition.Newest, Files: []dataloader.File{{Path: path}}, Label: "y", Normalize: "none", Holdout: 0.8, HoldOut: "last",
	})
	if err != nil {
		t.Fatal(err)
	}
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	m, err := model.New(model.Spec{}, test.Schema)
	if err != nil {
		t.Fatal(err)
	}
	parameters := []float32{9, 9, 9, 9, 9, 9} // The extreme value overflows.
	trained := model.Trained{Digest: m.Digest(parameters), Schema: test.Schema}
	bundle := model.Bundle{Name: "m", Digest: trained.Digest, Schema: test.Schema, Parameters: parameters}
	if trained.Prefix, err = writeBundle(t.Context(), store, "models/m/1", bundle); err != nil {
		t.Fatal(err)
	}
	logger := slog.New(slog.DiscardHandler)
	notes := &Notes{logger: logger}
	run := func(operator Operator, config any) (map[string]any, error) {
		settings, err := json.Marshal(config)
		if err != nil {
			t.Fatal(err)
		}
		spec := &weirv1.TaskSpec{TaskId: "RUN/step/1/worker/0/1", Config: string(settings), Edition: uint32(edition.Newest)}
		return operator(t.Context(), Step{Spec: spec, Store: store, Logger: logger, Notes: notes})
	}

	_, evaluateErr := run(Evaluate, workflow.EvaluateConfig{Data: test, Model: trained})
	_, compareErr := run(Compare, workflow.CompareConfig{Data: test, Model: trained})
	for _, err := range []error{evaluateErr, compareErr} {
		if !IsPermanent(err) || !strings.Contains(err.Error(), "data.csv, record 1400: the prediction is NaN") {
			t.Errorf("got %v", err)
		}
	}

	notes.messages = nil
	for _, to := range []string{"out.parquet", "out.csv"} {
		outputs, err := run(Predict, workflow.PredictConfig{Data: path, Model: trained, To: to})
		if err != nil {
			t.Fatal(err)
		}
		content, err := cas.New(store).Get(t.Context(), outputs["table"].(cas.File).Digest, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		if to == "out.csv" && !strings.Contains(string(content), "\n3e38,2,,,,\n") {
			t.Errorf("the record is written as %q", strings.Split(string(content), "\n")[extreme])
		}
	}
	if len(notes.messages) != 1 || !strings.Contains(notes.messages[0], "the first is data.csv, record 1400") {
		t.Errorf("notes: %q", notes.messages)
	}
}
