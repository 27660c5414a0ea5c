package stream

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// SettleTime is how long a new file must stay unchanged.
	SettleTime = 200 * time.Millisecond
	// growthTimeout is how long a file may keep changing before it is reported.
	growthTimeout = time.Minute
	// temporaryTimeout is how long a file with a temporary name may stay unchanged before it is reported.
	temporaryTimeout = 10 * time.Minute
	// stampAhead is the number of files that settle while earlier ones are read.
	stampAhead = 256
)

// temporarySuffixes are appended to the names of incomplete files by common writers, such as Flume, HDFS and rclone.
var temporarySuffixes = []string{".tmp", ".temp", ".part", ".partial", ".inprogress", "._copying_", ".crdownload"}

// IsTemporary reports whether the name of a file marks it as incomplete.
func IsTemporary(path string) bool {
	parts := components(path)
	name := strings.ToLower(parts[len(parts)-1])
	return slices.ContainsFunc(temporarySuffixes, func(suffix string) bool { return strings.HasSuffix(name, suffix) })
}

// IsStored reports whether a file is in the blob store, where it cannot change.
func IsStored(path string) bool { return strings.HasPrefix(path, "stored:") }

// waitingFile is a file that has yet to become a segment.
type waitingFile struct {
	path  string
	stamp Stamp
	// first is when the file was first examined, and changed is when a change to it was last detected.
	first, changed time.Time
	isReported     bool
}

// Enqueue makes files wait to be read, in order. It skips those that are waiting already.
func (x *Index) Enqueue(paths ...string) {
	for _, path := range paths {
		if x.waiting[path] == nil {
			x.waiting[path] = &waitingFile{path: path}
			x.queue = append(x.queue, x.waiting[path])
		}
	}
}

// NumWaiting returns the number of files that have yet to become segments.
func (x *Index) NumWaiting() int { return len(x.waiting) }

// Settled returns the first waiting files that have stopped changing, at most limit. A file that keeps changing does not
// delay the others (SG8). The files wait until Update finds their segments. isSettling reports whether a call after
// SettleTime may return more.
func (x *Index) Settled(now time.Time, isEnd bool, limit int, stampOf func(path string) Stamp) (paths []string, isSettling bool) {
	var kept []*waitingFile
	scanned := 0
	for ahead := 0; scanned < len(x.queue) && ahead < stampAhead; scanned++ {
		f := x.queue[scanned]
		if x.waiting[f.path] != f {
			continue
		}
		delay := SettleTime
		if IsTemporary(f.path) && !isEnd {
			delay = temporaryTimeout
		}
		switch {
		case IsStored(f.path) && len(paths) < limit:
			paths = append(paths, f.path)
		case IsStored(f.path):
			ahead = stampAhead
		case f.first.IsZero():
			f.stamp = stampOf(f.path)
			f.first = now
			f.changed = now
			isSettling = true
			ahead++
		case len(paths) == limit || now.Sub(f.changed) < SettleTime:
			isSettling = true
			ahead++
		default:
			stamp := stampOf(f.path)
			if stamp.Bytes < 0 && IsTemporary(f.path) { // It has its final name now.
				delete(x.waiting, f.path)
				continue
			}
			if stamp != f.stamp {
				x.noteGrowth(f, stamp, now)
			} else if now.Sub(f.changed) >= delay {
				paths = append(paths, f.path)
			}
		}
		kept = append(kept, f)
	}
	x.queue = x.queue[scanned-len(kept):]
	copy(x.queue, kept)
	return paths, isSettling
}

func (x *Index) noteGrowth(f *waitingFile, stamp Stamp, now time.Time) {
	f.stamp, f.changed = stamp, now
	if !f.isReported && !IsTemporary(f.path) && now.Sub(f.first) >= growthTimeout {
		f.isReported = true
		x.warnings[f.path] = fmt.Sprintf("%s: the file keeps changing, so it has not been read yet; %s", f.path, RenameHint)
	}
}

// Growing returns a waiting file that has changed since it was first examined, or "".
func (x *Index) Growing() string {
	for _, f := range x.queue[:min(len(x.queue), stampAhead)] {
		if x.waiting[f.path] == f && f.changed.After(f.first) {
			return f.path
		}
	}
	return ""
}
