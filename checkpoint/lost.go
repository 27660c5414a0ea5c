package checkpoint

import (
	"errors"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
)

// IsLost reports whether err means that a part of a checkpoint is missing or damaged.
func IsLost(err error) bool {
	if lost, ok := errors.AsType[*blob.LostError](err); ok {
		kind, _, _ := strings.Cut(lost.Key, "/")
		return kind == "checkpoints" || kind == "tables" || kind == "trainings"
	}
	return errors.As(err, new(*ChunkError))
}
