package wal

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/weir-ml/weir/internal/host/atomicfile"
)

// originalSuffix names the directory in which Salvage keeps the files that it found.
const originalSuffix = ".original"

// Salvage repairs a log that release d5192cf2 wrote below a path with '[' or '\'. That release did not find its
// segments there, so at each start it began a new history after its newest snapshot and overwrote or overlapped the
// previous one. Salvage keeps the history with the highest terms, which is the one that the cluster last served.
//
// It returns the directory with the original files if it dropped entries, and "" otherwise. Call it before Open. It
// does nothing once the log has a high-water mark, and an interrupted call starts again from the original files.
func Salvage(directory string) (original string, err error) {
	if !strings.ContainsAny(directory, `[\`) || exists(directory+watermarkSuffix) {
		return "", nil
	}
	original = directory + originalSuffix
	source := directory
	if exists(original) {
		source = original
	}
	runs, err := readRuns(source)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && source == directory && isIntact(runs)) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	if source == directory {
		err = os.Rename(directory, original)
	} else {
		err = os.RemoveAll(directory)
	}
	if err != nil {
		return "", err
	}
	return original, writeSegment(directory, newestHistory(runs))
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// run is the consecutive entries at the start of one segment.
type run struct {
	entries []*raft.Log
	// rest is the data that follows the entries in the file: nothing, zeros, or the remains of overwritten entries.
	rest []byte
}

// readRuns reads the segments that have entries, by ascending first index.
func readRuns(directory string) ([]run, error) {
	names, err := segmentNames(directory)
	if err != nil {
		return nil, err
	}
	var runs []run
	for _, name := range names {
		var r run
		if r.rest, err = os.ReadFile(name); err != nil {
			return nil, err
		}
		for f, ok := decode(r.rest); ok && canFollow(r.entries, &f.entry); f, ok = decode(r.rest) {
			r.entries, r.rest = append(r.entries, &f.entry), r.rest[f.bytes:]
		}
		if len(r.entries) > 0 {
			runs = append(runs, r)
		}
	}
	return runs, nil
}

// canFollow reports whether entry can be the next one of a Raft log.
func canFollow(log []*raft.Log, entry *raft.Log) bool {
	if len(log) == 0 {
		return true
	}
	last := log[len(log)-1]
	return entry.Index == last.Index+1 && entry.Term >= last.Term
}

// isIntact reports whether the runs are one history, written in one piece.
func isIntact(runs []run) bool {
	for i, r := range runs {
		if i < len(runs)-1 && (len(r.rest) > 0 || !canFollow(r.entries, runs[i+1].entries[0])) {
			return false
		}
		if slices.ContainsFunc(r.rest, func(b byte) bool { return b != 0 }) {
			return false
		}
	}
	return true
}

// newestHistory merges runs as a Raft follower would: a run replaces the existing entries from its first index on, unless
// the existing entries end in a later term.
func newestHistory(runs []run) (log []*raft.Log) {
	for _, r := range runs {
		if len(log) > 0 {
			first, last := r.entries[0], log[len(log)-1]
			switch {
			case r.entries[len(r.entries)-1].Term < last.Term:
				continue
			case first.Index > last.Index+1: // A snapshot has the entries in between.
				log = nil
			default:
				log = log[:first.Index-log[0].Index]
			}
		}
		log = append(log, r.entries...)
	}
	return log
}

// writeSegment creates directory with one segment that has the entries.
func writeSegment(directory string, entries []*raft.Log) error {
	if err := os.Mkdir(directory, 0o700); err != nil || len(entries) == 0 {
		return err
	}
	var content []byte
	for _, entry := range entries {
		var err error
		if content, err = encode(content, entry, entry.Index-1); err != nil {
			return err
		}
	}
	return atomicfile.Replace(filepath.Join(directory, segmentName(entries[0].Index)), content)
}
