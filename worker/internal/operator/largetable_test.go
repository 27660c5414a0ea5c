package operator_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/private"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// largeModel writes the checkpoint of a model whose table is just large enough for row files. It has a row for all but
// one key of data.
func largeModel(t *testing.T, store blob.Store, data dataloader.Dataset) model.Trained {
	t.Helper()
	return largeModelAt(t, store, data, 1)
}

// largeModelAt is largeModel at a version. Versions differ in one row.
func largeModelAt(t *testing.T, store blob.Store, data dataloader.Dataset, version uint64) model.Trained {
	t.Helper()
	trained := model.Trained{Version: version, Spec: model.Spec{Factors: 255}, Schema: data.Schema}
	m, err := model.New(trained.Spec, trained.Schema)
	if err != nil {
		t.Fatal(err)
	}
	table, err := dataloader.Open(t.Context(), openFile, data)
	if err != nil {
		t.Fatal(err)
	}
	r, rows := rand.New(rand.NewPCG(1, 2)), sparse.Rows{Keys: slices.Clone(table.Keys()[1:]), Width: m.Tables()[0].Dimension}
	used := len(rows.Keys)
	for !rowfile.IsLarge(rowfile.TableBytes(int64(len(rows.Keys)), rows.Width)) {
		rows.Keys = append(rows.Keys, r.Uint64())
	}
	n := len(rows.Keys)
	rows.Counts, rows.Used, rows.Values = make([]uint64, n), make([]uint64, n), make([]float32, n*rows.Width)
	for i := range used * rows.Width {
		rows.Values[i] = float32(r.IntN(128)-64) / 256
	}
	rows.Values[len(rows.Values)-1] = float32(version)
	return commitRows(t, store, m, trained, rows)
}

// commitRows writes the checkpoint of a model with the given embedding rows, and parameters of 0.
func commitRows(t *testing.T, store blob.Store, m *model.Model, trained model.Trained, rows sparse.Rows) model.Trained {
	t.Helper()
	return commitWeights(t, store, m, trained, make([]float32, m.NumParameters()), rows)
}

// commitWeights writes the checkpoint of a model with the given parameters and embedding rows.
func commitWeights(t testing.TB, store blob.Store, m *model.Model, trained model.Trained, parameters []float32, rows sparse.Rows) model.Trained {
	t.Helper()
	version := trained.Version
	var digest sparse.Digest
	var h sparse.Hasher
	for i, key := range rows.Keys {
		h.Add(&digest, key, rows.Row(i))
	}
	trained.Digest = m.Digest(parameters, digest)
	state := checkpoint.State{Training: "r/train", Version: version, Slots: [][]float32{parameters}, Tables: []sparse.Rows{rows}}
	part, err := checkpoint.WritePart(t.Context(), store, state, "")
	if err != nil {
		t.Fatal(err)
	}
	trained.Checkpoint, err = checkpoint.Commit(t.Context(), store, checkpoint.Manifest{
		Training: state.Training, Version: version, ModelDigest: trained.Digest, Created: time.Unix(0, 0), Parts: []checkpoint.Part{part},
	})
	if err != nil {
		t.Fatal(err)
	}
	return trained
}

