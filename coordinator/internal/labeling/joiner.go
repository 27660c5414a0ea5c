package labeling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strconv"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/state/access"
	"google.golang.org/protobuf/proto"
)

const (
	// keepTime is how long feedback outlives its window, for requests whose upload is delayed.
	keepTime = 10 * time.Minute
	// maxRoundBytes is the size of logged records at which a round stops closing further segments.
	maxRoundBytes  = 32 << 20
	maxObjectBytes = 256 << 20
)

var errDeposed = errors.New("another leader has closed windows in the meantime")

// joiner runs the join of one deployment. Requests stay in the store until their window closes, so only feedback is
// held in memory. It is not safe for concurrent use, and must be discarded after an error.
type joiner struct {
	*join
	store, teamStore blob.Store
	name, dir        string
	segments         map[string]*segment // by name
	commits          map[uint64]uint64   // the time of each stored commit, by number
	last             uint64              // the number of the newest commit
	watermarks       watermarks
	recent           recentFiles
	// problem names the nodes that the last round waited for or gave up on.
	problem string
}

// segment describes a journal segment that has been read.
type segment struct {
	name string
	// firstRequest is the time of the segment's first request, latest is the time of its last event, and due is the end
	// of its last window.
	firstRequest, latest, due uint64
	isClosed                  bool
}

// storeOf returns a store that records the deployment's team as the owner of new objects.
func storeOf(store blob.Store, d *weirv1.Deployment) blob.Store {
	return scope.New(store, &weirv1.TaskScope{Team: access.TeamName(d.GetTeam())})
}

// openJoiner restores the join of a deployment from its commits and the segments that they name.
func openJoiner(ctx context.Context, store blob.Store, d *weirv1.Deployment) (*joiner, error) {
	j := &joiner{
		join: newJoin(), store: store, teamStore: storeOf(store, d), name: d.GetName(), dir: Dir(d), watermarks: newWatermarks(),
		segments: make(map[string]*segment), commits: make(map[uint64]uint64),
	}
	numbers, err := j.listCommits(ctx)
	if err != nil {
		return nil, err
	}
	stored, err := store.List(ctx, j.dir+feedback.LabelSegmentDir)
	if err != nil {
		return nil, err
	}
	exists := make(map[string]bool)
	for _, o := range stored {
		exists[path.Base(o.Key)] = true
	}
	c := new(weirv1.LabelCommit)
	for _, j.last = range numbers {
		content, err := store.Get(ctx, j.commitKey(j.last), maxObjectBytes)
		if err == nil {
			err = proto.Unmarshal(content, c)
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", j.commitKey(j.last), err)
		}
		if err := j.replay(ctx, c, exists); err != nil {
			return nil, err
		}
	}
	if c.Totals != nil {
		j.incompleteUntil = max(j.incompleteUntil, c.IncompleteUntil)
		j.expire(c.Horizon)
		c.Totals.Pending, j.totals = j.totals.Pending, c.Totals
	}
	maps.Copy(j.watermarks.active, c.ActiveNodes)
	j.recent.after = max(j.last, 1) - 1
	return j, j.publish(ctx, c) // The previous leader may have stopped just after its commit.
}

// replay repeats the effect of a commit on the feedback in memory.
func (j *joiner) replay(ctx context.Context, c *weirv1.LabelCommit, exists map[string]bool) error {
	j.commits[j.last] = c.Time
	for _, name := range c.Read {
		if !exists[name] {
			continue
		}
		events, _, err := j.read(ctx, name)
		if err != nil {
			return err
		}
		j.segments[name] = describe(name, events)
		j.receive(events)
	}
	for _, name := range c.Closed {
		if j.segments[name] == nil && exists[name] {
			j.segments[name] = &segment{name: name} // Its feedback has expired.
		}
		if s := j.segments[name]; s != nil {
			s.isClosed = true
		}
	}
	for _, id := range c.Ids {
		j.take(id)
		j.markClosed(id)
	}
	return nil
}

func (j *joiner) commitKey(number uint64) string {
	return fmt.Sprintf("%s%s%012d", j.dir, commitDir, number)
}

