package stream

import (
	"fmt"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const (
	// Each listing checks the newestChecked last files for changes, and olderChecked others in turn.
	newestChecked, olderChecked = 4, 16
	// reportInterval limits the reports about a file that keeps changing.
	reportInterval = time.Minute

	// RenameHint explains how to keep a stream from reading an incomplete file.
	RenameHint = "write each file under a hidden name, and then rename it"
)

// Stamp identifies a version of a file without reading it.
type Stamp struct {
	Bytes int64
	// Modified is in nanoseconds since the Unix epoch, or 0 if the file has no such time.
	Modified int64
}

// Index determines which files of a source are new, and which have changed since they became segments (SG8).
type Index struct {
	files   map[string]*indexedFile
	digests map[string]bool
	// proposed holds the stamps of segments that are not committed yet.
	proposed map[string]Stamp
	indexed  int
	turn     int
}

type indexedFile struct {
	// last is the file's newest segment, and read is the one that has its records, if any.
	last, read *weirv1.Segment
	// stamp is the version that last accounts for. It is nil if an earlier lead worker added last.
	stamp *Stamp
}

// NewIndex returns an empty Index.
func NewIndex() *Index {
	return &Index{files: make(map[string]*indexedFile), digests: make(map[string]bool), proposed: make(map[string]Stamp)}
}

// Update indexes the segments that the log has gained.
func (x *Index) Update(l *Log) {
	for i := x.indexed; i < len(l.Segments); i++ {
		s, f := l.Segments[i], new(indexedFile)
		if earlier := x.files[s.Name]; earlier != nil {
			f.read = earlier.read
		}
		if f.last = s; s.Records+s.KnownRecords > 0 {
			f.read = s
		}
		if stamp, ok := x.proposed[s.Name]; ok {
			f.stamp = &stamp
		}
		if l.ends[i] > l.start(i) {
			x.digests[s.Digest] = true
		}
		x.files[s.Name] = f
		delete(x.proposed, s.Name)
	}
	x.indexed = len(l.Segments)
}

// Propose records the version of a file for which a segment is about to be proposed.
func (x *Index) Propose(name string, stamp Stamp) { x.proposed[name] = stamp }

// Trains reports whether a segment with this content contributes records. A removed segment does not.
func (x *Index) Trains(digest string) bool { return x.digests[digest] }

// Select divides a listing into the new files, and the known ones that are due for Check. At the end of the stream, all
// are due.
func (x *Index) Select(paths []string, isEnd bool) (added, due []string) {
	var older []string
	for _, path := range paths {
		switch f := x.files[path]; {
		case f == nil:
			added = append(added, path)
		case isEnd || f.last.Number+newestChecked > uint64(x.indexed):
			due = append(due, path)
		default:
			older = append(older, path)
		}
	}
	for range min(len(older), olderChecked) {
		x.turn = (x.turn + 1) % len(older)
		due = append(due, older[x.turn])
	}
	return added, due
}

// Check examines a known file that now has the given stamp. If it has changed, it must either be read again, because
// none of its records were used, or be reported with the returned broken segment. hash returns the SHA-256 of the file.
func (x *Index) Check(name string, stamp Stamp, hash func() (string, error)) (readAgain bool, report *weirv1.Segment, err error) {
	f := x.files[name]
	if f.stamp == nil && stamp.Bytes == int64(f.last.Bytes) && stamp.Modified <= f.last.AddedAt.AsTime().UnixNano() {
		f.stamp = &stamp // Otherwise each new lead worker would read the whole source.
	}
	if f.stamp != nil && *f.stamp == stamp {
		return false, nil, nil
	}
	if f.read == nil {
		return true, nil, nil
	}
	if stamp.Bytes == int64(f.read.Bytes) {
		digest, err := hash()
		if err != nil {
			return false, nil, err
		}
		if digest == f.read.Digest {
			f.stamp = &stamp
			return false, nil, nil
		}
	}
	x.Propose(name, stamp)
	return false, &weirv1.Segment{Name: name, Bytes: uint64(stamp.Bytes), Problem: fmt.Sprintf(
		"%s: the file changed after it was read as segment %d, and is not read again; put new records in a new file, and %s",
		name, f.read.Number, RenameHint)}, nil
}

// JustReported reports whether a change of a known file was reported too recently for another report.
func (x *Index) JustReported(name string, now time.Time) bool {
	f := x.files[name]
	return f.read != nil && f.last != f.read && now.Sub(f.last.AddedAt.AsTime()) < reportInterval
}
