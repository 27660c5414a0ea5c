package warmstart

import (
	"math/rand/v2"
	"path"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
	"github.com/weir-ml/weir/model/sparse"
)

func TestEveryRowOfTheRowFilesReachesItsPartition(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	r, all, want := rand.New(rand.NewPCG(1, 1)), sparse.Rows{Width: 1}, map[uint64]float32{}
	for range 1000 {
		key, value := r.Uint64(), r.Float32()
		all.Keys, all.Values, want[key] = append(all.Keys, key), append(all.Values, value), value
	}
	linear, err := model.New(model.Spec{}, model.Schema{Categories: []string{"city"}, Classes: []string{"no", "yes"}})
	if err != nil {
		t.Fatal(err)
	}
	table := &rowfile.Table{Dimension: 1, Files: make([]rowfile.Entry, 5)}
	s := Start{Model: &Model{store: store, exportDir: "models/m/0", model: linear}, rowFiles: []*rowfile.Table{table}}
	source := func(yield func(*sparse.Rows, error) bool) { yield(&all, nil) }
	err = rowdisk.Sort(t.Context(), t.TempDir(), source, 1, len(table.Files), func(i int, content []byte) (err error) {
		if table.Files[i], err = rowfile.Describe(content); err != nil {
			return err
		}
		return store.Put(t.Context(), path.Join(s.exportDir, table.Name(i)), content)
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, partitions := range []int{1, 3, 5, 12} {
		found := 0
		for p := range partitions {
			for rows, err := range s.baseRows(t.Context(), 0, p, partitions) {
				if err != nil {
					t.Fatal(err)
				}
				for i, key := range rows.Keys {
					if sparse.Partition(key, partitions) == p && rows.Values[i] == want[key] && rows.Counts[i] == 1 {
						found++
					}
				}
			}
		}
		if found != len(want) {
			t.Errorf("%d partitions received %d of %d rows", partitions, found, len(want))
		}
	}
}
