// Package logarchive keeps an encrypted copy of the committed Raft log in the blob store, from which a cluster is
// restored when all its coordinators are lost. The leader runs a Shipper; a restore calls List, Listing.Select and Replay.
//
// The objects are:
//
//	raft/log/TIMELINE/KEY/segment-FIRST-LAST   the entries FIRST to LAST
//	raft/log/TIMELINE/KEY/part-INDEX-ID-N      part N of the state at INDEX
//	raft/log/TIMELINE/KEY/snapshot-INDEX-ID    written last: it makes its parts a snapshot
//	raft/numbers/TIMELINE.RUNS.VERSIONS        empty: run and version numbers up to these are reserved
//	raft/ended/TIMELINE.INDEX.SUCCESSOR        empty: a restore or an admin has ended the timeline at INDEX
//	raft/adopted/TIMELINE.RUNS.VERSIONS        empty: an admin has accepted the store, which had this reservation
//
// A Timeline is one history of one cluster; every restore starts another. KEY names the cluster secret that encrypts
// the objects. Reservations are not encrypted, because a restore without the secret must respect them too.
//
// Writers need no lock. Only committed entries are shipped, and within a timeline those are the same on every
// coordinator, so whatever a deposed leader still writes is redundant rather than wrong. An object is deleted only
// by a writer that has listed a snapshot that supersedes it.
package logarchive

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/model"
)

const (
	root          = "raft/"
	logPrefix     = root + "log/"
	numbersPrefix = root + "numbers/"

	// keptSnapshots is the number of snapshots to keep. It includes a fallback in case the newest snapshot is damaged.
	keptSnapshots = 2
	// retention is how long the timelines that a restore has replaced are kept, and how long another cluster's
	// archive is reported after its last write.
	retention = 7 * 24 * time.Hour
)

// Timeline identifies one history of a cluster, as CLUSTER-INCARNATION-RANDOM.
type Timeline string

// NewTimeline returns a unique timeline. If cluster is empty, it generates a cluster ID.
func NewTimeline(cluster string, incarnation uint32) Timeline {
	return Timeline(fmt.Sprintf("%s-%d-%s", cmp.Or(cluster, randomID()), incarnation, randomID()))
}

func randomID() string { return strings.ToLower(rand.Text()[:10]) }

// Cluster returns the ID that all timelines of a cluster share.
func (t Timeline) Cluster() string {
	cluster, _, _ := strings.Cut(string(t), "-")
	return cluster
}

// Incarnation orders the timelines of a cluster. It is 0 for a malformed timeline.
func (t Timeline) Incarnation() uint32 { return control.Incarnation(string(t)) }

// Stream is the part of a timeline that is encrypted with one key.
type Stream struct {
	Timeline Timeline
	KeyName  string
}

func (s Stream) prefix() string { return logPrefix + string(s.Timeline) + "/" + s.KeyName + "/" }

func (s Stream) segmentKey(first, last uint64) string {
	return fmt.Sprintf("%s%s-%020d-%020d", s.prefix(), kindSegment, first, last)
}

func (s Stream) snapshotKey(index uint64, id string) string {
	return fmt.Sprintf("%s%s-%020d-%s", s.prefix(), kindSnapshot, index, id)
}

func (s Stream) partKey(index uint64, id string, n int) string {
	return fmt.Sprintf("%s%s-%020d-%s-%d", s.prefix(), kindPart, index, id, n)
}

const (
	kindSegment  = "segment"
	kindSnapshot = "snapshot"
	kindPart     = "part"
)

// object is a segment, a snapshot or a part of one.
type object struct {
	blob.Object
	stream      Stream
	kind        string
	first, last uint64 // equal, except in a segment
	id          string // set for a snapshot
}

func parseObject(listed blob.Object) (o object, ok bool) {
	rest, ok := strings.CutPrefix(listed.Key, logPrefix)
	segments := strings.Split(rest, "/")
	if !ok || len(segments) != 3 {
		return o, false
	}
	name := strings.Split(segments[2], "-")
	if len(name) < 3 {
		return o, false
	}
	o = object{Object: listed, stream: Stream{Timeline(segments[0]), segments[1]}, kind: name[0]}
	var err error
	if o.first, err = strconv.ParseUint(name[1], 10, 64); err != nil {
		return o, false
	}
	if o.kind == kindSegment {
		o.last, err = strconv.ParseUint(name[2], 10, 64)
		return o, err == nil
	}
	o.last, o.id = o.first, name[2]
	return o, o.kind == kindSnapshot || o.kind == kindPart
}

