package stream

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/humanize"
)

const (
	// Each listing checks the newest newestChecked files for changes, and olderChecked of the other files in rotation.
	newestChecked, olderChecked = 4, 16
	// reportInterval limits the reports about a file that keeps changing.
	reportInterval = time.Minute
	// recentListings is the number of listings within which a disappearance and a new file count as related.
	recentListings = 60

	// RenameHint explains how to keep a stream from reading an incomplete file.
	RenameHint = "write each file under a hidden name, and then rename it"
)

// Stamp identifies a version of a file without reading it.
type Stamp struct {
	// Bytes is -1 if the file cannot be opened.
	Bytes int64
	// Modified is in nanoseconds since the Unix epoch, or 0 if the file has no such time.
	Modified int64
}

// Index determines what becomes of each file of a source: whether it is new, has changed since it became a segment (SG8),
// or repeats records (SG9). Apart from Observe, the cost of its methods does not depend on the number of segments.
type Index struct {
	edition edition.Edition
	files   map[string]*indexedFile
	// mutable lists the files that can change, in the order of their first segments. turn is the last one checked.
	mutable []string
	turn    int
	// indexed is the number of segments, and listings is the number of complete listings.
	indexed, listings int

	waiting map[string]*waitingFile
	queue   []*waitingFile // may still hold files that are no longer in waiting

	digests map[string]bool
	catalog catalog
	// cataloged is the length of catalog without the proposed segments.
	cataloged  int
	suspicions []suspicion

	// proposed holds the stamps of segments that are not committed yet. warnings holds the messages of the segments that
	// carry only a warning.
	proposed map[string]Stamp
	warnings map[string]string
}

type indexedFile struct {
	// last is the file's newest segment, and read is the segment that has the file's records, if any. Under
	// encoding.RecordsOnce, when a retry removes that segment, it moves from read to removed.
	last, read, removed *weirv1.Segment
	// stamp is the version that last accounts for. It is nil if an earlier lead worker added last.
	stamp *Stamp
	// listed is the last listing that had the file.
	listed int
}

// suspicion is a new file that has some records of other segments. The file is reported if the files of those segments
// disappear.
type suspicion struct {
	name     string
	segments []*weirv1.Segment
	listing  int
}

// NewIndex returns an empty Index for a stream of the given edition.
func NewIndex(e edition.Edition) *Index {
	return &Index{
		edition: e, files: make(map[string]*indexedFile), waiting: make(map[string]*waitingFile), digests: make(map[string]bool),
		catalog: newCatalog(), proposed: make(map[string]Stamp), warnings: make(map[string]string),
	}
}

// Update indexes the segments that the log has gained, and forgets the proposed ones.
func (x *Index) Update(l *Log) {
	x.catalog.truncate(x.cataloged)
	for i := x.indexed; i < len(l.Segments); i++ {
		s := l.Segments[i]
		if s.Digest == "" && s.Problem == "" {
			delete(x.warnings, s.Name)
			continue
		}
		f := x.files[s.Name]
		if f == nil {
			f = &indexedFile{listed: math.MinInt / 2}
			x.files[s.Name] = f
			if !IsStored(s.Name) {
				x.mutable = append(x.mutable, s.Name)
			}
		}
		f.last, f.stamp = s, nil
		switch {
		case length(s) == 0:
		case slices.Contains(l.State.GetRemoved(), s.Number) && x.edition.Has(encoding.RecordsOnce):
			f.removed = s
		default:
			f.read = s
		}
		if stamp, ok := x.proposed[s.Name]; ok {
			f.stamp, f.listed = &stamp, max(f.listed, x.listings)
		}
		if l.ends[i] > l.start(i) {
			x.digests[s.Digest] = true
			x.catalog.add(s)
		}
		delete(x.proposed, s.Name)
		delete(x.waiting, s.Name)
	}
	x.indexed, x.cataloged = len(l.Segments), len(x.catalog.segments)
}

// Observe takes the paths of files in a source, and returns the paths that are neither known nor waiting. isComplete
// means that the source has no other files.
func (x *Index) Observe(paths []string, isComplete bool) (added []string) {
	if isComplete {
		x.listings++
	}
	for _, path := range paths {
		if f := x.files[path]; f != nil {
			f.listed = x.listings
		} else if x.waiting[path] == nil {
			added = append(added, path)
		}
	}
	return added
}

// hasVanished reports whether the file of a segment has disappeared recently.
func (x *Index) hasVanished(s *weirv1.Segment) bool {
	f := x.files[s.Name]
	return f != nil && f.listed < x.listings && x.listings-f.listed <= recentListings
}

// Propose records the version of a file for which a segment is about to be proposed.
func (x *Index) Propose(name string, stamp Stamp) { x.proposed[name] = stamp }

// Trains reports whether a segment with this content contributes records. A removed segment does not.
func (x *Index) Trains(digest string) bool { return x.digests[digest] }

// Due returns the known files that are due for Check. At the end of the stream, all are.
func (x *Index) Due(isEnd bool) (due []string) {
	older := len(x.mutable) - min(len(x.mutable), newestChecked)
	if isEnd {
		older = 0
	}
	due = slices.Clone(x.mutable[older:])
	for range min(older, olderChecked) {
		x.turn = (x.turn + 1) % older
		due = append(due, x.mutable[x.turn])
	}
	return slices.DeleteFunc(due, func(name string) bool { return x.files[name].listed < x.listings || x.waiting[name] != nil })
}

