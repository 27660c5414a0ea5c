package feedback

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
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

// Board is the leader's scoreboard for rollouts: it aggregates their segments. Its methods are safe for concurrent use.
// Stored aggregates have sequence numbers that can be created only once, which fences a deposed leader from overwriting
// its successor's work (J4).
type Board struct {
	store blob.Store

	mu       sync.Mutex // guards trials
	rollouts map[string]*rolloutState
}

// NewBoard returns an empty Board.
func NewBoard(store blob.Store) *Board {
	return &Board{store: store, rollouts: make(map[string]*rolloutState)}
}

// rolloutState holds the aggregates of one rollout.
type rolloutState struct {
	mu             sync.Mutex // guards the fields below; held during blob store calls
	tally          *traffic.Tally
	comparison     *weirv1.AnswersCompared
	segments       map[string]uint64 // by gateway session, the number of the last aggregated segment
	storedSeq      uint64            // sequence number of the latest stored aggregates
	lastRead       time.Time
	lastCheckpoint time.Time
	verdict        traffic.Verdict // cached for the segments read so far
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

// Prune forgets all rollouts whose ids are not in active, and deletes their stored objects.
func (b *Board) Prune(ctx context.Context, active []string, now time.Time) error {
	ids, prefixes := make(map[string]bool), make(map[string]bool)
	for _, id := range active {
		ids[id], prefixes[rolloutPrefix(traffic.TrialHash(id))] = true, true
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
		s.reset(emptyTally)
	} else if age := now.Sub(s.lastRead); age >= 0 && age < UploadInterval/2 {
		return false, nil
	}
	for attempt := 1; ; attempt++ {
		err := s.readAll(ctx, store, rolloutPrefix(traffic.TrialHash(rollout.GetId())), now)
		if err == nil {
			s.lastRead = now
			return true, nil
		}
		// Another leader may have aggregated and deleted the segments. Start over from its aggregates.
		s.reset(emptyTally.Empty())
		if attempt == 3 || !errors.Is(err, blob.ErrNotFound) && !errors.Is(err, errDeposed) {
			return false, err
		}
	}
}

// errDeposed is returned if another leader has stored newer aggregates.
var errDeposed = errors.New("this coordinator is no longer the leader; the new leader collects the rollout's statistics")

func (s *rolloutState) reset(emptyTally *traffic.Tally) {
	s.tally, s.comparison, s.segments, s.storedSeq = emptyTally, &weirv1.AnswersCompared{}, make(map[string]uint64), 0
	s.lastRead, s.lastCheckpoint = time.Time{}, time.Time{}
}

// readAll restores the latest stored aggregates and adds the newer segments. Every checkpointInterval it stores the
// result and deletes the objects that this replaces.
func (s *rolloutState) readAll(ctx context.Context, store blob.Store, dir string, now time.Time) error {
	objects, err := store.List(ctx, dir)
	if err != nil {
		return err
	}
	var sums, segments []string // in key order, so each gateway's segments are ascending
	for _, o := range objects {
		if strings.HasPrefix(o.Key, dir+"news/") {
			segments = append(segments, o.Key)
		} else {
			sums = append(sums, o.Key)
		}
	}
	if len(sums) > 0 {
		if err := s.restore(ctx, store, sums[len(sums)-1]); err != nil {
			return err
		}
	}
	added := 0
	for _, key := range segments {
		session, number, ok := parseSegment(key)
		if !ok || number <= s.segments[session] {
			continue
		}
		if err := s.add(ctx, store, key); err != nil {
			return err
		}
		s.segments[session] = number
		added++
	}
	if s.lastCheckpoint.IsZero() {
		s.lastCheckpoint = now
	}
	if len(segments) < 2 || now.Sub(s.lastCheckpoint) < checkpointInterval {
		return nil
	}
	s.tally.Sums(now)
	if err := s.save(ctx, store, dir); err != nil {
		return err
	}
	s.lastCheckpoint = now
	for _, key := range append(sums, segments...) {
		if err := store.Delete(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

// parseSegment extracts the gateway session and the sequence number from a segment's key.
func parseSegment(key string) (session string, number uint64, ok bool) {
	session, digits, ok := strings.Cut(key[strings.LastIndexByte(key, '/')+1:], ".")
	number, err := strconv.ParseUint(digits, 10, 64)
	return session, number, ok && err == nil
}

// add aggregates one segment. A corrupt segment is counted and permanently skipped.
func (s *rolloutState) add(ctx context.Context, store blob.Store, key string) error {
	content, err := store.Get(ctx, key, maxSegmentBytes)
	if err != nil {
		return err
	}
	events := &weirv1.TrialNews{}
	if decompress(content, events) != nil {
		s.tally.AddDamaged()
		return nil
	}
	s.tally.Add(events)
	for _, c := range events.Compared {
		traffic.AddCompared(s.comparison, c)
	}
	return nil
}

// restore loads the aggregates at key if they are newer than the last ones stored or loaded.
func (s *rolloutState) restore(ctx context.Context, store blob.Store, key string) error {
	number, err := strconv.ParseUint(key[strings.LastIndexByte(key, '/')+1:], 10, 64)
	if err != nil || number <= s.storedSeq {
		return err
	}
	if s.storedSeq > 0 || len(s.segments) > 0 {
		return errDeposed
	}
	content, err := store.Get(ctx, key, maxSumsBytes)
	if err != nil {
		return err
	}
	sums := &weirv1.TrialSums{}
	if err := decompress(content, sums); err != nil {
		return fmt.Errorf("%s is damaged: %w", key, err)
	}
	s.storedSeq = number
	if err := s.tally.Restore(sums); errors.Is(err, traffic.ErrFingerprint) {
		return nil // The rollout's settings have changed, so start over with the remaining segments.
	} else if err != nil {
		return err
	}
	traffic.AddCompared(s.comparison, sums.Compared)
	maps.Copy(s.segments, sums.Segments)
	return nil
}

// save stores the aggregates under the next sequence number. It returns errDeposed if that number is taken.
func (s *rolloutState) save(ctx context.Context, store blob.Store, dir string) error {
	sums := s.tally.State()
	sums.Segments, sums.Compared = s.segments, s.comparison
	content, err := proto.Marshal(sums)
	if err != nil {
		return err
	}
	if content, err = compress(content); err != nil {
		return err
	}
	created, err := store.Create(ctx, fmt.Sprintf("%ssums/%012d", dir, s.storedSeq+1), content)
	if err != nil {
		return err
	}
	if !created {
		return errDeposed
	}
	s.storedSeq++
	return nil
}
