package feedback

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/traffic"
)

// maxCachedDeployments bounds the deployments whose requests are in memory. Others are read from the store on demand.
const maxCachedDeployments = 8

// liveState holds the predictions and feedback of one deployment.
type liveState struct {
	name    string
	created time.Time

	mu sync.Mutex // guards the fields below; held during blob store calls
	segmentReader
	join    *join
	summary *weirv1.LiveFeedback
	records map[versionKey][]labeled
}

// Live returns the live accuracy of a deployment's versions, or nil if it has received no feedback. created is when the
// deployment was created. The caller must not modify the result.
func (b *Board) Live(ctx context.Context, deployment string, created, now time.Time) (*weirv1.LiveFeedback, error) {
	return b.readLive(ctx, deployment, created, now, false)
}

// Compare compares a deployment's current version with the candidate of its rollout, by the feedback that Live has read.
// It returns nil unless both have labeled records.
func (b *Board) Compare(deployment string, created time.Time, current *weirv1.ServedVersion, rollout *weirv1.Trial) *weirv1.LiveComparison {
	s := b.liveStateOf(deployment, created)
	s.mu.Lock()
	defer s.mu.Unlock()
	recordsOf := func(v *weirv1.ServedVersion) []labeled { return s.records[versionKey{v.GetModel(), v.GetVersion()}] }
	return compareVersions(recordsOf(current), recordsOf(rollout.GetVersion()), rollout)
}

// Compact replaces the segments of deployments with their aggregates. This bounds the stored data of deployments that are
// never queried. created has the creation time of each deployment, by name.
func (b *Board) Compact(ctx context.Context, created map[string]time.Time, now time.Time) error {
	objects, err := b.store.List(ctx, prefix)
	if err != nil || len(objects) == 0 {
		return err
	}
	numSegments := make(map[string]int)
	for _, o := range objects {
		if dir, _, isSegment := strings.Cut(o.Key, segmentDir); isSegment {
			numSegments[dir]++
		}
	}
	var errs []error
	for name, at := range created {
		if numSegments[deploymentPrefix(name)] > 1 && ctx.Err() == nil {
			_, err := b.readLive(ctx, name, at, now, true)
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func deploymentPrefix(name string) string {
	return rolloutPrefix(traffic.RolloutHash(DeploymentID(name)))
}

func (b *Board) readLive(ctx context.Context, name string, created, now time.Time, compact bool) (*weirv1.LiveFeedback, error) {
	s := b.liveStateOf(name, created)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !compact && s.isFresh(now) {
		return s.summary, nil
	}
	if compact {
		s.lastCheckpoint = now.Add(-checkpointInterval)
	}
	err := s.read(ctx, b.store, deploymentPrefix(name), now, func() aggregates {
		s.join = newJoin(created)
		return s.join
	})
	if err != nil {
		return nil, fmt.Errorf("feedback of deployment %s: %w", name, err)
	}
	s.join.expire(now)
	s.summary, s.records = s.join.summary(now)
	return s.summary, nil
}

// liveStateOf returns the cached state of a deployment, and evicts the least recently used one if necessary.
func (b *Board) liveStateOf(name string, created time.Time) *liveState {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := &liveState{name: name, created: created}
	if i := slices.IndexFunc(b.deployments, func(s *liveState) bool { return s.name == name }); i >= 0 {
		if b.deployments[i].created.Equal(created) {
			s = b.deployments[i]
		}
		b.deployments = slices.Delete(b.deployments, i, i+1)
	} else if len(b.deployments) == maxCachedDeployments {
		b.deployments = slices.Delete(b.deployments, 0, 1)
	}
	b.deployments = append(b.deployments, s)
	return s
}