func TestLargeTableScoresLikeOneInMemory(t *testing.T) {
	budget.FullOnly(t)
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	file := filepath.Join(t.TempDir(), "clicks.csv")
	if err := os.WriteFile(file, []byte("user,item,click\n"+strings.Repeat("a,x,1\nb,x,0\nb,y,1\nc,z,0\n", 10)), 0o600); err != nil {
		t.Fatal(err)
	}
	split, err := operator.Split(t.Context(), newStep(t, store, workflow.SplitConfig{Data: file, Label: "click", Categories: []string{"user", "item"}, Holdout: 0.5}))
	if err != nil {
		t.Fatal(err)
	}
	data := split["test"].(dataloader.Dataset)
	trained := largeModel(t, store, data)
	export := func(m model.Trained) (model.Trained, error) {
		step := newStep(t, store, workflow.ExportConfig{Model: m, Name: "large"})
		step.Spec.Operator = "export"
		outputs, err := operator.Export(t.Context(), step)
		exported, _ := outputs["model"].(model.Exported)
		m.Prefix = exported.Prefix
		return m, err
	}
	evaluate := func(m model.Trained) (map[string]any, error) {
		return operator.Evaluate(t.Context(), newStep(t, store, workflow.EvaluateConfig{Model: m, Data: data}))
	}

	oneFile := trained
	oneFile.Prefix, _, err = operator.ExportInOneFile(t.Context(), newStep(t, store, nil), trained)
	if err != nil {
		t.Fatal(err)
	}
	inFiles, err := export(trained)
	if err != nil {
		t.Fatal(err)
	}
	for prefix, wantsFiles := range map[string]bool{oneFile.Prefix: false, inFiles.Prefix: true} {
		if files, err := store.List(t.Context(), prefix+"/rows-"); err != nil || len(files) > 0 != wantsFiles {
			t.Fatalf("%s has %d row files (%v)", prefix, len(files), err)
		}
	}
	want, err := evaluate(oneFile)
	if share, _ := want["unknown_share"].(float64); err != nil || share == 0 || want["log_loss"] == math.Ln2 {
		t.Fatalf("the reference must use known and unknown keys: %v, %v", want, err)
	}
	for name, m := range map[string]model.Trained{"checkpoint": trained, "row files": inFiles} {
		if got, err := evaluate(m); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v (%v), want %v", name, got, err, want)
		}
	}

	if err := store.Delete(t.Context(), path.Join(inFiles.Prefix, new(rowfile.Table).Name(0))); err != nil {
		t.Fatal(err)
	}
	if _, err := evaluate(inFiles); !operator.IsPermanent(err) {
		t.Errorf("evaluating without a row file: got %v, want a permanent error", err)
	}
	trained.Digest = strings.Repeat("0", len(trained.Digest))
	if _, err := export(trained); !operator.IsPermanent(err) || !strings.Contains(err.Error(), "digest mismatch") {
		t.Errorf("exporting rows of another digest: got %v", err)
	}
}

// exportRecorder records the objects that an export reads and writes.
type exportRecorder struct {
	blob.Store
	mu      sync.Mutex // guards reads and written
	reads   map[string]int
	written map[string]string
}

func (r *exportRecorder) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	r.mu.Lock()
	r.reads[key]++
	r.mu.Unlock()
	return r.Store.Get(ctx, key, limit)
}

func (r *exportRecorder) Put(_ context.Context, key string, content []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.written[key] = string(content)
	return nil
}

func (r *exportRecorder) Create(ctx context.Context, key string, content []byte) (bool, error) {
	return true, r.Put(ctx, key, content)
}

