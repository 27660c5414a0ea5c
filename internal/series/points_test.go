package series

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

func lossOf(step uint64) float64 { return 1 / float64(step+1) }

func openStore(t testing.TB) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return store
}

func readAll(t *testing.T, store blob.Store) []Point {
	t.Helper()
	s, err := Read(t.Context(), store, "R", "train")
	if err != nil {
		t.Fatal(err)
	}
	points, more := s.Points(0, 0)
	if more {
		t.Error("Points without a limit reports more points")
	}
	return points
}

// Writers may crash at any time and training may roll back to any stored step, but each step appears exactly once.
func TestEachStepAppearsExactlyOnce(t *testing.T) {
	for seed := range uint64(50) {
		random, store := rand.New(rand.NewPCG(seed, 0)), openStore(t)
		const last = 60
		lineage, after, stored := uint32(1), uint64(0), uint64(0)
		for stored < last {
			first := stored + 1
			if stored > after && random.IntN(3) == 0 { // A restarted writer resends the previous step.
				first--
			}
			c := Chunk{Lineage: lineage, After: after}
			for step := first; step <= min(first+random.Uint64N(9), last); step++ {
				c.Points = append(c.Points, Point{Step: step, Values: map[string]float64{"loss": lossOf(step)}})
			}
			if err := Write(t.Context(), store, "R", "train", c); err != nil {
				t.Fatal(err)
			}
			stored = c.Points[len(c.Points)-1].Step
			if random.IntN(6) == 0 && lineage < 20 {
				lineage, after = lineage+1, random.Uint64N(stored+1)
				stored = after
			}
		}
		points := readAll(t, store)
		if err := Compact(t.Context(), store, "R", "train"); err != nil {
			t.Fatal(err)
		}
		if compacted := readAll(t, store); !reflect.DeepEqual(points, compacted) {
			t.Errorf("seed %d: after compaction got %v, want %v", seed, compacted, points)
		}
		if objects, err := store.List(t.Context(), Prefix("R")); err != nil || len(objects) > maxUncompactedChunks {
			t.Errorf("seed %d: %d chunks are left, %v", seed, len(objects), err)
		}
		for i, p := range points {
			if p.Step != uint64(i+1) || p.Values["loss"] != lossOf(p.Step) {
				t.Fatalf("seed %d: point %d is of step %d: %v", seed, i, p.Step, p.Values)
			}
		}
		if len(points) != last {
			t.Errorf("seed %d: %d points of %d steps", seed, len(points), last)
		}
	}
}

