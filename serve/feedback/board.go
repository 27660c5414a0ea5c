package feedback

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/serve/traffic"
)

// UploadInterval is how often segments are uploaded to the blob store. It bounds the data lost with a disk.
const UploadInterval = 10 * time.Second

const (
	// checkpointInterval is how often the aggregates are stored and the segments that they include are deleted.
	checkpointInterval = 5 * time.Minute
	// finishedRetention is how long the objects of a finished rollout are kept. The delay protects a rollout that has
	// just started and is not yet in the caller's list.
	finishedRetention = time.Hour

	maxSegmentBytes = 256 << 20
	maxSumsBytes    = 1 << 30
)

// Board is the leader's scoreboard for rollouts and deployments: it aggregates their segments. It is safe for
// concurrent use.
//
// Stored aggregates have sequence numbers that can be created only once, which fences a deposed leader from overwriting
// its successor's work (J4).
type Board struct {
	store blob.Store

	mu          sync.Mutex // guards the fields below
	rollouts    map[string]*rolloutState
	deployments []*liveState // most recently used last
}

// NewBoard returns an empty Board.
func NewBoard(store blob.Store) *Board {
	return &Board{store: store, rollouts: make(map[string]*rolloutState)}
}

// rolloutState holds the aggregates of one rollout.
type rolloutState struct {
	mu sync.Mutex // guards the fields below; held during blob store calls
	segmentReader
	rolloutSums
	verdict traffic.Verdict // cached for the segments read so far
}

// Verdict evaluates a rollout by the metric of its A/B test or canary, or by traffic.DefaultMetric if it has neither.
// since is when the rollout got its current share. Keys served earlier are excluded, because they may have changed
// arms.
func (b *Board) Verdict(ctx context.Context, rollout *weirv1.Trial, since, now time.Time) (traffic.Verdict, error) {
	if rollout.GetShadow() {
		return traffic.Verdict{}, errors.New("a shadow rollout has no verdict, because clients never receive its predictions; call Board.Differences instead")
	}
	plan, err := traffic.ParsePlan(rollout.GetPlan())
	if err != nil {
		return traffic.Verdict{}, err
	}
	test := traffic.DefaultTest()
	switch {
	case plan.Test != nil:
		test = *plan.Test
	case plan.Canary != nil && plan.Canary.Metric != "":
		test = plan.Canary.Test()
	}
	s := b.stateOf(rollout)
	s.mu.Lock()
	defer s.mu.Unlock()
	refreshed, err := s.refresh(ctx, b.store, rollout, traffic.NewTally(test, rollout.GetShare(), since), now)
	if err != nil {
		return traffic.Verdict{}, fmt.Errorf("verdict of rollout %s: %w", rollout.GetId(), err)
	}
	if refreshed {
		s.verdict = traffic.Evaluate(test, rollout.GetShare(), s.tally.Sums(now))
	}
	return s.verdict, nil
}

// Differences summarizes how the predictions of a shadow candidate differ from those of the current version.
func (b *Board) Differences(ctx context.Context, rollout *weirv1.Trial, now time.Time) (traffic.Differences, error) {
	if !rollout.GetShadow() {
		return traffic.Differences{}, errors.New("only shadow rollouts compare individual predictions; call Board.Verdict instead")
	}
	s := b.stateOf(rollout)
	s.mu.Lock()
	defer s.mu.Unlock()
	// A shadow candidate serves no keys, so the share is irrelevant.
	if _, err := s.refresh(ctx, b.store, rollout, traffic.NewTally(traffic.DefaultTest(), 0, time.Time{}), now); err != nil {
		return traffic.Differences{}, fmt.Errorf("differences of rollout %s: %w", rollout.GetId(), err)
	}
	return traffic.Describe(proto.CloneOf(s.comparison)), nil
}

func (b *Board) stateOf(rollout *weirv1.Trial) *rolloutState {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.rollouts[rollout.GetId()]
	if s == nil {
		s = &rolloutState{}
		b.rollouts[rollout.GetId()] = s
	}
	return s
}

// Prune forgets all rollouts whose ids are not in active, and deletes their stored objects. active must also have
// the DeploymentID of each deployment.
func (b *Board) Prune(ctx context.Context, active []string, now time.Time) error {
	ids, prefixes := make(map[string]bool), make(map[string]bool)
	for _, id := range active {
		ids[id], prefixes[rolloutPrefix(traffic.RolloutHash(id))] = true, true
	}
	b.mu.Lock()
	maps.DeleteFunc(b.rollouts, func(id string, _ *rolloutState) bool { return !ids[id] })
	b.mu.Unlock()
	objects, err := b.store.List(ctx, prefix)
	if err != nil {
		return fmt.Errorf("delete feedback of finished rollouts: %w", err)
	}
	for _, o := range objects {
		if len(o.Key) > len(rolloutPrefix(0)) && !prefixes[o.Key[:len(rolloutPrefix(0))]] && now.Sub(o.Modified) > finishedRetention {
			if err := b.store.Delete(ctx, o.Key); err != nil {
				return fmt.Errorf("delete feedback of finished rollouts: %w", err)
			}
		}
	}
	return nil
}

// refresh reads new segments. It returns false without reading if it ran recently. emptyTally is an empty tally with
// the required settings.
func (s *rolloutState) refresh(ctx context.Context, store blob.Store, rollout *weirv1.Trial, emptyTally *traffic.Tally, now time.Time) (bool, error) {
	if s.tally == nil || s.tally.Fingerprint() != emptyTally.Fingerprint() {
		s.segmentReader = segmentReader{}
	} else if s.isFresh(now) {
		return false, nil
	}
	err := s.read(ctx, store, rolloutPrefix(traffic.RolloutHash(rollout.GetId())), now, func() aggregates {
		s.rolloutSums = rolloutSums{emptyTally.Empty(), &weirv1.AnswersCompared{}}
		return &s.rolloutSums
	})
	return err == nil, err
}

// rolloutSums are the aggregates of a rollout.
type rolloutSums struct {
	tally      *traffic.Tally
	comparison *weirv1.AnswersCompared
}

func (s *rolloutSums) add(events *weirv1.TrialNews) {
	s.tally.Add(events)
	for _, c := range events.Compared {
		traffic.AddCompared(s.comparison, c)
	}
}

func (s *rolloutSums) addDamaged() { s.tally.AddDamaged() }

func (s *rolloutSums) state(segments map[string]uint64, now time.Time) proto.Message {
	s.tally.Sums(now)
	sums := s.tally.State()
	sums.Segments, sums.Compared = segments, s.comparison
	return sums
}

func (s *rolloutSums) restore(content []byte) (segments map[string]uint64, err error) {
	sums := &weirv1.TrialSums{}
	if err := decompress(content, sums); err != nil {
		return nil, err
	}
	if err := s.tally.Restore(sums); errors.Is(err, traffic.ErrFingerprint) {
		return nil, nil // The rollout's settings have changed, so start over with the remaining segments.
	} else if err != nil {
		return nil, err
	}
	traffic.AddCompared(s.comparison, sums.Compared)
	return sums.Segments, nil
}
