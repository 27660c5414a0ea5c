// Package wal is Raft's write-ahead log: append-only files, with one write and one sync per batch of entries. Start
// with Open.
//
// An append that succeeded survives any crash. An append that failed, for example on a full disk, adds nothing, and
// appends can resume as soon as there is space. An append that was interrupted by a crash may survive in part, which
// Raft tolerates.
//
// Writes are serialized, and reads may run concurrently with them.
package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
	"github.com/weir-ml/weir/internal/host/atomicfile"
)

// reservedBytes is how much space is preallocated at a time.
const reservedBytes = 1 << 20

// fileBytes is the size at which the log starts a new segment.
const fileBytes = 16 << 20

// ErrDamaged indicates that entries that were once durable are corrupt or missing.
var ErrDamaged = errors.New("the Raft log is damaged")

// file is the interface to a segment file. Tests use it to inject faults.
type file interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Truncate(size int64) error
	Sync() error
	Reserve(size int64)
}

// opener opens a segment with the flags of os.OpenFile.
type opener func(name string, flag int) (file, error)

// Log implements raft.LogStore and raft.MonotonicLogStore.
type Log struct {
	directory string
	fileBytes int64
	openFile  opener

	writeMu   sync.Mutex // held during every change; guards watermark
	watermark *watermark
	mu        sync.RWMutex // guards the fields below
	// segments are ordered oldest first, with no index gaps between them.
	segments []*segment
	// first is the index of the oldest entry, or 0 if the log is empty. The first segment may still contain older,
	// deleted entries.
	first uint64
	// dirty is set when the last segment may have garbage after its last entry, as after a failed write. It is guarded
	// by writeMu.
	dirty bool
}

// segment is one log file, named after base, the index of its first entry.
type segment struct {
	file
	name string
	base uint64
	// endOffsets holds the end offset of each entry.
	endOffsets []int64
	// preallocated is the preallocated size of the file. The bytes after the last entry are zero.
	preallocated int64
}

func (s *segment) last() uint64 { return s.base + uint64(len(s.endOffsets)) - 1 }

// end returns the offset for the next entry.
func (s *segment) end() int64 { return s.offset(s.last() + 1) }

func (s *segment) offset(index uint64) int64 {
	if index == s.base {
		return 0
	}
	return s.endOffsets[index-s.base-1]
}

// Open opens the log in directory, creating it if necessary. The caller must ensure exclusive access.
func Open(directory string) (*Log, error) {
	return open(directory, fileBytes, func(name string, flag int) (file, error) {
		f, err := os.OpenFile(name, flag, 0o600)
		return osFile{f}, err
	})
}

func open(directory string, fileBytes int64, openFile opener) (*Log, error) {
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return nil, err
	}
	names, err := segmentNames(directory)
	if err != nil {
		return nil, err
	}
	l := &Log{directory: directory, fileBytes: fileBytes, openFile: openFile}
	if l.watermark, err = openWatermark(directory); err != nil {
		return nil, err
	}
	for i, name := range names {
		s, err := l.openSegment(name, i == len(names)-1)
		if err == nil && s == nil { // created but never written
			err = os.Remove(name)
		} else if err == nil {
			if len(l.segments) > 0 && s.base != l.last()+1 {
				err = fmt.Errorf("%w: entries are missing before %s", ErrDamaged, name)
			}
			l.segments = append(l.segments, s)
			l.first = l.segments[0].base
		}
		if err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	return l, nil
}

// last returns the index of the newest entry, or 0 if there is none. The caller holds mu or writeMu.
func (l *Log) last() uint64 {
	if l.first == 0 {
		return 0
	}
	return l.segments[len(l.segments)-1].last()
}

// FirstIndex returns the index of the oldest entry, 0 if there is none.
func (l *Log) FirstIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.first, nil
}

// LastIndex returns the index of the newest entry, 0 if there is none.
func (l *Log) LastIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.last(), nil
}

// IsMonotonic implements raft.MonotonicLogStore. The log has no index gaps.
func (l *Log) IsMonotonic() bool { return true }

// GetLog reads an entry.
func (l *Log) GetLog(index uint64, entry *raft.Log) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if index < l.first || index > l.last() || l.first == 0 {
		return raft.ErrLogNotFound
	}
	i, found := slices.BinarySearchFunc(l.segments, index, func(s *segment, index uint64) int { return cmp.Compare(s.base, index) })
	if !found {
		i--
	}
	s := l.segments[i]
	content := make([]byte, s.offset(index+1)-s.offset(index))
	if _, err := s.ReadAt(content, s.offset(index)); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read entry %d: %w", index, err)
	}
	f, ok := decode(content)
	if !ok || f.entry.Index != index {
		return fmt.Errorf("%w: entry %d in %s", ErrDamaged, index, s.name)
	}
	*entry = f.entry
	return nil
}