// NumberBits bounds the run and version numbers that are taken from the store, so that a stray key overflows nothing.
const NumberBits = 48

// TrainedRuns visits the run numbers that name objects in a store, possibly more than once. Earlier releases wrote
// such objects without reserving their numbers.
func TrainedRuns(ctx context.Context, store blob.Store, visit func(number uint64)) error {
	prefix := path.Dir(model.TrainingsOf(0)) + "/"
	objects, err := store.List(ctx, prefix)
	for _, object := range objects {
		text, _, _ := strings.Cut(strings.TrimPrefix(object.Key, prefix), "/")
		if number, err := strconv.ParseUint(text, 10, NumberBits); err == nil {
			visit(number)
		}
	}
	return err
}

// Reservation records the highest run and version numbers that a timeline may assign.
type Reservation struct {
	Timeline       Timeline
	Runs, Versions uint64
}

func (r Reservation) key() string {
	return fmt.Sprintf("%s%s.%d.%d", numbersPrefix, r.Timeline, r.Runs, r.Versions)
}

// Write stores the reservation.
func (r Reservation) Write(ctx context.Context, store blob.Store) error {
	if err := store.Put(ctx, r.key(), nil); err != nil {
		return fmt.Errorf("reserve run and version numbers: %w", err)
	}
	return nil
}

func parseReservation(key string) (Reservation, bool) {
	rest, ok := strings.CutPrefix(key, numbersPrefix)
	parts := strings.Split(rest, ".")
	if !ok || len(parts) != 3 {
		return Reservation{}, false
	}
	runs, runsErr := strconv.ParseUint(parts[1], 10, NumberBits)
	versions, versionsErr := strconv.ParseUint(parts[2], 10, NumberBits)
	return Reservation{Timeline(parts[0]), runs, versions}, runsErr == nil && versionsErr == nil
}

// Listing is the content of a store below raft/, for all clusters. Pruning keeps it near a thousand objects per
// timeline.
type Listing struct {
	objects      []object // sorted by key, so the objects of one kind and stream are in log order
	reservations []Reservation
	endings      []ending
}

// List lists the archive. Unrecognized objects are ignored, and are therefore never deleted.
func List(ctx context.Context, store blob.Store) (*Listing, error) {
	listed, err := store.List(ctx, root)
	if err != nil {
		return nil, fmt.Errorf("list the log archive: %w", err)
	}
	l := new(Listing)
	for _, found := range listed {
		if o, ok := parseObject(found); ok {
			l.objects = append(l.objects, o)
		} else if r, ok := parseReservation(found.Key); ok {
			l.reservations = append(l.reservations, r)
		} else if e, ok := parseEnding(found.Key); ok {
			l.endings = append(l.endings, e)
		}
	}
	return l, nil
}

func (l *Listing) filter(stream Stream, kind string) (found []object) {
	for _, o := range l.objects {
		if o.stream == stream && o.kind == kind {
			found = append(found, o)
		}
	}
	return found
}

// HasSnapshot reports whether any cluster has a snapshot that is encrypted with this key.
func (l *Listing) HasSnapshot(keyName string) bool {
	return slices.ContainsFunc(l.objects, func(o object) bool { return o.kind == kindSnapshot && o.stream.KeyName == keyName })
}

// HasAnySnapshot reports whether any cluster can be restored from the archive.
func (l *Listing) HasAnySnapshot() bool {
	return slices.ContainsFunc(l.objects, func(o object) bool { return o.kind == kindSnapshot })
}

// HasCluster reports whether a cluster has written to the archive.
func (l *Listing) HasCluster(cluster string) bool {
	return slices.ContainsFunc(l.reservations, func(r Reservation) bool { return r.Timeline.Cluster() == cluster }) ||
		slices.ContainsFunc(l.objects, func(o object) bool { return o.stream.Timeline.Cluster() == cluster })
}

