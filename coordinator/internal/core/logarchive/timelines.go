package logarchive

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

const (
	endedPrefix = root + "ended/"
	// byAdmin takes the place of the successor in the ending of a retired timeline.
	byAdmin Timeline = "retired"
	// revokedOn, followed by a timeline, takes the place of the successor once that timeline has applied the revocations of a
	// retired one.
	revokedOn Timeline = "revoked-on-"
	// copyTolerance is how far a copy of the store may have moved the modification times in the archive apart.
	copyTolerance = time.Hour
)

// ending records the index at which a timeline stood when a restore replaced it or an admin retired it. An entry beyond
// that index proves that the timeline has continued (LA9). Times cannot prove it, because a copy of the store changes them.
type ending struct {
	timeline  Timeline
	index     uint64
	successor Timeline
}

func (e ending) write(ctx context.Context, store blob.Store) error {
	if err := store.Put(ctx, fmt.Sprintf("%s%s.%d.%s", endedPrefix, e.timeline, e.index, e.successor), nil); err != nil {
		return fmt.Errorf("record the end of timeline %s: %w", e.timeline, err)
	}
	return nil
}

func parseEnding(key string) (ending, bool) {
	rest, ok := strings.CutPrefix(key, endedPrefix)
	parts := strings.Split(rest, ".")
	if !ok || len(parts) != 3 {
		return ending{}, false
	}
	index, err := strconv.ParseUint(parts[1], 10, 64)
	return ending{Timeline(parts[0]), index, Timeline(parts[2])}, err == nil
}

// tip is the end of what the archive has of a timeline.
type tip struct {
	index       uint64
	writtenAt   time.Time
	hasSnapshot bool
}

func (l *Listing) tips(cluster string) map[Timeline]tip {
	tips := make(map[Timeline]tip)
	for _, o := range l.objects {
		if o.stream.Timeline.Cluster() != cluster {
			continue
		}
		t := tips[o.stream.Timeline]
		t.index = max(t.index, o.last)
		t.hasSnapshot = t.hasSnapshot || o.kind == kindSnapshot
		if o.Modified.After(t.writtenAt) {
			t.writtenAt = o.Modified
		}
		tips[o.stream.Timeline] = t
	}
	return tips
}

// OpenTimelines returns the restorable timelines of a cluster that are neither replaced nor retired, sorted. There are
// several if a restored copy and its original have both been written.
func (l *Listing) OpenTimelines(cluster string) []Timeline { return l.openAmong(l.tips(cluster)) }

// OtherOpenTimelines returns the open timelines beside one that is running, and may not have written a snapshot yet.
func (l *Listing) OtherOpenTimelines(running Timeline, now time.Time) []Timeline {
	tips := l.tips(running.Cluster())
	if !tips[running].hasSnapshot {
		tips[running] = tip{writtenAt: now, hasSnapshot: true}
	}
	return slices.DeleteFunc(l.openAmong(tips), func(timeline Timeline) bool { return timeline == running })
}

func (l *Listing) openAmong(tips map[Timeline]tip) []Timeline {
	// These replace no timeline either: their coordinator never started, or they were a mistake.
	maps.DeleteFunc(tips, func(timeline Timeline, t tip) bool { return !t.hasSnapshot || l.hasEnded(timeline, t.index, byAdmin) })
	return slices.DeleteFunc(slices.Sorted(maps.Keys(tips)), func(timeline Timeline) bool { return l.isReplaced(timeline, tips) })
}

func (l *Listing) hasEnded(timeline Timeline, lastIndex uint64, successor Timeline) bool {
	return slices.ContainsFunc(l.endings, func(e ending) bool {
		return e.timeline == timeline && e.successor == successor && e.index >= lastIndex
	})
}

func (l *Listing) isReplaced(timeline Timeline, tips map[Timeline]tip) bool {
	for successor, later := range tips {
		if l.hasEnded(timeline, tips[timeline].index, successor) {
			return true
		}
		// A restore by a release before 1.2.0, or without access to the store, has recorded no endings.
		hasEndings := slices.ContainsFunc(l.endings, func(e ending) bool { return e.successor == successor })
		if !hasEndings && timeline.precedes(successor) && tips[timeline].writtenAt.Sub(later.writtenAt) < copyTolerance {
			return true
		}
	}
	return false
}