func (j *joiner) listCommits(ctx context.Context) (numbers []uint64, err error) {
	objects, err := j.store.List(ctx, j.dir+commitDir)
	for _, o := range objects {
		if number, err := strconv.ParseUint(path.Base(o.Key), 10, 64); err == nil {
			numbers = append(numbers, number)
		}
	}
	return numbers, err
}

// read returns the events of a segment. A damaged segment has no events.
func (j *joiner) read(ctx context.Context, name string) (events *weirv1.LabelEvents, isDamaged bool, err error) {
	content, err := j.store.Get(ctx, j.dir+feedback.LabelSegmentDir+name, maxObjectBytes)
	if err != nil && !errors.Is(err, blob.ErrTooLarge) && !errors.Is(err, blob.ErrDamaged) {
		return nil, false, err
	}
	if err == nil {
		events, err = feedback.DecodeLabelSegment(content)
	}
	if err != nil {
		return new(weirv1.LabelEvents), true, nil
	}
	return events, false, nil
}

func describe(name string, events *weirv1.LabelEvents) *segment {
	s := &segment{name: name, firstRequest: math.MaxUint64}
	for _, r := range events.Requests {
		s.firstRequest = min(s.firstRequest, r.Time)
		s.latest = max(s.latest, r.Time)
		s.due = max(s.due, r.Time+uint64(longestWindow(r.Labels).Microseconds()))
	}
	for _, f := range events.Outcomes {
		s.latest = max(s.latest, f.Time)
	}
	return s
}

func longestWindow(labels []*weirv1.LabelWindow) (longest time.Duration) {
	for _, w := range labels {
		longest = max(longest, time.Duration(w.WindowMs)*time.Millisecond)
	}
	return longest
}

func micros(t time.Time) uint64 { return uint64(max(t.UnixMicro(), 0)) }

// round reads the new segments, closes those that are due, and commits the result. window is the deployment's longest
// label window. The watermarks of the gateways must have been taken before the call. hasMore reports whether further
// segments are due.
func (j *joiner) round(ctx context.Context, now time.Time, window time.Duration, gateways map[string]Gateway) (hasMore bool, err error) {
	c := &weirv1.LabelCommit{Time: micros(now)}
	if err := j.readNew(ctx, c); err != nil {
		return false, err
	}
	complete, awaited, lost := j.watermarks.advance(now, gateways)
	j.problem = ""
	if len(lost) > 0 {
		j.incompleteUntil = max(j.incompleteUntil, micros(now))
		j.problem = fmt.Sprintf("Requests are left out, because node %s has not uploaded the feedback that its gateway may have accepted.", lost[0])
	}
	horizon := micros(time.UnixMicro(int64(complete)).Add(-window - keepTime))
	var t table
	var bytes int
	for _, s := range slices.SortedFunc(maps.Values(j.segments), func(a, b *segment) int {
		return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.name, b.name))
	}) {
		isDue := s.due <= complete
		if !s.isClosed && !isDue && s.due <= micros(now.Add(-feedback.LabelDelay)) && len(awaited) > 0 {
			j.problem = fmt.Sprintf("Labeling waits up to 10 minutes for node %s, whose gateway may have accepted feedback.", awaited[0])
		}
		switch {
		case s.isClosed:
		case !isDue || bytes >= maxRoundBytes:
			horizon, hasMore = min(horizon, s.firstRequest), hasMore || isDue
		default:
			n, err := j.closeSegment(ctx, s, &t, c)
			if err != nil {
				return false, err
			}
			bytes += n
		}
	}
	isExpired := func(s *segment) bool { return s.isClosed && s.latest < horizon }
	if len(c.Read)+len(c.Closed) == 0 && !slices.ContainsFunc(slices.Collect(maps.Values(j.segments)), isExpired) {
		return false, nil
	}
	j.expire(horizon)
	if err := j.commit(ctx, c, &t); err != nil {
		return false, err
	}
	return hasMore, j.prune(ctx)
}

