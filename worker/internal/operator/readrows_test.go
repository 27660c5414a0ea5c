package operator

import (
	"context"
	"testing"

	"github.com/weir-ml/weir/internal/model/rowfile"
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
	const dimension = 1000
	var keys []uint64
	for !rowfile.IsLarge(int64(len(keys)), dimension) {
		keys = append(keys, uint64(len(keys)))
	}
	rows, unknown, release, err := readRows(t.Context(), keysAsRows{dimension}, keys, dimension)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	for i, key := range keys {
		if last := rows[(i+1)*dimension-1]; last != float32(key) || unknown[i] != (key%7 == 0) {
			t.Fatalf("key %d: the row ends with %v, and unknown is %t", key, last, unknown[i])
		}
	}
}