// ReplaceTimelines records that successor replaces all listed timelines of its cluster, as far as they are listed.
func (l *Listing) ReplaceTimelines(ctx context.Context, store blob.Store, successor Timeline) error {
	for timeline, t := range l.tips(successor.Cluster()) {
		if err := (ending{timeline, t.index, successor}).write(ctx, store); err != nil {
			return err
		}
	}
	return nil
}

// Retire records that a timeline is abandoned, until it is written again. It returns the timelines that remain open.
func (l *Listing) Retire(ctx context.Context, store blob.Store, timeline Timeline) ([]Timeline, error) {
	t, ok := l.tips(timeline.Cluster())[timeline]
	if !ok {
		return nil, errUnknownTimeline(timeline)
	}
	end := ending{timeline, t.index, byAdmin}
	after := Listing{objects: l.objects, endings: append(slices.Clone(l.endings), end)}
	remaining := after.OpenTimelines(timeline.Cluster())
	if len(remaining) == 0 {
		return nil, fmt.Errorf("timeline %s: it is the only one from which the cluster can be restored; check --timeline", timeline)
	}
	return remaining, end.write(ctx, store)
}

// Retirement is a retired timeline whose revocations a running one has yet to apply.
type Retirement struct {
	Timeline Timeline
	// NumRestores is how many of the store's latest restores include the one at which the two timelines diverged.
	NumRestores int
	receipt     ending
}

// PendingRetirements returns the retirements that a running timeline has not acknowledged.
func (l *Listing) PendingRetirements(running Timeline) (pending []Retirement) {
	for _, e := range l.endings {
		receipt := ending{e.timeline, e.index, revokedOn + running}
		isOther := e.timeline != running && e.timeline.Cluster() == running.Cluster()
		if e.successor != byAdmin || !isOther || l.hasEnded(e.timeline, e.index, receipt.successor) {
			continue
		}
		numRestores := int(l.Incarnation()) - int(min(e.timeline.Incarnation(), running.Incarnation()))
		if e.timeline.Incarnation() == running.Incarnation() { // Two restores without access to the store have chosen the same number.
			numRestores += 2
		}
		pending = append(pending, Retirement{e.timeline, numRestores, receipt})
	}
	return pending
}

// Acknowledge records that the running timeline has applied the revocations.
func (r Retirement) Acknowledge(ctx context.Context, store blob.Store) error {
	return r.receipt.write(ctx, store)
}

// RetiredAfter returns the retired timelines that were written later than the given one, sorted. One of them may have been
// retired by mistake.
func (l *Listing) RetiredAfter(kept Timeline) (retired []Timeline) {
	tips := l.tips(kept.Cluster())
	for timeline, t := range tips {
		if l.hasEnded(timeline, t.index, byAdmin) && t.writtenAt.After(tips[kept].writtenAt) {
			retired = append(retired, timeline)
		}
	}
	slices.Sort(retired)
	return retired
}

// Only returns the listing of one timeline, from which Select chooses even if it is replaced or retired.
func (l *Listing) Only(timeline Timeline) (*Listing, error) {
	objects := slices.DeleteFunc(slices.Clone(l.objects), func(o object) bool { return o.stream.Timeline != timeline })
	if len(objects) == 0 {
		return nil, errUnknownTimeline(timeline)
	}
	return &Listing{objects: objects}, nil
}

func errUnknownTimeline(timeline Timeline) error {
	return fmt.Errorf("timeline %s: not found in the blob store; check --timeline and the URL of the store", timeline)
}

// GrownSince returns a timeline of a cluster that has more entries than in an earlier listing, or "".
func (l *Listing) GrownSince(earlier *Listing, cluster string) Timeline {
	before := earlier.tips(cluster)
	for timeline, t := range l.tips(cluster) {
		if t.index > before[timeline].index {
			return timeline
		}
	}
	return ""
}

// checkUnambiguous returns an error if a cluster has several open timelines.
func (l *Listing) checkUnambiguous(cluster string) error {
	open := l.OpenTimelines(cluster)
	if len(open) < 2 {
		return nil
	}
	tips := l.tips(cluster)
	var choices []string
	for _, timeline := range open {
		origin := "the original"
		if slices.ContainsFunc(open, func(other Timeline) bool { return other != timeline && !timeline.precedes(other) }) {
			origin = "a restored copy"
		}
		choices = append(choices, fmt.Sprintf("%s (%s, last written %s)", timeline, origin, tips[timeline].writtenAt.Format(time.RFC3339)))
	}
	return fmt.Errorf("log archive: the cluster has continued on several timelines: %s; select one with 'weir admin restore --timeline ID'",
		strings.Join(choices, ", "))
}
