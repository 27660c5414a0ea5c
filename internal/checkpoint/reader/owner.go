package reader

import (
	"context"
	"errors"
	"path"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
)

// Serving processes decide who may use a checkpoint without asking the coordinators, so the team of a run is stored next
// to the descriptions of its training jobs, and is deleted with them.

const (
	ownerFile     = "team"
	maxOwnerBytes = 1 << 10
)

func ownerKey(run uint64) string { return path.Join(model.TrainingsOf(run), ownerFile) }

// SetOwner records the team of a run, unless one is recorded.
func SetOwner(ctx context.Context, store blob.Store, run uint64, team string) error {
	_, err := store.Create(ctx, ownerKey(run), []byte(team))
	return err
}

// Owner returns the team of a run, or "" if none is recorded.
func Owner(ctx context.Context, store blob.Store, run uint64) (string, error) {
	team, err := store.Get(ctx, ownerKey(run), maxOwnerBytes)
	if errors.Is(err, blob.ErrNotFound) {
		return "", nil
	}
	return string(team), err
}

// WithoutOwner returns the runs that have a described training job and no recorded team.
func WithoutOwner(ctx context.Context, store blob.Store) (runs []uint64, err error) {
	root := path.Dir(model.TrainingsOf(0)) + "/"
	objects, err := store.List(ctx, root)
	owned := make(map[uint64]bool)
	for _, object := range objects {
		number, file, _ := strings.Cut(strings.TrimPrefix(object.Key, root), "/")
		if run, err := strconv.ParseUint(number, 10, 64); err == nil {
			owned[run] = owned[run] || file == ownerFile
		}
	}
	for run, isOwned := range owned {
		if !isOwned {
			runs = append(runs, run)
		}
	}
	return runs, err
}
