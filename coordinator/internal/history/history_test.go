package history

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/series"
)

func sample(metric string, step, time int64, value float64) Sample {
	return Sample{Key: Key{Metric: metric}, Value: Value{step, time, value}}
}

func openStore(t testing.TB) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return store
}

func readAll(t *testing.T, s *Store, run string) (list []Sample) {
	t.Helper()
	if err := s.Read(t.Context(), run, func(h *History) error {
		for _, key := range h.Keys() {
			for _, v := range h.Values(key) {
				list = append(list, Sample{Key: key, Value: v})
			}
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return list
}

// Despite leader changes and client retries, each value appears exactly once.
func TestEachValueAppearsExactlyOnce(t *testing.T) {
	for seed := range uint64(20) {
		random, store := rand.New(rand.NewPCG(seed, 1)), openStore(t)
		leaders := []*Store{NewStore(store, 1<<20), NewStore(store, 1<<20), NewStore(store, 10)}
		want := make(map[string]bool)
		for range 100 {
			var batch []Sample
			for range 1 + random.IntN(40) {
				v := sample(fmt.Sprint("m", random.IntN(3)), random.Int64N(50)-10, random.Int64N(1000), float64(random.IntN(5)))
				batch = append(batch, v)
				want[fmt.Sprint(v)] = true
			}
			for range 1 + random.IntN(2) {
				if err := leaders[random.IntN(3)].Write(t.Context(), "R", batch); err != nil {
					t.Fatal(err)
				}
			}
		}
		for i, leader := range append(leaders, NewStore(store, 1<<20)) {
			got := readAll(t, leader, "R")
			for _, v := range got {
				if !want[fmt.Sprint(v)] {
					t.Fatalf("seed %d: leader %d has %v, which was never written", seed, i, v)
				}
			}
			if len(got) != len(want) {
				t.Fatalf("seed %d: leader %d has %d of %d values", seed, i, len(got), len(want))
			}
		}
	}
}

// flakyStore fails some writes, in some cases after applying them.
type flakyStore struct {
	blob.Store
	mu     sync.Mutex
	random *rand.Rand
}

func (f *flakyStore) Put(ctx context.Context, key string, content []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch f.random.IntN(4) {
	case 0:
		return blob.ErrTooLarge
	case 1:
		_ = f.Store.Put(ctx, key, content)
		return context.DeadlineExceeded
	}
	return f.Store.Put(ctx, key, content)
}

func TestConcurrentWritersSurviveStoreFailures(t *testing.T) {
	store := &flakyStore{Store: openStore(t), random: rand.New(rand.NewPCG(3, 3))}
	s := NewStore(store, 1<<20)
	var writers sync.WaitGroup
	const processes, values = 16, 50
	for p := range processes {
		writers.Go(func() {
			for step := range int64(values) {
				v := []Sample{sample(fmt.Sprint("p", p), step, step, 1)}
				for s.Write(t.Context(), "R", v) != nil {
					continue
				}
			}
		})
	}
	writers.Wait()
	for _, s := range []*Store{s, NewStore(store, 1<<20)} {
		if got := readAll(t, s, "R"); len(got) != processes*values {
			t.Errorf("got %d values, want %d", len(got), processes*values)
		}
	}
}

func TestLastValues(t *testing.T) {
	h := new(History)
	for _, v := range []Sample{sample("a", 2, 1, 7), sample("a", 1, 9, 8), sample("b", 0, 5, 1), sample("b", 0, 6, math.Inf(1)), sample("b", 0, 4, 3)} {
		h.add(v)
	}
	if last := h.Last(); last["a"].Value != 7 || !math.IsInf(last["b"].Value, 1) {
		t.Errorf("got %v; want the value with the highest step, then the latest time", last)
	}
}

func TestSeriesConversion(t *testing.T) {
	const now = 1_700_000_000_000
	for name, c := range map[string]struct {
		samples []Sample
		want    string
	}{
		"steps are kept":                  {[]Sample{sample("m", 20, 2, 2), sample("m", 10, 1, 1)}, "[10:1 20:2]"},
		"the last value of a step counts": {[]Sample{sample("m", 1, 1, 1), sample("m", 1, 2, 5), sample("m", 2, 3, 2), sample("m", 3, 4, 3)}, "[1:5 2:2 3:3]"},
		"constant steps are renumbered":   {[]Sample{sample("m", 0, 3, 3), sample("m", 0, 1, 1), sample("m", 0, 2, 2)}, "[1:1 2:2 3:3]"},
		"timestamps are renumbered":       {[]Sample{sample("m", now, 1, 1), sample("m", now+9, 2, 2)}, "[1:1 2:2]"},
		"negative steps are renumbered":   {[]Sample{sample("m", -2, 1, 1), sample("m", -1, 2, 2)}, "[1:1 2:2]"},
		"infinity becomes NaN":            {[]Sample{sample("m", 1, 1, math.Inf(-1))}, "[1:NaN]"},
	} {
		t.Run(name, func(t *testing.T) {
			h := new(History)
			for _, v := range c.samples {
				h.add(v)
			}
			var got []string
			for step, value := range h.Series().Values("m") {
				got = append(got, fmt.Sprintf("%d:%v", step, value))
			}
			if fmt.Sprint(got) != c.want {
				t.Errorf("%v, want %s", got, c.want)
			}
		})
	}
}

func TestSeriesMergesMetricsWithDifferentSteps(t *testing.T) {
	h := new(History)
	for step := range int64(10) {
		h.add(sample("loss", step, step, float64(step)))
		if step%5 == 0 {
			h.add(sample("auc", step, step, 1))
		}
	}
	s := h.Series()
	list, _ := s.Points(0, 0)
	if len(list) != 10 || len(list[5].Values) != 2 || len(list[6].Values) != 1 {
		t.Errorf("%v", list)
	}
	if c := s.Column("auc"); !slices.Equal(c.Steps, []uint64{0, 5}) || !slices.Equal(c.Times, []int64{0, 5}) {
		t.Errorf("auc has %v", c)
	}
	var _ series.Column = s.Column("none")
}

func BenchmarkWrite(b *testing.B) {
	s := NewStore(openStore(b), 1<<30)
	batch := make([]Sample, 1000)
	for step := int64(0); b.Loop(); step++ {
		for i := range batch {
			batch[i] = sample("loss", step*1000+int64(i), step, float64(i))
		}
		if err := s.Write(b.Context(), "R", batch); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.N)*1000/b.Elapsed().Seconds(), "values/s")
}

// FuzzRead checks that corrupt blocks cause no panic, and that accepted ones survive a round trip.
func FuzzRead(f *testing.F) {
	var b block
	b.add(Sample{Key: Key{"loss", "m", "d", "e"}, Value: Value{-5, 1e12, math.NaN()}})
	b.add(sample("auc", math.MinInt64, math.MaxInt64, 1))
	b.add(sample("auc", math.MaxInt64, 0, 1))
	f.Add(b.content)
	f.Fuzz(func(t *testing.T, content []byte) {
		var reencoded block
		var first, second []string
		if decodeBlock(content, func(v Sample) { first = append(first, fmt.Sprint(v)); reencoded.add(v) }) != nil || len(first) == 0 {
			return
		}
		if err := decodeBlock(reencoded.content, func(v Sample) { second = append(second, fmt.Sprint(v)) }); err != nil || !slices.Equal(first, second) {
			t.Errorf("%v was written and read as %v, %v", first, second, err)
		}
	})
}

func TestOutOfRangeTimesBecomeZero(t *testing.T) {
	h := new(History)
	h.add(sample("a", 1, 946_684_800_000, 1))
	h.add(sample("a", 2, 946_684_800_000_000_000, 2)) // in nanoseconds
	if points, _ := h.Series().Points(0, 0); len(points) != 2 || points[0].Time.Year() != 2000 || !points[1].Time.IsZero() {
		t.Errorf("got %v", points)
	}
}

func TestLaterStartsReplaceWhatTheyRepeat(t *testing.T) {
	store := openStore(t)
	writer, now := NewStore(store, 1<<20), int64(0)
	for i, start := range []struct {
		origin Origin
		steps  []int64
		want   string // the step and the start of each value
		last   float64
	}{
		{Origin{"fit", 7, 1, 1}, []int64{1, 2, 3}, "1:0 2:0 3:0 ", 0},
		{Origin{"fit", 7, 1, 2}, []int64{2, 3, 4}, "1:0 2:1 3:1 4:1 ", 1},
		{Origin{"test", 7, 1, 1}, []int64{4}, "1:0 2:1 3:1 4:1 4:2 ", 1},
		{Origin{"fit", 8, 2, 1}, []int64{0, 0}, "4:2 0:3 0:3 ", 3},
		{Origin{"fit", 8, 2, 2}, []int64{0}, "4:2 0:3 0:3 0:4 ", 4},
	} {
		for _, step := range start.steps {
			now++
			s := sample("loss", step, now, float64(i))
			s.Origin = start.origin
			if err := writer.Write(t.Context(), "run", []Sample{s}); err != nil {
				t.Fatal(err)
			}
		}
		for _, reader := range []*Store{writer, NewStore(store, 1<<20)} {
			var got strings.Builder
			for _, s := range readAll(t, reader, "run") {
				fmt.Fprintf(&got, "%d:%g ", s.Step, s.Value.Value)
			}
			var last Value
			err := reader.Read(t.Context(), "run", func(h *History) error { last = h.LastOf("fit")["loss"]; return nil })
			if err != nil || got.String() != start.want || last.Value != start.last {
				t.Errorf("start %d: got %q, the last value %v and %v", i, &got, last, err)
			}
		}
	}
}