// Check examines a known file that now has the given stamp. If the file has changed and the model has none of its
// records, it waits to be read again. For any other changed file, Check returns a broken segment, which must be reported.
// hash returns the SHA-256 of the file.
func (x *Index) Check(name string, stamp Stamp, hash func() (string, error)) (report *weirv1.Segment, err error) {
	f := x.files[name]
	mayBeCorrected := f.read == nil && f.removed != nil && f.last != f.removed // It changed before it was removed.
	if f.stamp == nil && !mayBeCorrected && stamp.Bytes == int64(f.last.Bytes) && stamp.Modified <= f.last.AddedAt.AsTime().UnixNano() {
		f.stamp = &stamp // Otherwise each new lead worker would read the whole source.
	}
	if f.stamp != nil && *f.stamp == stamp {
		return nil, nil
	}
	for _, s := range []*weirv1.Segment{f.read, f.removed} {
		if s == nil || stamp.Bytes != int64(s.Bytes) {
			continue
		}
		digest, err := hash()
		if err == nil && digest == s.Digest {
			f.stamp = &stamp
		}
		if err != nil || digest == s.Digest {
			return nil, err
		}
	}
	if f.read == nil {
		x.Enqueue(name)
		return nil, nil
	}
	x.Propose(name, stamp)
	return &weirv1.Segment{Name: name, Bytes: uint64(stamp.Bytes), Problem: fmt.Sprintf(
		"%s: the file changed after it was read as segment %d, and is not read again; put new records in a new file, and %s",
		name, f.read.Number, RenameHint)}, nil
}

// JustReported reports whether a change of a known file was reported too recently for another report.
func (x *Index) JustReported(name string, now time.Time) bool {
	f := x.files[name]
	return f.read != nil && f.last != f.read && now.Sub(f.last.AddedAt.AsTime()) < reportInterval
}

// NewScan returns a Scan for the next file.
func (x *Index) NewScan() *Scan {
	return &Scan{
		catalog: &x.catalog, fingerprint: new(weirv1.Fingerprint), open: make(map[uint64][]occurrence),
		hasFirst: make(map[int]bool), hasLast: make(map[int]bool), sample: make(map[uint64]bool),
	}
}

// Match completes the segment of a scanned file. On entry, the segment's KnownRecords are the records that the model had
// before the stream or that an identical file had. Records that are also in earlier segments are skipped if they are at
// the start of the file. Otherwise the file is broken, because only leading records can be skipped. In earlier editions,
// the segment only gets a warning.
func (x *Index) Match(s *weirv1.Segment, scan *Scan) {
	if s.Records == 0 || scan.records == 0 {
		return
	}
	s.Fingerprint = scan.fingerprint
	o := scan.overlap(x.hasVanished)
	repeats := fmt.Sprintf("%s: %d of its %s were already read from %s", s.Name, o.Records, humanize.Amount(int(length(s)), "record"), listNames(o.Segments))
	known := max(s.KnownRecords, o.Leading)
	switch {
	case o.Records == 0:
	case !x.edition.Has(encoding.RecordsOnce):
		s.Warning = repeats + ", and are trained on again; remove the file with 'weir run retry --without', or submit the workflow again"
	case o.Records > o.Leading:
		s.Problem = repeats + ", and the others lie between them; write the new records to a separate file"
		s.Digest = ""
		s.Records = 0
		s.KnownRecords = 0
		s.BadRecords = 0
		s.Fingerprint = nil
	default:
		s.Records, s.KnownRecords = length(s)-known, known
	}
	switch suspects := scan.suspects(o); {
	case s.Records == 0 || s.Warning != "" || len(suspects) == 0:
	case scan.isConclusive():
		s.Warning = fmt.Sprintf("%s: it probably repeats records of %s; remove one of the files with 'weir run retry --without'", s.Name, listNames(suspects))
	case !IsStored(s.Name):
		x.suspicions = append(x.suspicions, suspicion{s.Name, suspects, x.listings})
	}
	x.catalog.add(s)
}

// Warnings returns up to limit segments that carry only a warning. It keeps returning them until Update finds them in the
// log.
func (x *Index) Warnings(limit int) (segments []*weirv1.Segment) {
	x.suspicions = slices.DeleteFunc(x.suspicions, func(s suspicion) bool {
		gone := slices.DeleteFunc(slices.Clone(s.segments), func(suspect *weirv1.Segment) bool { return !x.hasVanished(suspect) })
		if len(gone) > 0 {
			x.warnings[s.name] = fmt.Sprintf("%s: it replaces %s, and probably repeats records that were already trained on; "+
				"remove one of the files with 'weir run retry --without'", s.name, listNames(gone))
		}
		return len(gone) > 0 || x.listings-s.listing > recentListings
	})
	for _, name := range slices.Sorted(maps.Keys(x.warnings))[:min(len(x.warnings), limit)] {
		segments = append(segments, &weirv1.Segment{Name: name, Warning: x.warnings[name]})
	}
	return segments
}

// listNames lists the file names of the first few segments.
func listNames(segments []*weirv1.Segment) string {
	const maxListed = 3
	text := strings.Join(ShortNames(segments[:min(len(segments), maxListed)]), ", ")
	if more := len(segments) - maxListed; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