func TestLargeExportReadsItsCheckpointOnceOnAnyThreads(t *testing.T) {
	budget.FullOnly(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	file := filepath.Join(t.TempDir(), "clicks.csv")
	if err := os.WriteFile(file, []byte("user,item,click\n"+strings.Repeat("a,x,1\nb,x,0\nb,y,1\nc,z,0\n", 100)), 0o600); err != nil {
		t.Fatal(err)
	}
	blocks := &dataloader.BlockCache{Store: cache.BlocksIn(store, "decoded/", slog.Default()), Threads: 2}
	step := newStep(t, store, workflow.SplitConfig{Data: file, Label: "click", Categories: []string{"user", "item"}, Holdout: 0.5})
	step.Spec.Edition, step.Blocks = uint32(edition.Newest), blocks
	split, err := operator.Split(t.Context(), step)
	if err != nil {
		t.Fatal(err)
	}
	data := split["train"].(dataloader.Dataset)
	trained := largeModel(t, store, data)
	trained.TrainingData = operator.TrainingData(data)
	export := func(threads int, blocks *dataloader.BlockCache) (prefix string, written map[string]string) {
		runtime.GOMAXPROCS(threads)
		r := &exportRecorder{Store: store, reads: map[string]int{}, written: map[string]string{}}
		step := newStep(t, r, workflow.ExportConfig{Model: trained, Name: "large"})
		step.Spec.Operator, step.Spec.Edition, step.Blocks = "export", uint32(edition.Newest), blocks
		outputs, err := operator.Export(t.Context(), step)
		if err != nil {
			t.Fatal(err)
		}
		for key, n := range r.reads {
			if n > 1 {
				t.Fatalf("%d threads: %s was read %d times", threads, key, n)
			}
		}
		return outputs["model"].(model.Exported).Prefix, r.written
	}
	baseline := func(prefix string, written map[string]string) any {
		var b model.Bundle
		if err := json.Unmarshal([]byte(written[path.Join(prefix, model.DescriptionFile)]), &b); err != nil || b.OutputBaseline == nil {
			t.Fatalf("%s has no output baseline (%v)", prefix, err)
		}
		return b.OutputBaseline
	}

	prefix, want := export(1, nil)
	if want[prefix+private.Fingerprints] == "" || data.Decoding == nil {
		t.Fatal("the reference must have fingerprints, and the data must have blocks")
	}
	_, inMemory, err := operator.ExportInOneFile(t.Context(), step, trained)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(baseline(prefix, want), inMemory) {
		t.Error("the output baseline differs from that of a table in memory")
	}
	for _, threads := range []int{1, 2, 5} {
		if _, got := export(threads, blocks); !reflect.DeepEqual(got, want) {
			t.Errorf("%d threads wrote other files", threads)
		}
	}
}

// An export repairs its own files, also if they are a difference from a base that is lost.
func TestExportingAgainRepairsADifference(t *testing.T) {
	budget.FullOnly(t)
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	file := filepath.Join(t.TempDir(), "clicks.csv")
	if err := os.WriteFile(file, []byte("user,item,click\n"+strings.Repeat("a,x,1\nb,x,0\nb,y,1\nc,z,0\n", 10)), 0o600); err != nil {
		t.Fatal(err)
	}
	split, err := operator.Split(t.Context(), newStep(t, store, workflow.SplitConfig{Data: file, Label: "click", Categories: []string{"user", "item"}, Holdout: 0.5}))
	if err != nil {
		t.Fatal(err)
	}
	data := split["test"].(dataloader.Dataset)
	data.Schema.Edition = edition.Newest
	export := func(m model.Trained) (prefix string, files *rowfile.Table) {
		step := newStep(t, store, workflow.ExportConfig{Model: m, Name: "large"})
		step.Spec.Operator, step.Spec.Edition = "export", uint32(edition.Newest)
		outputs, err := operator.Export(t.Context(), step)
		if err != nil {
			t.Fatal(err)
		}
		m.Prefix = outputs["model"].(model.Exported).Prefix
		if _, err := operator.Evaluate(t.Context(), newStep(t, store, workflow.EvaluateConfig{Model: m, Data: data})); err != nil {
			t.Fatal(err)
		}
		var b model.Bundle
		if content, err := store.Get(t.Context(), path.Join(m.Prefix, model.DescriptionFile), 1<<20); err != nil || json.Unmarshal(content, &b) != nil {
			t.Fatalf("cannot read the description: %v", err)
		}
		return m.Prefix, b.RowFiles
	}
	base, _ := export(largeModelAt(t, store, data, 1))
	next := largeModelAt(t, store, data, 2)
	next.Base = &model.Trained{Prefix: base}
	prefix, files := export(next)
	if files.Difference == nil {
		t.Fatal("the warm start is stored whole")
	}
	keys := files.Keys(prefix)
	for _, lost := range []string{keys[len(keys)-1], keys[3]} {
		if err := store.Delete(t.Context(), lost); err != nil {
			t.Fatal(err)
		}
		if again, files := export(next); again != prefix || (files.Difference == nil) != strings.HasPrefix(lost, base) {
			t.Errorf("without %s: exported to %s, with the difference %v", lost, again, files.Difference)
		}
	}
}
