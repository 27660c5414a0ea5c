package serve

import (
	"context"
	"slices"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
)

// maxCachedOwners bounds runOwners, which is emptied when it is full.
const maxCachedOwners = 10_000

// runOwners caches the teams of runs, which never change. The zero value is ready for use.
type runOwners struct {
	mu    sync.Mutex // guards teams
	teams map[uint64]string
}

// check rejects a checkpoint whose run belongs to none of the caller's teams, with the same error as for a missing
// checkpoint. It runs before the checkpoint is looked up, so that neither an error nor the load time reveals anything.
func (o *runOwners) check(ctx context.Context, store blob.Store, version *weirv1.ServedVersion) error {
	if len(version.GetCallerTeams()) == 0 {
		return nil
	}
	point, _ := model.ParsePoint(version.GetPoint()) // Run 0 has no owner.
	team, err := o.find(ctx, store, point.Run)
	if err == nil && !slices.Contains(version.CallerTeams, team) {
		return asNotFound(reader.NoCheckpoint(point))
	}
	return err
}

func (o *runOwners) find(ctx context.Context, store blob.Store, run uint64) (string, error) {
	o.mu.Lock()
	team, cached := o.teams[run]
	o.mu.Unlock()
	if cached {
		return team, nil
	}
	team, err := reader.Owner(ctx, store, run)
	if err != nil || team == "" {
		return "", err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.teams == nil || len(o.teams) >= maxCachedOwners {
		o.teams = make(map[uint64]string)
	}
	o.teams[run] = team
	return team, nil
}
