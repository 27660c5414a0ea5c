package operator_test

import (
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// readObject returns the content of a step's output file.
func readObject(t *testing.T, store blob.Store, file any) []byte {
	t.Helper()
	content, err := cas.New(store).Get(t.Context(), file.(cas.File).Digest, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// In every output format, the predictions have the accuracy that evaluate reports.
func TestPredictAgreesWithEvaluate(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	testSet, good, _ := comparedModels(t, store, "class")
	scores, err := operator.Evaluate(t.Context(), newStep(t, store, workflow.EvaluateConfig{Data: testSet, Model: good}))
	if err != nil {
		t.Fatal(err)
	}
	all := testSet
	all.Selection, all.Records = nil, 2000
	metrics, err := operator.Evaluate(t.Context(), newStep(t, store, workflow.EvaluateConfig{Data: all, Model: good}))
	if err != nil {
		t.Fatal(err)
	}
	if scores["accuracy"] == metrics["accuracy"] {
		t.Log("the test set and the whole table have the same accuracy")
	}
	data := testSet.Files[0].Path
	for _, name := range []string{"predictions.csv", "p.jsonl.gz", "p.parquet"} {
		outputs, err := operator.Predict(t.Context(), newStep(t, store, workflow.PredictConfig{Data: data, Model: good, To: name}))
		if err != nil {
			t.Fatal(err)
		}
		if outputs["records"] != 2000 || outputs["table"].(cas.File).Name != name {
			t.Errorf("%s: %v", name, outputs)
		}
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, readObject(t, store, outputs["table"]), 0o600); err != nil {
			t.Fatal(err)
		}
		correct, record := 0, 0
		source, err := dataloader.NewSource([]dataloader.File{{Path: path}}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		columns := []string{"a", "outcome", "prediction", "probability_0", "probability_1"}
		if err := source.Read(t.Context(), openFile, columns, func(fields []string, location *dataloader.Place) error {
			if fields[0] != strconv.Itoa(record*7%40) {
				return fmt.Errorf("record %d has a = %s", record, fields[0])
			}
			record++
			if fields[1] == fields[2] {
				correct++
			}
			p, _ := location.Number(4, fields[4])
			if (p > 0.5) != (fields[2] == "1") {
				return fmt.Errorf("probability %v of %v", p, fields)
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		if got := float64(correct) / float64(record); got != metrics["accuracy"] {
			t.Errorf("%s: got accuracy %v over %d predictions, but evaluate reports %v", name, got, record, metrics["accuracy"])
		}
	}
}

// failingStore fails the write of a resume state when its countdown reaches 0.
type failingStore struct {
	blob.Store
	countdown, created int
}

var errBroken = errors.New("injected node failure")

func (s *failingStore) PutUnsynced(ctx context.Context, key string, content []byte) error {
	s.countdown--
	if s.countdown == 0 {
		return errBroken
	}
	return s.Store.PutUnsynced(ctx, key, content)
}

func (s *failingStore) Create(ctx context.Context, key string, content []byte) (bool, error) {
	s.created++
	return s.Store.Create(ctx, key, content)
}

func TestPredictResumesAfterInterruption(t *testing.T) {
	budget.FullOnly(t)
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	_, good, _ := comparedModels(t, store, "class")
	path := filepath.Join(t.TempDir(), "long.csv")
	var text bytes.Buffer
	text.WriteString("id,a,b,note\n")
	note := make([]byte, 4000)
	for i := range 15_000 {
		for j := range note {
			note[j] = 'a' + byte((i*31+j*j*7)%26)
		}
		fmt.Fprintf(&text, "%05d,%d,%d,%s\n", i, i%40, i%23, note)
	}
	if err := os.WriteFile(path, text.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"p.csv", "p.parquet"} {
		predict := func(store blob.Store, run string) (map[string]any, error) {
			step := newStep(t, store, workflow.PredictConfig{Data: path, Model: good, To: name})
			step.Spec.TaskId = run + "/predict/1/worker/0/1"
			return operator.Predict(t.Context(), step)
		}
		whole, err := predict(store, "undisturbed")
		if err != nil {
			t.Fatal(err)
		}
		if err := store.Delete(t.Context(), cas.Prefix+whole["table"].(cas.File).Digest); err != nil {
			t.Fatal(err)
		}
		b := &failingStore{Store: store, countdown: 3}
		if _, err := predict(b, name); !errors.Is(err, errBroken) || operator.IsPermanent(err) {
			t.Fatalf("%s: %v", name, err)
		}
		resumed, err := predict(store, name)
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(resumed, whole) || resumed["records"] != 15_000 {
			t.Errorf("%s after an interruption: %v, without one: %v", name, resumed, whole)
		}
		notes, err := store.List(t.Context(), "checkpoints/"+name)
		if err != nil || len(notes) > 0 {
			t.Errorf("%s left %v, %v", name, notes, err)
		}
	}
}

func TestPredictReportsInvalidInput(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	_, good, _ := comparedModels(t, store, "class")
	for name, c := range map[string]struct{ text, want string }{
		"a missing column":              {"a,c\n1,2\n", `has no column "b"`},
		"not a number":                  {"a,b\n1,2\n3,x\n", `:3: column b: "x" is not a number`},
		"a missing value":               {"a,b\n1,2\n3,\n", "record 2: column b: the value is missing, and the model was trained without imputation"},
		"an existing prediction column": {"a,b,prediction\n1,2,3\n", "the data already has a column prediction; exclude it by listing only the columns to keep, as in 'columns: [a]'"},
		"no record":                     {"a,b\n", "no records in"},
	} {
		path := filepath.Join(t.TempDir(), "table.csv")
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := operator.Predict(t.Context(), newStep(t, store, workflow.PredictConfig{Data: path, Model: good, To: "p.csv"}))
		if err == nil || !operator.IsPermanent(err) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	path := filepath.Join(t.TempDir(), "table.csv")
	if err := os.WriteFile(path, []byte("id;b;a;note\n007;2;1;\"x;y\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	outputs, err := operator.Predict(t.Context(), newStep(t, store, workflow.PredictConfig{Data: path, Model: good, To: "p.csv", Columns: []string{"note", "id"}}))
	if err != nil {
		t.Fatal(err)
	}
	records, err := csv.NewReader(bytes.NewReader(readObject(t, store, outputs["table"]))).ReadAll()
	if err != nil || len(records) != 2 || !slices.Equal(records[0], []string{"note", "id", "prediction", "probability_0", "probability_1"}) || !slices.Equal(records[1][:2], []string{"x;y", "007"}) {
		t.Errorf("%q, %v", records, err)
	}
}

// BenchmarkPredict compares predict with only reading the same columns. Throughput refers to the input.
func BenchmarkPredict(b *testing.B) {
	var text strings.Builder
	text.WriteString("id,a,b,c,d,city\n")
	for i := range 200_000 {
		fmt.Fprintf(&text, "%07d,%d.%d,%d,%d,0.%d,town %d\n", i, i%40, i%10, i%23, i%1000, i%977, i%300)
	}
	path := filepath.Join(b.TempDir(), "table.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		b.Fatal(err)
	}
	store, err := blob.Open(b.Context(), "mem://")
	if err != nil {
		b.Fatal(err)
	}
	defer store.Close()
	schema := model.Schema{Features: []model.Feature{{Name: "a", Scale: 1}, {Name: "b", Scale: 1}, {Name: "c", Scale: 1}, {Name: "d", Scale: 1}}, Label: "y", Classes: []string{"no", "yes"}}
	m, err := model.New(model.Spec{}, schema)
	if err != nil {
		b.Fatal(err)
	}
	params := make([]float32, m.NumParameters())
	trained := model.Trained{Checkpoint: commitModel(b, store, m, params), Digest: m.Digest(params), Schema: schema}
	b.Run("predict", func(b *testing.B) {
		b.SetBytes(int64(text.Len()))
		for b.Loop() {
			if _, err := operator.Predict(b.Context(), newStep(b, store, workflow.PredictConfig{Data: path, Model: trained, To: "p.csv"})); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("read", func(b *testing.B) {
		b.SetBytes(int64(text.Len()))
		source, err := dataloader.NewSource([]dataloader.File{{Path: path}}, nil, nil)
		if err != nil {
			b.Fatal(err)
		}
		for b.Loop() {
			if err := source.Read(b.Context(), openFile, []string{"id", "a", "b", "c", "d", "city"}, func([]string, *dataloader.Place) error { return nil }); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkTables compares the table operators with only reading the columns, on one CPU.
func BenchmarkTables(b *testing.B) {
	var text strings.Builder
	text.WriteString("id,a,b,c,d,city\n")
	for i := range 200_000 {
		fmt.Fprintf(&text, "%07d,%d.%d,%d,%d,0.%d,town %d\n", i, i%40, i%10, i%23, i%1000, i%977, i%300)
	}
	path := filepath.Join(b.TempDir(), "table.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		b.Fatal(err)
	}
	store, err := blob.Open(b.Context(), "mem://")
	if err != nil {
		b.Fatal(err)
	}
	defer store.Close()
	for name, run := range map[string]func() error{
		"read": func() error {
			source, err := dataloader.NewSource([]dataloader.File{{Path: path}}, nil, nil)
			if err != nil {
				return err
			}
			return source.Read(b.Context(), openFile, []string{"id", "a", "b", "c", "d", "city"}, func([]string, *dataloader.Place) error { return nil })
		},
		"check": func() error {
			config := workflow.CheckConfig{Data: path, Expect: []string{"count() > 10", "unique(id)", "a in 0..100", "b <= c + 100", `city startsWith "town"`}}
			_, err := operator.Check(b.Context(), newStep(b, store, config))
			return err
		},
		"transform": func() error {
			config := workflow.TransformConfig{Data: path, New: map[string]string{"e": "a * b", "f": "upper(city)"}, Where: "c > 100", To: "t.csv"}
			_, err := operator.Transform(b.Context(), newStep(b, store, config))
			return err
		},
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(text.Len()))
			for b.Loop() {
				if err := run(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
