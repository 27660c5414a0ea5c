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
	"github.com/weir-ml/weir/internal/blob"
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
	live    *liveSums
	summary *weirv1.LiveFeedback
	records map[versionKey][]labeled
}

// Live returns the live accuracy of a deployment's versions, or nil if it has received no feedback. created is when the
// deployment was created. The caller must not modify the result.
func (b *Board) Live(ctx context.Context, deployment string, created, now time.Time) (*weirv1.LiveFeedback, error) {
	return b.liveStateOf(deployment, created).summarize(ctx, b.store, now, false)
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

// Labeled returns the sums of the labeled requests in the current stage of a canary. Only labels that arrive within window
// count, and only requests whose window has closed. It must be called regularly from the start of the stage (J18).
func (b *Board) Labeled(ctx context.Context, d *weirv1.Deployment, window time.Duration, now time.Time) (*traffic.Labeled, error) {
	s := b.liveStateOf(d.Name, d.CreatedAt.AsTime())
	s.mu.Lock()
	defer s.mu.Unlock()
	key := &weirv1.StageKey{
		Since: uint64(d.Trial.ShareAt.AsTime().UnixMicro()), Window: uint64(window.Microseconds()),
		CurrentModel: d.Model, CurrentVersion: d.Version, CandidateModel: d.Trial.Version.Model, CandidateVersion: d.Trial.Version.Version,
	}
	if err := s.refresh(ctx, b.store, now, key); err != nil {
		return nil, err
	}
	return s.live.stage.labeled(), nil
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
			_, err := b.liveStateOf(name, at).summarize(ctx, b.store, now, true)
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func deploymentPrefix(name string) string {
	return rolloutPrefix(traffic.RolloutHash(DeploymentID(name)))
}

func (s *liveState) summarize(ctx context.Context, store blob.Store, now time.Time, compact bool) (*weirv1.LiveFeedback, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !compact && s.isFresh(now) {
		return s.summary, nil
	}
	if compact {
		s.lastCheckpoint = now.Add(-checkpointInterval)
	}
	if err := s.refresh(ctx, store, now, nil); err != nil {
		return nil, err
	}
	return s.summary, nil
}

// refresh reads the new segments. If key is not nil, they also count for that stage of a canary. The caller holds mu.
func (s *liveState) refresh(ctx context.Context, store blob.Store, now time.Time, key *weirv1.StageKey) error {
	if s.live != nil {
		s.live.watch(key, now)
	}
	err := s.read(ctx, store, deploymentPrefix(s.name), now, func() aggregates {
		s.live = &liveSums{join: newJoin(s.created)}
		s.live.watch(key, now)
		return s.live
	})
	if err != nil {
		return fmt.Errorf("feedback of deployment %s: %w", s.name, err)
	}
	s.live.expire(now)
	s.summary, s.records = s.live.join.summary(now)
	return nil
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
