package kernel

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// agree runs f on copies of the same four slices with every instruction set, and compares what it leaves in them.
func agree(t *testing.T, name string, in [4][]float32, f func(x [4][]float32)) {
	t.Helper()
	run := func(isa string) (x [4][]float32) {
		useISA(t, isa)
		for i := range x {
			x[i] = slices.Clone(in[i])
		}
		f(x)
		return x
	}
	want := run("portable")
	for _, isa := range vectorISAs() {
		for i, got := range run(isa) {
			if at := firstDifference(got, want[i]); at >= 0 {
				t.Fatalf("%s on %s: slice %d has %v at %d, want %v", name, isa, i, got[at], at, want[i][at])
			}
		}
	}
}

func TestRowFunctionsAgree(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	withTies := func(rng *rand.Rand) float32 { return []float32{anyFloat(rng), 0, 1}[rng.IntN(3)] }
	for range 300 {
		rows, cols, first, second := rng.IntN(6), rng.IntN(50), rng.IntN(60), rng.IntN(60) // Rows may overlap.
		var in [4][]float32
		for i := range in {
			in[i] = fill(rng, 6*60, withTies)
		}
		indices := make([]uint32, rows)
		for i := range indices {
			indices[i] = rng.Uint32N(4)
		}
		for name, f := range map[string]func(dst, src Rows, rows, cols int){
			"CopyRows": CopyRows, "AddRows": AddRows, "MaxRows": MaxRows,
			"GatherRows":  func(dst, src Rows, _, cols int) { GatherRows(dst, src, indices, cols) },
			"ScatterRows": func(dst, src Rows, _, cols int) { ScatterRows(dst, src, indices, cols) },
		} {
			agree(t, name, in, func(x [4][]float32) { f(Rows{x[0], first}, Rows{x[1], second}, rows, cols) })
		}
		agree(t, "RouteRows", in, func(x [4][]float32) { RouteRows(x[0], Rows{x[1], first}, x[2], Rows{x[3], second}, rows, cols) })
	}
}

// TestRecordsMatchRows compares the functions for records with one call per row, in every instruction set.
func TestRecordsMatchRows(t *testing.T) {
	for _, isa := range append(vectorISAs(), "portable") {
		useISA(t, isa)
		for seed := range uint64(300) {
			rng := rand.New(rand.NewPCG(seed, 9))
			const tableRows = 5
			numRecords, perRecord, cols := rng.IntN(5), rng.IntN(5), 4*rng.IntN(9)
			recordRow, tableRow := perRecord*cols+rng.IntN(3), cols+rng.IntN(3)
			values := []func(*rand.Rand) float32{normalFloat, anyFloat}[seed%2]
			got := fill(rng, tableRows*tableRow+2*numRecords*recordRow, values)
			want := slices.Clone(got)
			split := func(x []float32) (table, src, dst []float32) {
				return x, x[tableRows*tableRow:], x[tableRows*tableRow+numRecords*recordRow:]
			}
			indices := make([]uint32, numRecords*perRecord)
			for i := range indices {
				indices[i] = rng.Uint32N(tableRows)
			}
			table, src, dst := split(got)
			ScatterRecords(Rows{table, tableRow}, Rows{src, recordRow}, indices, perRecord, cols)
			GatherRecords(Rows{dst, recordRow}, Rows{table, tableRow}, indices, perRecord, cols)
			table, src, dst = split(want)
			for i, index := range indices {
				Add(table[int(index)*tableRow:][:cols], src[i/perRecord*recordRow+i%perRecord*cols:][:cols])
			}
			for i, index := range indices {
				copy(dst[i/perRecord*recordRow+i%perRecord*cols:], table[int(index)*tableRow:][:cols])
			}
			if i := firstDifference(got, want); i >= 0 {
				t.Fatalf("%s, seed %d: element %d is %x, want %x", isa, seed, i, got[i], want[i])
			}
		}
	}
}

func TestLargestIndex(t *testing.T) {
	for _, isa := range append(vectorISAs(), "portable") {
		useISA(t, isa)
		for n := 1; n < 70; n++ {
			for at := range n {
				indices := slices.Repeat([]uint32{7}, n+1)
				indices[at], indices[n] = 1<<31, 1<<32-1
				if got := largestIndex(indices[:n]); got != 1<<31 {
					t.Fatalf("%s: got %#x with the maximum at %d of %d", isa, got, at, n)
				}
			}
		}
	}
}

func TestPairsAgree(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	const tableRows = 5
	for i := range 300 {
		records, categories, factors := rng.IntN(4), rng.IntN(5), 4*(1+rng.IntN(10))
		values := []func(*rand.Rand) float32{normalFloat, normalFloat, anyFloat}[i%3]
		indices := make([]uint32, records*categories)
		for i := range indices {
			indices[i] = rng.Uint32N(tableRows)
		}
		size := tableRows * (1 + factors)
		in := [4][]float32{fill(rng, size, values), fill(rng, records*factors, values), fill(rng, records, values), fill(rng, size, values)}
		agree(t, "Pairs", in, func(x [4][]float32) {
			p := Pairs{Table: x[0], Sums: x[1], Indices: indices, Factors: factors}
			p.AddTo(x[2])
			p.AddGradient(x[3], x[2])
		})
	}
}

func TestRowsOutOfRangePanic(t *testing.T) {
	x := make([]float32, 18)
	for name, f := range map[string]func(){
		"a short matrix": func() { CopyRows(Rows{x, 8}, Rows{x, 0}, 3, 3) },
		"an index":       func() { ScatterRows(Rows{x, 8}, Rows{x, 8}, []uint32{0, 2}, 8) },
		"a record":       func() { GatherRecords(Rows{x, 16}, Rows{x, 8}, []uint32{0, 2}, 2, 8) },
		"half a record":  func() { GatherRecords(Rows{x, 16}, Rows{x, 8}, []uint32{0, 1, 0}, 2, 8) },
		"a pair":         func() { Pairs{Table: x, Sums: x[:8], Indices: []uint32{2}, Factors: 8}.AddTo(x[:1]) },
	} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%s: no panic", name)
				}
			}()
			f()
		}()
	}
}