// The cache matches an uncached Read, regardless of the order in which chunks arrive.
func TestCacheMatchesUncachedRead(t *testing.T) {
	for seed := range uint64(5) {
		random, store := rand.New(rand.NewPCG(seed, 5)), openStore(t)
		cache := NewCache(store, 1<<uint(10+random.IntN(10)))
		for round := range 30 {
			c := Chunk{Lineage: 1 + uint32(random.IntN(1+round/5)), After: random.Uint64N(50)}
			step := c.After
			most := 10
			if random.IntN(10) == 0 {
				most = 2 * minColumnarPoints
			}
			for range 1 + random.IntN(most) {
				step += 1 + random.Uint64N(5)
				c.Points = append(c.Points, Point{Step: step, Values: map[string]float64{[]string{"loss", "auc"}[random.IntN(2)]: random.Float64()}})
			}
			name := []string{"a", "b"}[random.IntN(2)]
			if err := Write(t.Context(), store, "R", name, c); err != nil {
				t.Fatal(err)
			}
			if random.IntN(10) == 0 {
				if err := Compact(t.Context(), store, "R", name); err != nil {
					t.Fatal(err)
				}
			}
			uncached, err := Read(t.Context(), store, "R", name)
			if err != nil {
				t.Fatal(err)
			}
			want, _ := uncached.Points(0, 0)
			if err := cache.Read(t.Context(), "R", name, func(s *Series) error {
				if got, _ := s.Points(0, 0); !reflect.DeepEqual(got, want) {
					t.Fatalf("seed %d, round %d: %v, want %v", seed, round, got, want)
				}
				return nil
			}); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestPointsPagination(t *testing.T) {
	s := series(1, 2, 3, 4, 5)
	page, more := s.Points(2, 3)
	if len(page) != 3 || page[0].Step != 2 || page[2].Values["loss"] != 4 || !more {
		t.Errorf("%v, more: %v", page, more)
	}
	if page, more = s.Points(5, 3); len(page) != 1 || more {
		t.Errorf("the last page is %v, more: %v", page, more)
	}
	if page, _ = s.Points(6, 3); len(page) != 0 {
		t.Errorf("the page past the end is %v", page)
	}
}

// A command may report more data than a reader accepts in one object.
func TestLargeReportsAreRead(t *testing.T) {
	store, c := openStore(t), Chunk{Lineage: 1}
	for step := range uint64(1000) {
		c.Points = append(c.Points, Point{Step: step + 1, Values: map[string]float64{"loss": lossOf(step + 1)}})
	}
	if err := writeParts(t.Context(), store, "R", "train", c, 5000); err != nil {
		t.Fatal(err)
	}
	if objects, err := store.List(t.Context(), Prefix("R")); err != nil || len(objects) < 5 {
		t.Errorf("%d objects, %v", len(objects), err)
	}
	if points := readAll(t, store); !reflect.DeepEqual(points, c.Points) {
		t.Errorf("%d of 1000 points are read", len(points))
	}
}

func TestWriteRejectsStepOutOfRange(t *testing.T) {
	for _, count := range []int{2, minColumnarPoints} {
		store, c := openStore(t), Chunk{Lineage: 1}
		for i := range count { // A command's step counter may run past maxStep.
			c.Points = append(c.Points, Point{Step: maxStep + 2 - uint64(count-i), Values: map[string]float64{"loss": 1}})
		}
		if err := Write(t.Context(), store, "R", "train", c); err == nil {
			t.Errorf("%d points up to %d are stored", count, c.Points[count-1].Step)
		}
		if points := readAll(t, store); len(points) != 0 {
			t.Errorf("%d points are left", len(points))
		}
	}
}

func TestValuesOfOneStepAreMerged(t *testing.T) {
	store := openStore(t)
	for _, c := range []Chunk{
		{Lineage: 1, Points: []Point{{Step: 1, Values: map[string]float64{"loss": 1}}, {Step: 2, Values: map[string]float64{"loss": 0.5}}}},
		{Lineage: 1, Points: []Point{{Step: 2, Values: map[string]float64{"auc": 0.7, "loss": 9}}}},
	} {
		if err := Write(t.Context(), store, "R", "train", c); err != nil {
			t.Fatal(err)
		}
	}
	want := map[string]float64{"loss": 0.5, "auc": 0.7}
	if points := readAll(t, store); len(points) != 2 || !reflect.DeepEqual(points[1].Values, want) {
		t.Errorf("%v, want %v in step 2", points, want)
	}
}

func TestParse(t *testing.T) {
	for line, want := range map[string]Point{
		`{"step": 10, "loss": 0.3}`:              {Step: 10, Values: map[string]float64{"loss": 0.3}},
		`{"step": 1e1, "good": true}`:            {Step: 10, Values: map[string]float64{"good": 1}},
		`{"NaN": 1, "step": 0, "time": 1500}`:    {Time: time.UnixMilli(1500).UTC(), Values: map[string]float64{"NaN": 1}},
		`{"step": 3, "a\"Infinity": -2, "b": 0}`: {Step: 3, Values: map[string]float64{`a"Infinity`: -2, "b": 0}},
	} {
		if got, err := Parse([]byte(line)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v, %v, want %v", line, got, err, want)
		}
	}
	if p, err := Parse([]byte(`{"step": 1, "loss": NaN, "norm": -Infinity}`)); err != nil || !math.IsNaN(p.Values["loss"]) || !math.IsNaN(p.Values["norm"]) {
		t.Errorf("non-finite values: got %v, %v", p, err)
	}
	for _, line := range []string{``, `[1]`, `{"step": -1}`, `{"step": 1.5}`, `{"step": "one"}`, `{"step": 1, "loss": [1]}`, `{"step": 1e300}`, `{"step": 1, "x": 1e999}`, `{"step": 1} x`} {
		if p, err := Parse([]byte(line)); err == nil || errors.Is(err, ErrNoStep) {
			t.Errorf("%s was read as %v, %v", line, p, err)
		}
	}
	if _, err := Parse([]byte(`{"loss": 1}`)); !errors.Is(err, ErrNoStep) {
		t.Errorf("a line without a step: %v", err)
	}
}

// FuzzParse checks that every accepted line survives a round trip.
func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"step": 10, "time": 5, "loss": 0.3, "x\\\"": NaN}`))
	f.Fuzz(func(t *testing.T, line []byte) {
		p, err := Parse(line)
		if err != nil {
			return
		}
		encoded, err := json.Marshal(&p)
		if err != nil {
			t.Fatal(err)
		}
		decoded, err := Parse(encoded)
		if err != nil || fmt.Sprint(p) != fmt.Sprint(decoded) {
			t.Errorf("%q is %v, and written as %s %v, %v", line, p, encoded, decoded, err)
		}
	})
}

// FuzzColumns checks that corrupt objects cause no panic, and that accepted ones survive a round trip.
func FuzzColumns(f *testing.F) {
	s := series(1, 2, math.NaN(), 4)
	s.add(Chunk{Lineage: 2, After: 3, Points: []Point{{Step: 7, Time: time.UnixMilli(5), Values: map[string]float64{"auc": 1}}}})
	content, err := s.encodeColumns(columnsHeader{After: 2})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(content)
	f.Fuzz(func(t *testing.T, content []byte) {
		s, head, err := decodeColumns(content)
		if err != nil {
			return
		}
		encoded, err := s.encodeColumns(head)
		if err != nil {
			t.Fatal(err)
		}
		decoded, _, err := decodeColumns(encoded)
		if err != nil {
			t.Fatal(err)
		}
		a, _ := s.Points(0, 0)
		b, _ := decoded.Points(0, 0)
		if fmt.Sprint(a) != fmt.Sprint(b) {
			t.Errorf("%v was written as %v", a, b)
		}
	})
}
