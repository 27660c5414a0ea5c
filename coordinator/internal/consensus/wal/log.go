// Package wal is Raft's write-ahead log: append-only files, with one write and one sync per batch of entries.
// Start with Open.
//
// What Log has accepted is there after any crash. What it has refused, because the disk was full, is not there, and the next entries can be
// stored as soon as there is room. What was being written when the process died may be there: raft takes that as it is.
//
// One goroutine changes a log at a time, any number may read.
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

// reservedBytes is how much room a file gets at once.
const reservedBytes = 1 << 20

// fileBytes is the size from which on a file takes no more entries.
const fileBytes = 16 << 20

// ErrDamaged marks a log that lacks what the disk once had.
var ErrDamaged = errors.New("the Raft log is damaged")

// file is what the log needs of an os.File.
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

	writing sync.Mutex // held during every change; guards mark
	mark    *mark
	mu      sync.RWMutex // guards the fields below
	// segments are the files, oldest first, each of which begins with the entry behind the last one of the file before.
	segments []*segment
	// first is the index of the oldest entry, 0 if there is none. The first file may have older ones.
	first uint64
	// unclean is set after a failed write: nobody knows what the last file has behind its end. Only writers use it.
	unclean bool
}

// segment is one file. Its name says the index of its first entry.
type segment struct {
	file
	name string
	base uint64
	// ends has the offset behind each entry.
	ends []int64
	// reserved is how long the file is, at least. Zeros follow the last entry.
	reserved int64
}

func (s *segment) last() uint64 { return s.base + uint64(len(s.ends)) - 1 }

// end returns where the next entry begins.
func (s *segment) end() int64 { return s.offset(s.last() + 1) }

func (s *segment) offset(index uint64) int64 {
	if index == s.base {
		return 0
	}
	return s.ends[index-s.base-1]
}

// Open opens the log in a directory, which it makes if there is none. The caller sees to it that no one else has it open.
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
	if l.mark, err = openMark(directory); err != nil {
		return nil, err
	}
	for i, name := range names {
		s, err := l.openSegment(name, i == len(names)-1)
		if err == nil && s == nil { // it was made, but never written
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

// last returns the index of the newest entry, 0 if there is none. The caller holds mu or writing.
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

// IsMonotonic tells raft that the log has no gaps.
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

// StoreLogs appends entries, all or none. Entries that do not follow the last one come after a snapshot, which has all that is here: it goes.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	l.writing.Lock()
	defer l.writing.Unlock()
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
	ends := make([]int64, len(entries))
	for i, entry := range entries {
		if entry.Index != entries[0].Index+uint64(i) {
			return fmt.Errorf("the Raft log entries are not consecutive: got entry %d after entry %d", entry.Index, entries[i-1].Index)
		}
		if content, err = encode(content, entry, entries[0].Index-1); err != nil {
			return err
		}
		ends[i] = s.end() + int64(len(content))
	}
	l.unclean = true
	if end := s.end() + int64(len(content)); end > s.reserved {
		s.reserved = end + reservedBytes
		s.Reserve(s.reserved)
	}
	if _, err := s.WriteAt(content, s.end()); err != nil {
		return fmt.Errorf("write entry %d: %w", entries[0].Index, err)
	}
	if err := s.Sync(); err != nil {
		return fmt.Errorf("write entry %d: %w", entries[0].Index, err)
	}
	l.unclean = false
	l.mark.raise(entries[len(entries)-1].Index)
	l.mu.Lock()
	defer l.mu.Unlock()
	s.ends = append(s.ends, ends...)
	if l.first == 0 {
		l.first = entries[0].Index
	}
	return nil
}

// tail returns the file for the entry with this index. It has nothing behind its end.
func (l *Log) tail(index uint64) (*segment, error) {
	if err := l.clean(); err != nil {
		return nil, err
	}
	if len(l.segments) > 0 {
		s := l.segments[len(l.segments)-1]
		if s.last()+1 == index && s.end() < l.fileBytes {
			return s, nil
		}
		if err := s.cut(); err != nil {
			return nil, err
		}
		if len(s.ends) == 0 { // made for another entry
			if err := l.remove(len(l.segments) - 1); err != nil {
				return nil, err
			}
		}
	}
	name := filepath.Join(l.directory, nameOf(index))
	f, err := l.openFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL) // never overwrite a segment
	if err != nil {
		return nil, err
	}
	if err := atomicfile.SyncFolder(l.directory); err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(name))
	}
	s := &segment{file: f, name: name, base: index}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments = append(l.segments, s)
	return s, nil
}

// clean cuts off what a failed write may have left.
func (l *Log) clean() error {
	if !l.unclean || len(l.segments) == 0 {
		return nil
	}
	if err := l.segments[len(l.segments)-1].cut(); err != nil {
		return err
	}
	l.unclean = false
	return nil
}

// cut lets a file end with its last entry.
func (s *segment) cut() error {
	s.reserved = 0
	if err := errors.Join(s.Truncate(s.end()), s.Sync()); err != nil {
		return fmt.Errorf("truncate %s: %w", s.name, err)
	}
	return nil
}

// DeleteRange deletes the oldest entries or the newest ones. After an error some of them may be gone; then it can be called again.
func (l *Log) DeleteRange(first, last uint64) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	return l.deleteRange(first, last)
}

func (l *Log) deleteRange(first, last uint64) error {
	if l.first == 0 || last < l.first || first > l.last() || first > last {
		return nil
	}
	if last >= l.last() { // A snapshot has everything before l.first.
		if err := l.mark.lower(max(first, l.first) - 1); err != nil {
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

// deleteOldest deletes all entries up to last. The file that has the next one stays whole.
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

// deleteNewest deletes all entries from first on.
func (l *Log) deleteNewest(first uint64) error {
	for l.segments[len(l.segments)-1].base >= first {
		if err := l.remove(len(l.segments) - 1); err != nil {
			return err
		}
	}
	s := l.segments[len(l.segments)-1]
	l.mu.Lock()
	s.ends = s.ends[:min(first-s.base, uint64(len(s.ends)))]
	l.mu.Unlock()
	l.unclean = true
	return l.clean()
}

// remove deletes a file.
func (l *Log) remove(i int) error {
	s := l.segments[i]
	if err := os.Remove(s.name); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := atomicfile.SyncFolder(l.directory); err != nil {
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
	l.writing.Lock()
	defer l.writing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.segments {
		err = errors.Join(err, s.Close())
	}
	l.segments, l.first = nil, 0
	err = errors.Join(err, l.mark.file.Close())
	return err
}
