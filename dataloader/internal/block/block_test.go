package block

import (
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// Package dataloader compares the records of blocks with those of their files.

// FuzzParse checks that no content makes a reader panic.
func FuzzParse(f *testing.F) {
	shape := &Shape{Numbers: 1, Times: 1, IsList: []bool{false, true}, HasLabel: true, HasWeight: true, HasGroup: true, HasListWeights: true}
	e := NewEncoder(shape)
	e.Add(&tabular.Block{
		Rows: 2, Features: []float32{1, 2}, Times: []float64{3, 4}, Classes: []int32{e.Classify("yes"), e.Classify("no")}, Weights: []float32{1, 1},
		Groups: []uint64{5, 6}, Keys: []uint64{7, 8, 8, 7, 8, 9}, Counts: []uint32{1, 2, 1, 2}, ListWeights: []float32{1, 2, 3, 1, 4, 5},
	}, 0, 2)
	valid, _ := e.Encode(nil)
	if _, err := Parse(valid, shape); err != nil {
		f.Fatal(err)
	}
	for i := range valid {
		changed := append([]byte(nil), valid...)
		changed[i] ^= 0x83
		f.Add(changed)
	}
	all := &Projection{Numbers: []int{0}, Times: []int{0}, Categories: []int{0, 1}, Weights: true, Groups: true, Counts: true, ListWeights: true}
	f.Fuzz(func(t *testing.T, content []byte) {
		b, err := Parse(content, shape)
		if err != nil {
			return
		}
		var records tabular.Block
		for row := 0; row < b.Rows && err == nil; row++ {
			err = b.Append(&records, row, all, make([]int32, len(b.Labels)))
		}
		if err == nil && (records.Rows != b.Rows || len(records.Keys) != len(records.ListWeights)) {
			t.Errorf("%d of %d records, with %d keys and %d weights", records.Rows, b.Rows, len(records.Keys), len(records.ListWeights))
		}
	})
}