// StoreLog appends an entry.
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries atomically. A gap before the first entry means that Raft has installed a snapshot, which
// covers the existing entries, so those are deleted.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if last := l.last(); last != 0 && entries[0].Index > last+1 {
		if err := l.deleteRange(l.first, last); err != nil {
			return err
		}
	} else if last != 0 && entries[0].Index <= last {
		return fmt.Errorf("entry %d already exists", entries[0].Index)
	}
	s, err := l.tail(entries[0].Index)
	if err != nil {
		return err
	}
	var content []byte
	endOffsets := make([]int64, len(entries))
	for i, entry := range entries {
		if entry.Index != entries[0].Index+uint64(i) {
			return fmt.Errorf("the Raft log entries are not consecutive: got entry %d after entry %d", entry.Index, entries[i-1].Index)
		}
		if content, err = encode(content, entry, entries[0].Index-1); err != nil {
			return err
		}
		endOffsets[i] = s.end() + int64(len(content))
	}
	l.dirty = true
	if end := s.end() + int64(len(content)); end > s.preallocated {
		s.preallocated = end + reservedBytes
		s.Reserve(s.preallocated)
	}
	if _, err := s.WriteAt(content, s.end()); err != nil {
		return fmt.Errorf("write entry %d: %w", entries[0].Index, err)
	}
	if err := s.Sync(); err != nil {
		return fmt.Errorf("write entry %d: %w", entries[0].Index, err)
	}
	l.dirty = false
	l.watermark.raise(entries[len(entries)-1].Index)
	l.mu.Lock()
	defer l.mu.Unlock()
	s.endOffsets = append(s.endOffsets, endOffsets...)
	if l.first == 0 {
		l.first = entries[0].Index
	}
	return nil
}

// tail returns the segment to which the entry with this index is appended, and creates one if necessary. The segment
// has no garbage after its last entry.
func (l *Log) tail(index uint64) (*segment, error) {
	if err := l.repairTail(); err != nil {
		return nil, err
	}
	if len(l.segments) > 0 {
		s := l.segments[len(l.segments)-1]
		if s.last()+1 == index && s.end() < l.fileBytes {
			return s, nil
		}
		if err := s.trim(); err != nil {
			return nil, err
		}
		if len(s.endOffsets) == 0 { // created for a different index by a failed append
			if err := l.remove(len(l.segments) - 1); err != nil {
				return nil, err
			}
		}
	}
	name := filepath.Join(l.directory, segmentName(index))
	f, err := l.openFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL) // never overwrite a segment
	if err != nil {
		return nil, err
	}
	if err := atomicfile.SyncDir(l.directory); err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(name))
	}
	s := &segment{file: f, name: name, base: index}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments = append(l.segments, s)
	return s, nil
}

// repairTail truncates any garbage after the last entry.
func (l *Log) repairTail() error {
	if !l.dirty || len(l.segments) == 0 {
		return nil
	}
	if err := l.segments[len(l.segments)-1].trim(); err != nil {
		return err
	}
	l.dirty = false
	return nil
}

// trim truncates the file after its last entry and syncs it.
func (s *segment) trim() error {
	s.preallocated = 0
	if err := errors.Join(s.Truncate(s.end()), s.Sync()); err != nil {
		return fmt.Errorf("truncate %s: %w", s.name, err)
	}
	return nil
}

// DeleteRange deletes a prefix or a suffix of the log. After an error, part of the range may be deleted, and the call
// can be retried.
func (l *Log) DeleteRange(first, last uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	return l.deleteRange(first, last)
}

func (l *Log) deleteRange(first, last uint64) error {
	if l.first == 0 || last < l.first || first > l.last() || first > last {
		return nil
	}
	if last >= l.last() { // A snapshot covers everything before l.first.
		if err := l.watermark.lower(max(first, l.first) - 1); err != nil {
			return err
		}
	}
	switch {
	case first <= l.first:
		return l.deleteOldest(last)
	case last >= l.last():
		return l.deleteNewest(first)
	}
	return fmt.Errorf("cannot delete entries %d to %d from the middle of the log", first, last)
}

// deleteOldest deletes the entries up to last. It removes only whole segments from the disk.
func (l *Log) deleteOldest(last uint64) error {
	for len(l.segments) > 0 && l.segments[0].last() <= last {
		if err := l.remove(0); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.first = 0
	if len(l.segments) > 0 {
		l.first = last + 1
	}
	return nil
}

// deleteNewest deletes the entries from first onward.
func (l *Log) deleteNewest(first uint64) error {
	for l.segments[len(l.segments)-1].base >= first {
		if err := l.remove(len(l.segments) - 1); err != nil {
			return err
		}
	}
	s := l.segments[len(l.segments)-1]
	l.mu.Lock()
	s.endOffsets = s.endOffsets[:min(first-s.base, uint64(len(s.endOffsets)))]
	l.mu.Unlock()
	l.dirty = true
	return l.repairTail()
}

// remove deletes segment i.
func (l *Log) remove(i int) error {
	s := l.segments[i]
	if err := os.Remove(s.name); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := atomicfile.SyncDir(l.directory); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments = slices.Delete(l.segments, i, i+1)
	if len(l.segments) == 0 {
		l.first = 0
	} else {
		l.first = max(l.first, l.segments[0].base)
	}
	return s.Close()
}

// Close closes the files.
func (l *Log) Close() (err error) {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.segments {
		err = errors.Join(err, s.Close())
	}
	l.segments, l.first = nil, 0
	return errors.Join(err, l.watermark.file.Close())
}
