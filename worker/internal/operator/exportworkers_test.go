package operator_test

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"maps"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// storedModels returns the hashes of all exported files by key.
func storedModels(t *testing.T, store blob.Store) map[string][sha256.Size]byte {
	t.Helper()
	objects, err := store.List(t.Context(), "models/")
	if err != nil {
		t.Fatal(err)
	}
	hashes := make(map[string][sha256.Size]byte)
	for _, o := range objects {
		content, err := store.Get(t.Context(), o.Key, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		hashes[o.Key] = sha256.Sum256(content)
	}
	return hashes
}

// mortalStore is the store of a process that is killed after it has written a key. It can then write nothing.
type mortalStore struct {
	blob.Store
	isFatal func(key string) bool
	isDead  atomic.Bool
}

func (s *mortalStore) write(key string, write func() error) error {
	if s.isDead.Load() {
		return errKilled
	}
	if err := write(); err != nil || !s.isFatal(key) {
		return err
	}
	s.isDead.Store(true)
	return errKilled
}

func (s *mortalStore) Put(ctx context.Context, key string, content []byte) error {
	return s.write(key, func() error { return s.Store.Put(ctx, key, content) })
}

func (s *mortalStore) Create(ctx context.Context, key string, content []byte) (created bool, err error) {
	err = s.write(key, func() (err error) {
		created, err = s.Store.Create(ctx, key, content)
		return err
	})
	return created, err
}

// requireSameExport exports with one worker, deletes that version, and exports with several through store.
func requireSameExport(t *testing.T, stored blob.Store, workers int, newStep func(blob.Store) operator.Step, store func() blob.Store) object {
	t.Helper()
	want, err := runOnWorkers(t, "export", func() operator.Step { return newStep(stored) }, 1)
	if err != nil {
		t.Fatal(err)
	}
	wantFiles := storedModels(t, stored)
	if err := blob.DeleteAll(t.Context(), stored, want["model"].(model.Exported).Prefix); err != nil {
		t.Fatal(err)
	}
	got, err := runOnWorkers(t, "export", func() operator.Step { return newStep(store()) }, workers)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v (%v), want %v", got, err, want)
	}
	if files := storedModels(t, stored); !maps.Equal(files, wantFiles) {
		t.Fatalf("got the files %x, want %x", files, wantFiles)
	}
	return got
}

// RW1 to RW3: three workers write the files of one. Killed after each part, they still read only their partitions, and only once.
func TestExportsDoNotDependOnWorkers(t *testing.T) {
	budget.FullOnly(t)
	d := newDailyJobs(t, 255)
	d.partitions = 12
	afterParts := func(key string) bool { return strings.HasSuffix(key, ".last") }
	var files atomic.Int64
	afterTwoFiles := func(key string) bool { return strings.Contains(key, "/rows-") && files.Add(1) <= 2 }
	var parent string
	for _, day := range []struct {
		name       string
		added      int
		removed    float64
		losesFile  string
		isFatal    func(key string) bool
		readsShare bool
	}{
		{name: "a whole table", added: 66_000, isFatal: afterParts, readsShare: true},
		{name: "a layer", added: 4000, isFatal: afterParts, readsShare: true},
		{name: "a few rows expire", added: 4000, removed: 0.0001, isFatal: afterParts},
		{name: "many rows expire", added: 12_000, removed: 0.15, isFatal: afterParts},
		{name: "a layer is lost", added: 1000, losesFile: "/changes-", isFatal: afterTwoFiles},
		{name: "the deciding file is lost", added: 1000, losesFile: "/rows-00000", isFatal: afterParts},
	} {
		d.train(day.added, 0.01, day.removed)
		if parent != "" {
			d.trained.Base = &model.Trained{Prefix: parent}
		}
		if day.losesFile != "" {
			lost, err := d.store.List(t.Context(), parent+day.losesFile)
			if err != nil || len(lost) == 0 || blob.DeleteAll(t.Context(), d.store, parent+day.losesFile) != nil {
				t.Fatalf("%s: cannot delete a file: %v", day.name, err)
			}
		}
		t.Log(day.name)
		traffic := &rowTraffic{Store: d.store, reads: make(map[string]int)}
		outputs := requireSameExport(t, d.store, 3, d.exportStep, func() blob.Store { return &mortalStore{Store: traffic, isFatal: day.isFatal} })
		parent = outputs["model"].(model.Exported).Prefix
		if hasNote := outputs["notes"] != nil; hasNote != (day.losesFile != "") {
			t.Errorf("%s: got the notes %v", day.name, outputs["notes"])
		}
		reads, written := 0, 0
		for _, chunk := range d.chunks {
			reads += traffic.reads[chunk.Key("")]
			if chunk.Born == d.trained.Version {
				written++
			}
		}
		t.Logf("%d reads of chunks, of which the job has written %d", reads, written)
		if day.readsShare && reads > written*5/4 { // Two partitions have keys of two workers.
			t.Errorf("%s: %d reads of %d chunks", day.name, reads, written)
		}
	}
}

