package series

import (
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

// writeSteps stores random losses and norms for the steps (after, last], and a score for every 100,000th.
func writeSteps(tb testing.TB, store blob.Store, lineage uint32, after, last uint64) {
	tb.Helper()
	random := rand.New(rand.NewPCG(uint64(lineage), after))
	for first := after + 1; first <= last; first += 8192 {
		s := &Series{lineage: lineage}
		values := make(map[string]float64)
		for step := first; step <= min(first+8191, last); step++ {
			clear(values)
			values["loss"], values["gradient_norm"] = random.Float64(), random.Float64()
			if step%100_000 == 0 {
				values["validation_auc"] = random.Float64()
			}
			s.append(Point{Step: step, Time: time.UnixMilli(int64(step)), Values: values})
		}
		content, err := s.encodeColumns(columnsHeader{After: after})
		if err == nil {
			_, err = create(tb.Context(), store, "r", "train", nameOf(lineage, s.First(), s.Last()), columnsSuffix, content)
		}
		if err != nil {
			tb.Fatal(err)
		}
	}
}

func TestPartsOfALongSeriesEqualTheWhole(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	store, err := blob.Open(ctx, "mem://")
	if err != nil {
		t.Fatal(err)
	}
	writeSteps(t, store, 1, 0, 700_000)
	writeSteps(t, store, 2, 150_010, 650_000)
	whole, err := Read(ctx, store, "r", "train")
	if err != nil || whole.Len() != 650_000 {
		t.Fatal(whole.Len(), err)
	}

	cache := NewCache(store, 1<<30)
	for _, from := range []uint64{0, 149_000, 400_000, 645_001, 649_000, 660_000} {
		want, wantMore := whole.Points(from, 5000)
		got, more, err := cache.Points(ctx, "r", "train", from, 5000)
		if err != nil || more != wantMore || !reflect.DeepEqual(got, want) || len(cache.entries) > 0 {
			t.Errorf("from %d: %d points, more %v, %d cached series, %v; want %d, %v", from, len(got), more, len(cache.entries), err, len(want), wantMore)
		}
	}

	for lineage, last := range map[uint32]uint64{2: 650_000, 3: 420_000} {
		tail, err := Resume(ctx, store, "r", "train", lineage, 420_000, &Tail{First: 10, Last: 20, Prefix: "validation_"})
		if err != nil {
			t.Fatal(err)
		}
		want, _ := whole.Points(last-19, 20)
		if got, _ := tail.Points(last-19, 0); !reflect.DeepEqual(got, want) || tail.Count("loss") > 30 || tail.Count("validation_auc") != int(last/100_000) {
			t.Errorf("lineage %d: %d losses and %d scores up to step %d", lineage, tail.Count("loss"), tail.Count("validation_auc"), tail.Last())
		}
	}

	if err := Copy(ctx, store, "r", "train", "fork", "train", 200_000); err != nil {
		t.Fatal(err)
	}
	fork, err := Read(ctx, store, "fork", "train")
	if err != nil || !reflect.DeepEqual(fork.Column("loss"), whole.ColumnPart("loss", 0, 200_000)) || len(fork.Rollbacks()) > 0 {
		t.Errorf("the copy has %d steps and the rollbacks %v: %v", fork.Len(), fork.Rollbacks(), err)
	}
}

func TestOutlineKeepsExtremes(t *testing.T) {
	s := new(Series)
	for step := uint64(1); step <= 10_000; step++ {
		loss, planted := map[uint64]float64{4321: 9, 4322: -9, 4323: math.NaN()}[step]
		if !planted {
			loss = math.Sin(float64(step))
		}
		s.append(Point{Step: step, Values: map[string]float64{"loss": loss}})
	}
	outline := s.Outline(10)
	for _, step := range []uint64{1, 4321, 4322, 4323, 10_000} {
		if !slices.ContainsFunc(outline, func(p Point) bool { return p.Step == step }) || len(outline) > 23 {
			t.Errorf("step %d is not among the %d points", step, len(outline))
		}
	}
	if got := s.ColumnOutline("loss", 4000, 5000, 1).Steps; !slices.Equal(got, []uint64{4000, 4321, 4322, 4323, 5000}) {
		t.Errorf("the outline of the steps 4000 to 5000 has the steps %v", got)
	}
}

func BenchmarkTenMillionSteps(b *testing.B) {
	ctx := b.Context()
	store, err := blob.Open(ctx, "file://"+b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	writeSteps(b, store, 1, 0, 10_000_000)
	objects, _ := store.List(ctx, Prefix("r"))
	stored := int64(0)
	for _, object := range objects {
		stored += object.Bytes
	}
	b.Run("chart", func(b *testing.B) {
		for b.Loop() {
			s, err := Read(ctx, store, "r", "train")
			if err != nil {
				b.Fatal(err)
			}
			s.Curve("loss", Frame{To: s.Last(), Width: 800})
			b.ReportMetric(float64(s.bytes())/1e6, "MB-held")
			b.ReportMetric(float64(stored)/1e6, "MB-stored")
		}
	})
	b.Run("page", func(b *testing.B) {
		for b.Loop() {
			if _, _, err := NewCache(store, 0).Points(ctx, "r", "train", 5_000_000, 5000); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("resume", func(b *testing.B) {
		for b.Loop() {
			if _, err := Resume(ctx, store, "r", "train", 1, 0, &Tail{First: 64, Last: 512}); err != nil {
				b.Fatal(err)
			}
		}
	})
}