func (j *joiner) readNew(ctx context.Context, c *weirv1.LabelCommit) error {
	objects, err := j.store.List(ctx, j.dir+feedback.LabelSegmentDir)
	if err != nil {
		return err
	}
	for _, o := range objects {
		name := path.Base(o.Key)
		if j.segments[name] != nil {
			continue
		}
		events, isDamaged, err := j.read(ctx, name)
		if err != nil {
			return err
		}
		if isDamaged {
			j.totals.DamagedSegments++
		}
		j.receive(events)
		j.segments[name] = describe(name, events)
		j.watermarks.observe(events, j.segments[name].latest)
		c.Read = append(c.Read, name)
		c.Time = max(c.Time, j.segments[name].latest)
	}
	return nil
}

// closeSegment adds the requests of a segment to t, and returns their size.
func (j *joiner) closeSegment(ctx context.Context, s *segment, t *table, c *weirv1.LabelCommit) (bytes int, err error) {
	s.isClosed, c.Closed = true, append(c.Closed, s.name)
	if s.due == 0 { // It has no requests.
		return 0, nil
	}
	events, isDamaged, err := j.read(ctx, s.name)
	if err != nil {
		return 0, err
	}
	if isDamaged {
		j.totals.DamagedSegments++
	}
	for _, r := range events.Requests {
		if id, ok := j.close(r, t); ok {
			c.Ids, bytes = append(c.Ids, id), bytes+len(r.Records)
		}
	}
	return bytes, nil
}

// commit stores the file, the commit record and the index entry, in that order. The result is final once the commit
// record is stored; a later leader can write the index entry again.
func (j *joiner) commit(ctx context.Context, c *weirv1.LabelCommit, t *table) error {
	if len(t.rows) > 0 {
		content, err := t.encode()
		if err != nil { // A retry would fail in the same way, and block all later windows.
			j.totals.LostRequests += uint64(len(c.Ids))
		} else {
			ref, err := cas.New(j.teamStore).Put(ctx, content)
			if err != nil {
				return err
			}
			c.File = fmt.Sprintf(indexFormat, j.last+1, len(t.rows), ref.Bytes, ref.Digest)
			j.totals.Files++
			j.totals.Records += uint64(len(t.rows))
		}
	}
	c.Horizon, c.IncompleteUntil, c.Totals, c.ActiveNodes = j.horizon, j.incompleteUntil, j.status(), j.watermarks.active
	content, err := proto.Marshal(c)
	if err != nil {
		return err
	}
	// Old commits are deleted, so Create alone would not stop a leader that was paused for long.
	if numbers, err := j.listCommits(ctx); err != nil || (len(numbers) > 0 && numbers[len(numbers)-1] != j.last) {
		return cmp.Or(err, errDeposed)
	}
	if created, err := j.store.Create(ctx, j.commitKey(j.last+1), content); !created {
		return cmp.Or(err, errDeposed)
	}
	j.last++
	j.commits[j.last] = c.Time
	return j.publish(ctx, c)
}

func (j *joiner) publish(ctx context.Context, c *weirv1.LabelCommit) error {
	j.recent.through = j.last
	if c.File == "" {
		return nil
	}
	f, err := parseEntry(j.name, c.File)
	if err != nil {
		return err
	}
	j.recent.files = append(j.recent.files, f)
	if len(j.recent.files) > maxRecentFiles {
		j.recent.after = j.recent.files[0].Number
		j.recent.files = j.recent.files[1:]
	}
	_, err = j.store.Create(ctx, j.dir+IndexDir+c.File, nil)
	return err
}

// prune deletes the segments before the horizon, and then the commits that name only such segments.
func (j *joiner) prune(ctx context.Context) error {
	for name, s := range j.segments {
		if s.isClosed && s.latest < j.horizon {
			if err := j.store.Delete(ctx, j.dir+feedback.LabelSegmentDir+name); err != nil {
				return err
			}
			delete(j.segments, name)
		}
	}
	for _, number := range slices.Sorted(maps.Keys(j.commits)) {
		if number == j.last || j.commits[number] >= j.horizon {
			break
		}
		if err := j.store.Delete(ctx, j.commitKey(number)); err != nil {
			return err
		}
		delete(j.commits, number)
	}
	return nil
}
