package bucket

import (
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// smallSpoolBytes is what a spool may hold on any file system.
	smallSpoolBytes = 32 << 20
	// spareDiskBytes is the minimum disk space that a spool larger than smallSpoolBytes leaves free.
	spareDiskBytes = 4 << 30
	tmpfsMagic     = 0x01021994
)

// spool is an append-only temporary file. It has no name, so it disappears when it is garbage-collected or the process
// exits. The zero value is empty, and safe for concurrent use.
type spool struct {
	mu       sync.Mutex // guards the fields below
	file     *os.File   // nil until the first append
	size     int64
	isBroken bool
}

// hasRoom reports whether n more bytes may be appended. A large spool leaves as much of the disk free as it takes, and is
// never on tmpfs, which counts against a task's memory.
func (s *spool) hasRoom(n int64) bool {
	s.mu.Lock()
	size, isBroken := s.size+n, s.isBroken
	s.mu.Unlock()
	if isBroken || size <= smallSpoolBytes {
		return !isBroken
	}
	var disk unix.Statfs_t
	return unix.Statfs(os.TempDir(), &disk) == nil && disk.Type != tmpfsMagic && disk.Bavail*uint64(disk.Bsize) >= uint64(max(size, spareDiskBytes))
}

// append stores content and returns its offset. After one failure, the spool takes nothing more.
func (s *spool) append(content []byte) (offset int64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "weir-downloads-"); err == nil {
			err = os.Remove(s.file.Name())
		}
	}
	offset = s.size
	if err == nil {
		_, err = s.file.WriteAt(content, offset)
	}
	s.size = s.size + int64(len(content))
	s.isBroken = s.isBroken || err != nil
	return offset, err == nil
}

// read fills p with bytes that append has stored.
func (s *spool) read(p []byte, offset int64) error {
	s.mu.Lock()
	file := s.file
	s.mu.Unlock()
	_, err := file.ReadAt(p, offset)
	return err
}
