package optim_test

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/weir-ml/weir/training/optim"
)

func randomAbsent(r *rand.Rand, tensors int) (absent []int) {
	for tensor := range tensors {
		if r.IntN(2) == 0 {
			absent = append(absent, tensor)
		}
	}
	return absent
}

// Wherever the vector is cut, each tensor must end as if it had its own optimizer that only saw its gradients.
func TestTensorsWithoutGradientAreSkipped(t *testing.T) {
	ends := []int{3, 4, 21, 40}
	o, err := optim.New(optim.Spec{Name: "adam", Rate: 0.1, WeightDecay: 0.1, L2: 0.01})
	if err != nil {
		t.Fatal(err)
	}
	for cut := range 41 {
		r := rand.New(rand.NewPCG(uint64(cut), 0))
		random := func() (values []float32) {
			for range 40 {
				values = append(values, r.Float32()-0.5)
			}
			return values
		}
		got := [][]float32{random(), make([]float32, 40), make([]float32, 40)}
		want := [][]float32{slices.Clone(got[0]), make([]float32, 40), make([]float32, 40)}
		parts, counts := []optim.Tensors{{Ends: ends}, {Ends: ends}}, make([]uint64, len(ends))
		for version := uint64(1); version <= 20; version++ {
			gradient, c := random(), &optim.Control{Absent: randomAbsent(r, len(ends))}
			for tensor, end := range ends {
				first := append([]int{0}, ends...)[tensor]
				if !slices.Contains(c.Absent, tensor) {
					counts[tensor]++
					o.Update(counts[tensor], want[0][first:end], [][]float32{want[1][first:end], want[2][first:end]}, slices.Clone(gradient[first:end]))
				}
			}
			if len(c.Absent) == 0 {
				c = nil
			}
			for i, part := range [][2]int{{0, cut}, {cut, 40}} {
				first, end := part[0], part[1]
				parts[i].Update(o, c, 0, version, first, got[0][first:end], [][]float32{got[1][first:end], got[2][first:end]}, gradient[first:end])
				parts[i].Count(c, first, end, 1, false)
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("cut at %d: got %v, want %v", cut, got, want)
		}
	}
}

func TestMergeKeepsTensorsAbsentFromBoth(t *testing.T) {
	left := &optim.Control{Absent: []int{0, 2, 3}, Groups: []optim.Group{{Rate: 1}}}
	if got := optim.Merge(left, &optim.Control{Absent: []int{1, 2}}); !slices.Equal(got.Absent, []int{2}) || len(got.Groups) != 1 {
		t.Errorf("got %+v, want tensor 2 absent and the groups of the left", got)
	}
	if got := optim.Merge(left, nil); len(got.Absent) != 0 || len(got.Groups) != 1 || len(left.Absent) != 3 {
		t.Errorf("with a complete gradient: got %+v from %+v", got, left)
	}
	if got := optim.Merge(nil, left); got != nil {
		t.Errorf("with a complete gradient on the left: got %+v", got)
	}
}

func exampleControl() *optim.Control {
	return &optim.Control{
		Absent: []int{1}, Groups: []optim.Group{{Rate: 0.5, Nesterov: true}}, GroupOf: []int{0, 0},
		Writes: []optim.Write{{First: 0, Count: 1, Values: []float32{9}}, {First: 2, Count: 4, Values: []float32{1, 2, 3, 4}}},
	}
}

func TestControlIsCutToAPartition(t *testing.T) {
	want := exampleControl()
	got, err := optim.DecodeControl(want.Encode(3, 5), 2)
	want.Writes = []optim.Write{{First: 0, Count: 2, Values: []float32{2, 3}}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func FuzzDecodeControl(f *testing.F) {
	encoded := exampleControl().Encode(0, 8)
	for _, b := range [][]byte{encoded, encoded[:len(encoded)-1], encoded[:9], nil} {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := optim.DecodeControl(b, 8)
		if err != nil {
			return
		}
		for _, w := range c.Writes {
			copy(make([]float32, 8)[w.First:][:len(w.Values)], w.Values)
		}
		if _, err := optim.DecodeControl(c.Encode(0, 8), 8); err != nil {
			t.Errorf("a decoded control does not encode: %v", err)
		}
	})
}
