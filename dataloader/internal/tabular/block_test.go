package tabular

import (
	"reflect"
	"testing"
)

func TestFilterKeepsListKeysWithTheirRecords(t *testing.T) {
	b := Block{Rows: 3, Features: []float32{1, 2, 3}, Keys: []uint64{10, 11, 20, 30, 31, 32}, Counts: []uint32{2, 1, 3}, Classes: []int32{0, 1, 2}}
	b.Filter(func(row int) bool { return row != 1 })
	want := Block{Rows: 2, Features: []float32{1, 3}, Keys: []uint64{10, 11, 30, 31, 32}, Counts: []uint32{2, 3}, Classes: []int32{0, 2}}
	if !reflect.DeepEqual(b, want) {
		t.Errorf("got %+v, want %+v", b, want)
	}
}
