package checkpoint_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
)

func TestIsLost(t *testing.T) {
	for err, want := range map[error]bool{
		blob.NotFound("checkpoints/r/train/1.json"):          true,
		blob.Damaged("tables/default/a", errors.New("hash")): true,
		&checkpoint.ChunkError{Key: "checkpoints/r/chunk"}:   true,
		blob.NotFound("models/m/model.json"):                 false,
		errors.New("train again with 'weir submit"):          false,
	} {
		if got := checkpoint.IsLost(fmt.Errorf("load: %w", err)); got != want {
			t.Errorf("%#v: got %t", err, got)
		}
	}
}