// Reserved returns the highest numbers that any timeline but the given one has reserved. Other clusters count, because
// run numbers name objects in the store that they share.
func (l *Listing) Reserved(except Timeline) (runs, versions uint64) {
	for _, r := range l.reservations {
		if r.Timeline != except {
			runs, versions = max(runs, r.Runs), max(versions, r.Versions)
		}
	}
	return runs, versions
}

// Incarnation returns the highest incarnation that has used the store.
func (l *Listing) Incarnation() (highest uint32) {
	for _, r := range l.reservations {
		highest = max(highest, r.Timeline.Incarnation())
	}
	for _, o := range l.objects {
		highest = max(highest, o.stream.Timeline.Incarnation())
	}
	return highest
}

// extent describes how far a stream can be restored.
type extent struct {
	index uint64 // the index of the last entry; 0 without a snapshot
	// The segments that follow the newest snapshot.
	segments int
	bytes    int64
}

func (l *Listing) extent(stream Stream) (e extent) {
	snapshots := l.filter(stream, kindSnapshot)
	if len(snapshots) == 0 {
		return e
	}
	e.index = snapshots[len(snapshots)-1].last
	for _, segment := range l.filter(stream, kindSegment) {
		if segment.first <= e.index+1 && segment.last > e.index {
			e = extent{segment.last, e.segments + 1, e.bytes + segment.Bytes}
		}
	}
	return e
}

// LastIndex returns the last entry of a cluster that can be restored, or 0. Indexes grow across timelines.
func (l *Listing) LastIndex(cluster string) (last uint64) {
	open := l.OpenTimelines(cluster)
	for _, o := range l.objects {
		if o.kind == kindSnapshot && slices.Contains(open, o.stream.Timeline) {
			last = max(last, l.extent(o.stream).index)
		}
	}
	return last
}

func (l *Listing) lastWrites() map[Timeline]time.Time {
	last := make(map[Timeline]time.Time)
	for _, o := range l.objects {
		if o.Modified.After(last[o.stream.Timeline]) {
			last[o.stream.Timeline] = o.Modified
		}
	}
	return last
}

// conflictingTimeline returns the most recently written timeline of another cluster.
func (l *Listing) conflictingTimeline(self Timeline) (conflicting Timeline, lastWrite time.Time) {
	for timeline, last := range l.lastWrites() {
		if timeline.Cluster() != self.Cluster() && last.After(lastWrite) {
			conflicting, lastWrite = timeline, last
		}
	}
	return conflicting, lastWrite
}

func (t Timeline) precedes(other Timeline) bool {
	return t.Cluster() == other.Cluster() && t.Incarnation() < other.Incarnation()
}

// superseded returns the keys that the writer of a stream may delete. Snapshots come first, so that an interrupted
// deletion never leaves a snapshot without its parts.
func (l *Listing) superseded(self Stream, now time.Time) []string {
	snapshots := l.filter(self, kindSnapshot)
	if len(snapshots) == 0 {
		return nil
	}
	newest := snapshots[len(snapshots)-1].last
	oldest := snapshots[max(len(snapshots)-keptSnapshots, 0)].last
	lastWrites := l.lastWrites()
	open := l.OpenTimelines(self.Timeline.Cluster())
	var first, rest []string
	for _, o := range l.objects {
		var obsolete bool
		switch timeline := o.stream.Timeline; {
		case o.stream == self:
			obsolete = o.last < oldest || (o.kind == kindSegment && o.last == oldest)
		case timeline == self.Timeline: // This stream uses an earlier secret; a later secret's stream would have higher indexes.
			obsolete = o.last <= newest
		default:
			hasEnded := timeline.Cluster() == self.Timeline.Cluster() && !slices.Contains(open, timeline)
			obsolete = hasEnded && now.Sub(lastWrites[timeline]) > retention
		}
		if obsolete && o.kind == kindSnapshot {
			first = append(first, o.Key)
		} else if obsolete {
			rest = append(rest, o.Key)
		}
	}
	return slices.Concat(first, rest)
}