// The first worker scores its sample with the rows that the others have sorted. It exports a small model alone.
func TestWorkersExportTheBaselineOfOne(t *testing.T) {
	budget.FullOnly(t)
	store := newDailyJobs(t, 1).store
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
	export := func(name string) func(blob.Store) operator.Step {
		return func(store blob.Store) operator.Step {
			step := newStep(t, store, workflow.ExportConfig{Model: trained, Name: name})
			step.Blocks = blocks
			return step
		}
	}
	const files = 5
	traffic := &rowTraffic{Store: store, reads: make(map[string]int)}
	outputs := requireSameExport(t, store, files+2, export("large"), func() blob.Store { return traffic })
	prefix := outputs["model"].(model.Exported).Prefix
	description, err := store.Get(t.Context(), path.Join(prefix, model.DescriptionFile), 1<<20)
	if b, _, _ := model.UnmarshalDescription(description); err != nil || b.OutputBaseline == nil {
		t.Fatalf("there is no baseline (%v)", err)
	}
	for key, n := range traffic.reads {
		if strings.Contains(key, "/chunks/") && n != files && n != files+2 { // All workers read the dense parameters.
			t.Fatalf("%s was read %d times", key, n)
		}
	}

	trained.Prefix = prefix
	requireSameExport(t, store, 2, export("copy"), func() blob.Store { return store })

	small := newDailyJobs(t, 1)
	small.train(100, 0, 0)
	traffic = &rowTraffic{Store: small.store, reads: make(map[string]int)}
	requireSameExport(t, small.store, 3, small.exportStep, func() blob.Store { return traffic })
	if n := traffic.reads[small.trained.Checkpoint]; n != 1 {
		t.Errorf("%d workers read a small model", n)
	}
}

func TestALargeExportAsksForTheMemoryOfItsThreads(t *testing.T) {
	budget.FullOnly(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	d := newDailyJobs(t, 255)
	export := func(memory uint64, grows bool) error {
		step := d.exportStep(d.store)
		step.Spec.Operator, step.Spec.MemoryGrows, step.Spec.Resources = "export", grows, &weirv1.Resources{MemoryBytes: memory}
		_, err := operator.Export(t.Context(), step)
		return err
	}
	d.train(100, 0, 0)
	if err := export(256<<20, true); err != nil {
		t.Errorf("a small model: %v", err)
	}
	d.train(66_000, 0, 0)
	needed := operator.NeededMemory(export(256<<20, true))
	if needed>>20 != 426 {
		t.Errorf("asked for %d MiB, want that of four files", needed>>20)
	}
	if grown, fixed := export(needed, true), export(256<<20, false); grown != nil || fixed != nil {
		t.Errorf("with that memory: %v; with the user's: %v", grown, fixed)
	}
}
