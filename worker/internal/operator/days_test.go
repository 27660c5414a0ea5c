package operator_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// meteredStore counts the bytes that are read from a store, and delays its requests.
type meteredStore struct {
	blob.Store
	latency time.Duration

	mu                       sync.Mutex // guards the following fields
	bytes, chunkReads        int
	requests, inFlight, peak int
}

func (s *meteredStore) request() {
	s.mu.Lock()
	s.requests++
	s.inFlight++
	s.peak = max(s.peak, s.inFlight)
	s.mu.Unlock()
	time.Sleep(s.latency)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight--
}

func (s *meteredStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	s.request()
	content, err := s.Store.Get(ctx, key, limit)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes += len(content)
	if strings.HasPrefix(key, cas.Prefix) && len(content) > 64<<10 {
		s.chunkReads++
	}
	return content, err
}

func (s *meteredStore) PutUnsynced(ctx context.Context, key string, content []byte) error {
	s.request()
	return s.Store.PutUnsynced(ctx, key, content)
}

func (s *meteredStore) Touch(ctx context.Context, key string) (bool, error) {
	s.request()
	return s.Store.Touch(ctx, key)
}

func directoryStore(t testing.TB) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), blob.DirectoryURL(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	return store
}

// splitClicks splits logs of writeClicks. It uses blocks, however small they are.
func splitClicks(t testing.TB, store blob.Store, config workflow.SplitConfig, threads int, files ...*weirv1.InputFile) map[string]any {
	t.Helper()
	step := newStep(t, store, withClickColumns(config), files...)
	step.Spec.Edition, step.Files = uint32(edition.Newest), source.New(store, files)
	step.Blocks = &dataloader.BlockCache{Store: cache.BlocksIn(store, "decoded/", slog.Default()), Threads: threads}
	outputs, err := operator.Split(t.Context(), step)
	if err != nil {
		t.Fatal(err)
	}
	return outputs
}

// putDay returns a registered dataset with a new or a corrected log, as 'weir data add --append' stores it.
func putDay(t testing.TB, store blob.Store, dataset cas.File, day int, seed uint64, records int) cas.File {
	t.Helper()
	objects := cas.New(store)
	var members []cas.Member
	if dataset.Digest != "" {
		var err error
		if members, err = objects.Members(t.Context(), dataset); err != nil {
			t.Fatal(err)
		}
	}
	file, err := objects.PutFile(t.Context(), writeClicks(t, seed, records))
	if err != nil {
		t.Fatal(err)
	}
	file.Name = fmt.Sprintf("day_%02d.tsv", day)
	added, err := objects.Members(t.Context(), file)
	if err != nil {
		t.Fatal(err)
	}
	if dataset, err = objects.PutMembers(t.Context(), "clicks", append(members, added...)); err != nil {
		t.Fatal(err)
	}
	return dataset
}

func dailySplit(dataset cas.File) workflow.SplitConfig {
	return workflow.SplitConfig{Data: dataset.Path(), Holdout: 0.1, Downsample: map[string]float64{"0": 0.25}}
}

// D27: a day reads nothing of the files of earlier days, and notices a corrected one.
func TestDayReadsNoEarlierFile(t *testing.T) {
	const records = 6000 // Three files fill a chunk.
	store, dataset := directoryStore(t), cas.File{}
	for day := range 14 {
		dataset = putDay(t, store, dataset, day, uint64(day), records)
	}
	splitClicks(t, store, dailySplit(dataset), 2)
	dataset = putDay(t, store, dataset, 14, 14, records)
	metered := &meteredStore{Store: store}
	splitClicks(t, metered, dailySplit(dataset), 2)
	// The first chunk has the header, and the last two the new file.
	if metered.chunkReads > 3 {
		t.Errorf("%d chunks were read", metered.chunkReads)
	}
	for _, corrected := range []int{14, 7} { // The first is in the last chunk.
		dataset = putDay(t, store, dataset, corrected, 100+uint64(corrected), records)
		for _, f := range splitClicks(t, store, dailySplit(dataset), 2)["train"].(dataloader.Dataset).Files {
			in, err := source.New(store, nil).Open(t.Context(), f.Path)
			if err != nil {
				t.Fatal(err)
			}
			if content, err := io.ReadAll(in); err != nil || cas.Digest(content) != f.SHA256 || f.Records != records {
				t.Errorf("after day %d was corrected: got %+v, %v", corrected, f, err)
			}
		}
	}
}

// BenchmarkSplitDay splits a growing dataset after an earlier split of all but its last day.
func BenchmarkSplitDay(b *testing.B) {
	const records, repeats = 20_000, 3
	store, dataset, days := directoryStore(b), cas.File{}, 0
	for _, earlier := range []int{3, 30} {
		for ; days < earlier; days++ {
			dataset = putDay(b, store, dataset, days, uint64(days), records)
		}
		splitClicks(b, store, dailySplit(dataset), 2)
		metered, cpu := &meteredStore{Store: store}, time.Duration(0)
		for range repeats {
			dataset = putDay(b, store, dataset, days, uint64(days), records)
			days++
			start := cpuTime(b)
			splitClicks(b, metered, dailySplit(dataset), 2)
			cpu += cpuTime(b) - start
		}
		b.Logf("after %d days: %s of CPU, %d bytes read, %d requests", earlier, cpu/repeats, metered.bytes/repeats, metered.requests/repeats)
	}
}

// BenchmarkSplitClicks splits a training day and a test day into an empty store.
func BenchmarkSplitClicks(b *testing.B) {
	const records, testRecords = 300_000, 30_000
	config := workflow.SplitConfig{Data: writeClicks(b, 1, records), Test: writeClicks(b, 2, testRecords)}
	var files []*weirv1.InputFile
	for _, path := range []string{config.Data, config.Test} {
		content, err := os.ReadFile(path)
		if err != nil {
			b.Fatal(err)
		}
		files = append(files, &weirv1.InputFile{Path: path, Sha256: cas.Digest(content), Bytes: uint64(len(content))})
	}
	for _, latency := range []time.Duration{0, 30 * time.Millisecond} {
		b.Run(fmt.Sprint("latency=", latency), func(b *testing.B) {
			start, metered := cpuTime(b), &meteredStore{latency: latency}
			for b.Loop() {
				metered.Store = directoryStore(b)
				splitClicks(b, metered, config, 2, files...)
			}
			b.ReportMetric(float64((cpuTime(b)-start).Nanoseconds())/float64(b.N*(records+testRecords)), "cpu-ns/record")
			b.ReportMetric(float64(metered.peak), "peak-requests")
		})
	}
}
