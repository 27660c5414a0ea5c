package operator_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// dailyJobs writes the checkpoints of a chain of warm starts, each of which inherits the chunks of the one before (H9).
type dailyJobs struct {
	t       testing.TB
	store   blob.Store
	r       *rand.Rand
	model   *model.Model
	trained model.Trained
	digest  sparse.Digest
	chunks  []checkpoint.Chunk
	rows    []*sparse.Rows // by chunk
	// partitions may be set before the first job.
	partitions int
}

func newDailyJobs(t testing.TB, factors int) *dailyJobs {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	d := &dailyJobs{t: t, store: store, partitions: 1, r: rand.New(rand.NewPCG(1, 2)), trained: model.Trained{
		Spec: model.Spec{Factors: factors}, Schema: model.Schema{Categories: []string{"user"}, Label: "click", Classes: []string{"0", "1"}},
	}}
	if d.model, err = model.New(d.trained.Spec, d.trained.Schema); err != nil {
		t.Fatal(err)
	}
	return d
}

// train commits the next job, which adds rows, and updates and removes the given shares of the old ones. It returns the size of
// the rows that it has written and of the removed keys.
func (d *dailyJobs) train(added int, updated, removed float64) (changedBytes int64) {
	var h sparse.Hasher
	var keys []uint64
	dimension := d.model.Tables()[0].Dimension
	for i, rows := range d.rows {
		omitted := d.chunks[i].Omitted()
		for row, key := range rows.Keys {
			if draw := d.r.Float64(); draw < updated+removed && !omitted.Has(uint32(row)) {
				omitted.Add(uint32(row))
				h.Remove(&d.digest, key, rows.Row(row)[:dimension])
				if draw < updated {
					keys = append(keys, key)
				} else {
					changedBytes += 8
				}
			}
		}
		d.chunks[i].Omit = omitted.String()
	}
	for range added {
		keys = append(keys, d.r.Uint64())
	}
	width := 2 * dimension // with the optimizer's state
	var pieces [][]uint64
	for p := range d.partitions {
		own := slices.DeleteFunc(slices.Clone(keys), func(key uint64) bool { return sparse.Partition(key, d.partitions) != p })
		pieces = slices.AppendSeq(pieces, slices.Chunk(own, checkpoint.ChunkRows(width)))
	}
	for _, keys := range pieces {
		n := len(keys)
		rows := &sparse.Rows{Keys: keys, Counts: make([]uint64, n), Used: make([]uint64, n), Width: width, Values: make([]float32, n*width)}
		for i := range rows.Values {
			rows.Values[i] = d.r.Float32()
		}
		for i, key := range keys {
			h.Add(&d.digest, key, rows.Row(i)[:dimension])
		}
		d.rows = append(d.rows, rows)
	}
	d.commit(width)
	return changedBytes + rowfile.TableBytes(int64(len(keys)), dimension)
}

func (d *dailyJobs) commit(width int) {
	d.trained.Version++
	d.trained.Digest = d.model.Digest(make([]float32, d.model.NumParameters()), d.digest)
	training := fmt.Sprintf("%d/train", d.trained.Version)
	manifest := checkpoint.Manifest{Training: training, Version: d.trained.Version, ModelDigest: d.trained.Digest, Created: time.Unix(0, 0)}
	var chunks []checkpoint.Chunk
	var rows []*sparse.Rows
	for p := range d.partitions {
		table := checkpoint.LiveTable{Width: width, Dir: "tables/team/" + training}
		for i, piece := range d.rows {
			if sparse.Partition(piece.Keys[0], d.partitions) != p {
				continue
			}
			rows = append(rows, piece)
			if i < len(d.chunks) {
				table.Kept = append(table.Kept, d.chunks[i])
			} else {
				table.Pieces++
			}
		}
		table.Read = func(piece int) (*sparse.Rows, error) { return rows[len(rows)-table.Pieces+piece], nil }
		first, end := p*d.model.NumParameters()/d.partitions, (p+1)*d.model.NumParameters()/d.partitions
		state := checkpoint.State{Training: training, Version: d.trained.Version, Partition: uint32(p), First: first, Live: &checkpoint.Live{
			Slots: 1, Values: end - first, Tables: []checkpoint.LiveTable{table},
			Read: func(dst []float32, _, _ int) error {
				clear(dst)
				return nil
			},
		}}
		part, err := checkpoint.WritePart(d.t.Context(), d.store, state, "")
		if err != nil {
			d.t.Fatal(err)
		}
		manifest.Parts, chunks = append(manifest.Parts, part), append(chunks, part.Tables[0].Chunks...)
	}
	var err error
	if d.trained.Checkpoint, err = checkpoint.Commit(d.t.Context(), d.store, manifest); err != nil {
		d.t.Fatal(err)
	}
	d.chunks, d.rows = chunks, rows
}

