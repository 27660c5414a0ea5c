package operator

import (
	"context"
	"strconv"
	"testing"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
)

// keysAsRows is a table whose rows end with their key. It lacks the multiples of 7.
type keysAsRows struct{ dimension int }

func (k keysAsRows) ReadRows(_ context.Context, dst []float32, keys []uint64, unknown func(int)) error {
	for i, key := range keys {
		dst[(i+1)*k.dimension-1] = float32(key)
		if key%7 == 0 {
			unknown(i)
		}
	}
	return nil
}

func TestManyRowsInUseAreMapped(t *testing.T) {
	for _, dimensions := range [][]int{{1000}, {1000, 3}} {
		layout := &model.Layout{Tensors: []model.TensorShape{{Name: "bias", Shape: []int{1}}}}
		var readers []model.RowReader
		for i, dimension := range dimensions {
			layout.Embeddings = append(layout.Embeddings, model.Embedding{Name: strconv.Itoa(i), Category: "city", Dimension: dimension, Table: i})
			readers = append(readers, keysAsRows{dimension})
		}
		b := &model.Bundle{
			Spec:   model.Spec{Program: &model.Program{Class: "net:Net", Layout: layout}},
			Schema: model.Schema{Label: "late", Categories: []string{"city"}, Classes: []string{"no", "yes"}},
		}
		b.SetRowReaders(readers)
		m, err := model.New(b.Spec, b.Schema)
		if err != nil {
			t.Fatal(err)
		}
		var keys []uint64
		for !rowfile.IsLarge(rowfile.TableBytes(int64(len(keys)), dimensions[0])) {
			keys = append(keys, uint64(len(keys)))
		}
		rows, err := readRows(t.Context(), b, m, keys, nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(rows.release)
		values := rows.values
		for _, dimension := range dimensions {
			for i, key := range keys {
				if last := values[(i+1)*dimension-1]; last != float32(key) || rows.unknown[i] != (key%7 == 0) {
					t.Fatalf("dimension %d, key %d: the row ends with %v, and unknown is %t", dimension, key, last, rows.unknown[i])
				}
			}
			values = values[len(keys)*dimension:]
		}
	}
}
