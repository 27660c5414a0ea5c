package feedback

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// aggregates summarize the segments of a rollout or a deployment.
type aggregates interface {
	add(events *weirv1.TrialNews)
	// addDamaged counts a segment that cannot be read.
	addDamaged()
	// state returns the message to store. segments identifies the segments that it includes.
	state(segments map[string]uint64, now time.Time) proto.Message
	// restore loads a stored state into empty aggregates. It ignores one that was computed with other settings.
	restore(content []byte) (segments map[string]uint64, err error)
}

// segmentReader adds each segment of a directory to aggregates exactly once (J4). The zero value has read nothing.
type segmentReader struct {
	sums           aggregates
	segments       map[string]uint64 // by writer session, the number of the last aggregated segment
	storedSeq      uint64            // sequence number of the latest stored aggregates
	lastRead       time.Time
	lastCheckpoint time.Time
}

// errDeposed is returned if another leader has stored newer aggregates.
var errDeposed = errors.New("this coordinator is no longer the leader; the new leader collects the rollout's statistics")

// isFresh reports whether the last read is too recent to repeat.
func (s *segmentReader) isFresh(now time.Time) bool {
	age := now.Sub(s.lastRead)
	return age >= 0 && age < UploadInterval/2
}

// read brings the aggregates up to date. It calls empty whenever it starts over.
func (s *segmentReader) read(ctx context.Context, store blob.Store, dir string, now time.Time, empty func() aggregates) error {
	for attempt := 1; ; attempt++ {
		if s.sums == nil {
			s.sums, s.segments = empty(), make(map[string]uint64)
		}
		err := s.readAll(ctx, store, dir, now)
		if err == nil {
			s.lastRead = now
			return nil
		}
		// Another leader may have aggregated and deleted the segments. Start over from its aggregates.
		*s = segmentReader{}
		if attempt == 3 || (!errors.Is(err, blob.ErrNotFound) && !errors.Is(err, errDeposed)) {
			return err
		}
	}
}

// readAll restores the latest stored aggregates and adds the newer segments. Every checkpointInterval it stores the
// result and deletes the objects that this replaces.
func (s *segmentReader) readAll(ctx context.Context, store blob.Store, dir string, now time.Time) error {
	objects, err := store.List(ctx, dir)
	if err != nil {
		return err
	}
	var sums, segments []string // in key order, so each writer's segments are ascending
	for _, o := range objects {
		if strings.HasPrefix(o.Key, dir+segmentDir) {
			segments = append(segments, o.Key)
		} else {
			sums = append(sums, o.Key)
		}
	}
	if len(sums) > 0 {
		if err := s.load(ctx, store, sums[len(sums)-1]); err != nil {
			return err
		}
	}
	for _, key := range segments {
		session, number, ok := parseSegment(key)
		if !ok || number <= s.segments[session] {
			continue
		}
		if err := s.addSegment(ctx, store, key); err != nil {
			return err
		}
		s.segments[session] = number
	}
	if s.lastCheckpoint.IsZero() {
		s.lastCheckpoint = now
	}
	if len(segments) < 2 || now.Sub(s.lastCheckpoint) < checkpointInterval {
		return nil
	}
	if err := s.save(ctx, store, dir, now); err != nil {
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

// parseSegment extracts the writer's session and the sequence number from a segment's key.
func parseSegment(key string) (session string, number uint64, ok bool) {
	session, digits, ok := strings.Cut(key[strings.LastIndexByte(key, '/')+1:], ".")
	number, err := strconv.ParseUint(digits, 10, 64)
	return session, number, ok && err == nil
}

// addSegment aggregates one segment. A corrupt segment is counted and permanently skipped.
func (s *segmentReader) addSegment(ctx context.Context, store blob.Store, key string) error {
	content, err := store.Get(ctx, key, maxSegmentBytes)
	if err != nil && !errors.Is(err, blob.ErrDamaged) {
		return err
	}
	events := &weirv1.TrialNews{}
	if err != nil || decompress(content, events) != nil {
		s.sums.addDamaged()
		return nil
	}
	s.sums.add(events)
	return nil
}

// load restores the aggregates at key if they are newer than the last ones stored or loaded.
func (s *segmentReader) load(ctx context.Context, store blob.Store, key string) error {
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
	segments, err := s.sums.restore(content)
	if err != nil {
		return fmt.Errorf("%s is damaged: %w", key, err)
	}
	s.storedSeq = number
	maps.Copy(s.segments, segments)
	return nil
}

// save stores the aggregates under the next sequence number. It returns errDeposed if that number is taken.
func (s *segmentReader) save(ctx context.Context, store blob.Store, dir string, now time.Time) error {
	content, err := proto.Marshal(s.sums.state(s.segments, now))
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