func (d *dailyJobs) exportStep(store blob.Store) operator.Step {
	return newStep(d.t, store, workflow.ExportConfig{Model: d.trained, Name: "daily"})
}

// export exports the latest job through store, and returns the directory and the description.
func (d *dailyJobs) export(store blob.Store, rules edition.Edition) (string, *model.Bundle) {
	step := d.exportStep(store)
	step.Spec.Operator, step.Spec.Edition = "export", uint32(rules)
	outputs, err := operator.Export(d.t.Context(), step)
	if err != nil {
		d.t.Fatal(err)
	}
	prefix, b := outputs["model"].(model.Exported).Prefix, new(model.Bundle)
	if content, err := d.store.Get(d.t.Context(), path.Join(prefix, model.DescriptionFile), 1<<20); err != nil || json.Unmarshal(content, b) != nil {
		d.t.Fatalf("cannot read the description: %v", err)
	}
	return prefix, b
}

// rowTraffic counts the requests for chunks and row files.
type rowTraffic struct {
	blob.Store
	mu          sync.Mutex // guards the following fields
	reads       map[string]int
	storedBytes int64
}

func (s *rowTraffic) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	s.mu.Lock()
	s.reads[key]++
	s.mu.Unlock()
	return s.Store.Get(ctx, key, limit)
}

func (s *rowTraffic) Put(ctx context.Context, key string, content []byte) error {
	s.mu.Lock()
	s.storedBytes += int64(len(content))
	s.mu.Unlock()
	return s.Store.Put(ctx, key, content)
}

func (s *rowTraffic) Create(ctx context.Context, key string, content []byte) (bool, error) {
	created, err := s.Store.Create(ctx, key, content)
	if created {
		s.mu.Lock()
		s.storedBytes += int64(len(content))
		s.mu.Unlock()
	}
	return created, err
}

// The rows are verified only after they are sorted, so a wrong checkpoint must not have replaced a file by then.
func TestAWrongCheckpointReplacesNoRowFile(t *testing.T) {
	budget.FullOnly(t)
	d := newDailyJobs(t, 255)
	d.train(66_000, 0, 0)
	prefix, b := d.export(d.store, edition.Newest)
	d.train(10, 0, 0)
	d.trained.Digest = b.Digest
	if err := d.store.Delete(t.Context(), path.Join(prefix, model.DescriptionFile)); err != nil {
		t.Fatal(err)
	}
	before := storedModels(t, d.store)
	_, err := requireSameOnWorkers(t, "export", func() operator.Step { return d.exportStep(d.store) })
	if !operator.IsPermanent(err) || !strings.Contains(err.Error(), "digest mismatch") || !maps.Equal(storedModels(t, d.store), before) {
		t.Errorf("files have changed, or the error is wrong: %v", err)
	}
}

