package treelog_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/weir-ml/weir/training/treelog"
)

func TestStepsCanBeReadBack(t *testing.T) {
	table := make(map[uint64][]float32)
	source := treelog.Source(func(keys []uint64, values []float32) error {
		if !slices.IsSorted(keys) {
			t.Error("the keys of a read are not ascending")
		}
		for i, key := range keys {
			row := values[i*treelog.Width:][:treelog.Width]
			treelog.Initialize(row, key)
			copy(row, table[key])
		}
		return nil
	})
	if head, err := source.Head(); err != nil || head != (treelog.Head{}) {
		t.Fatalf("the head of an empty table is %+v, %v", head, err)
	}
	var all []float32
	// The second model is that of a job that resumed after successive halving. 70,000 records take two reads.
	for _, step := range []struct{ records, modelBytes int }{{2, 0}, {0, 1000}, {70_000, 0}, {1, 70}} {
		first, model := len(all), make([]byte, step.modelBytes)
		for range step.records * treelog.Width {
			all = append(all, float32(len(all)))
		}
		for i := range model {
			model[i] = byte(255 - i)
		}
		rows := treelog.Step(first/treelog.Width, all[first:], model)
		if !slices.IsSorted(rows.Keys) {
			t.Error("the keys of a step are not ascending")
		}
		for i, key := range rows.Keys {
			table[key] = rows.Values[i*treelog.Width:][:treelog.Width]
		}
		head, err := source.Head()
		if err != nil {
			t.Fatal(err)
		}
		if records, err := source.Records(head); err != nil || !slices.Equal(records, all) {
			t.Errorf("%+v: read %d of %d values, %v", step, len(records), len(all), err)
		}
		if got, err := source.Model(head); err != nil || !bytes.Equal(got, model) {
			t.Errorf("%+v: the model is %v, %v", step, got, err)
		}
	}
}