func TestADayStoresAndReadsItsChangedRows(t *testing.T) {
	budget.FullOnly(t)
	d := newDailyJobs(t, 63)
	d.train(260_000, 0, 0)
	parent, _ := d.export(d.store, edition.Newest)
	for _, day := range []struct {
		name                string
		rules               edition.Edition
		removed             float64
		losesLayer          bool
		format, levels      int
		readsInheritedChunk bool
	}{
		{name: "the first layer", rules: edition.Newest, format: 16, levels: 2},
		{name: "the last release reads one layer", rules: edition.Released, format: 16, levels: 2},
		{name: "a further layer", rules: edition.Newest, format: 17, levels: 3},
		{name: "a few rows expire", rules: edition.Newest, removed: 0.0001, format: 17, levels: 4, readsInheritedChunk: true},
		{name: "many rows expire", rules: edition.Newest, removed: 0.05, format: 17, levels: 5, readsInheritedChunk: true},
		{name: "a layer is lost", rules: edition.Newest, losesLayer: true, format: 8, levels: 1, readsInheritedChunk: true},
	} {
		changedBytes := d.train(int(d.digest.Rows)*6/100, 0.02, day.removed)
		d.trained.Base = &model.Trained{Prefix: parent}
		if day.losesLayer {
			files, err := d.store.List(t.Context(), parent+"/changes-")
			if err != nil || d.store.Delete(t.Context(), files[0].Key) != nil {
				t.Fatalf("cannot delete a layer: %v", err)
			}
		}
		traffic := &rowTraffic{Store: d.store, reads: make(map[string]int)}
		prefix, b := d.export(traffic, day.rules)
		if levels := len(b.RowFiles.Stack(prefix)); b.Format != day.format || levels != day.levels {
			t.Fatalf("%s: got format %d with %d levels, want %d with %d", day.name, b.Format, levels, day.format, day.levels)
		}
		if day.rules == edition.Newest && !day.losesLayer && traffic.storedBytes > changedBytes*102/100 {
			t.Errorf("%s: stored %d bytes for changes of %d", day.name, traffic.storedBytes, changedBytes)
		}
		if reads := traffic.reads[d.chunks[0].Key("")]; reads > 0 != day.readsInheritedChunk {
			t.Errorf("%s: an inherited chunk was read %d times", day.name, reads)
		}
		for key, n := range traffic.reads {
			if n > 1 && strings.HasPrefix(key, "models/") && !day.readsInheritedChunk {
				t.Errorf("%s: %s was read %d times", day.name, key, n)
			}
		}
		var h sparse.Hasher
		var digest sparse.Digest
		for rows, err := range reader.StreamRowFiles(t.Context(), d.store, prefix, b.RowFiles, 0, 1) {
			if err != nil {
				t.Fatalf("%s: %v", day.name, err)
			}
			for i, key := range rows.Keys {
				h.Add(&digest, key, rows.Row(i))
			}
		}
		if digest != d.digest {
			t.Fatalf("%s: the version has other rows than its checkpoint", day.name)
		}
		if day.levels == 3 { // An export of all rows of the checkpoint restores the layer.
			keys := b.RowFiles.Keys(prefix)
			if err := d.store.Delete(t.Context(), keys[len(keys)-1]); err != nil {
				t.Fatal(err)
			}
			if _, again := d.export(d.store, day.rules); !reflect.DeepEqual(again.RowFiles, b.RowFiles) {
				t.Errorf("%s: exporting again has changed the files", day.name)
			}
		}
		parent = prefix
	}
}

// BenchmarkExportRows exports a table, and then days with 15% new and 5% updated rows.
func BenchmarkExportRows(b *testing.B) {
	for _, size := range []struct{ factors, rows int }{{1, 4_400_000}, {16, 1_000_000}} {
		for _, days := range []int{0, 4} {
			b.Run(fmt.Sprintf("factors=%d/day=%d", size.factors, days), func(b *testing.B) {
				d := newDailyJobs(b, size.factors)
				d.train(size.rows, 0, 0)
				for range days {
					parent, _ := d.export(d.store, edition.Newest)
					d.train(int(d.digest.Rows)*15/100, 0.05, 0)
					d.trained.Base = &model.Trained{Prefix: parent}
				}
				traffic, start := &rowTraffic{Store: d.store, reads: make(map[string]int)}, cpuTime(b)
				for b.Loop() {
					prefix, _ := d.export(traffic, edition.Newest)
					if err := d.store.Delete(b.Context(), path.Join(prefix, model.DescriptionFile)); err != nil {
						b.Fatal(err)
					}
				}
				rows := float64(b.N) * float64(d.digest.Rows)
				b.ReportMetric(float64(cpuTime(b)-start)/rows, "cpu-ns/row")
				b.ReportMetric(float64(traffic.storedBytes)/rows, "stored-B/row")
				b.ReportMetric(float64(len(traffic.reads)), "objects-read")
			})
		}
	}
}
