//go:build linux || darwin

package cache

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// tryLock acquires an exclusive lock on a file without blocking, and reports whether it succeeded.
func tryLock(file *os.File) (locked bool, err error) {
	err = flock(file, unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return false, nil
	}
	return err == nil, err
}

// lockForUse gives the first user of a file an exclusive lock, until it calls lockShared. Other users wait for that.
func lockForUse(file *os.File) (isFirst bool, err error) {
	if isFirst, err = tryLock(file); isFirst {
		return true, nil
	}
	return err != nil, lockShared(file) // NFS gives a reader no exclusive lock, so every user counts as the first.
}

func lockShared(file *os.File) error {
	if err := flock(file, unix.LOCK_SH); err != nil {
		return &os.PathError{Op: "lock", Path: file.Name(), Err: err}
	}
	return nil
}

func mapFile(file *os.File) ([]byte, error) {
	info, err := file.Stat()
	if err != nil || info.Size() == 0 { // An empty file cannot be mapped, and is not a valid table.
		return nil, err
	}
	content, err := unix.Mmap(int(file.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, &os.PathError{Op: "map", Path: file.Name(), Err: err}
	}
	return content, nil
}

// disableReadAhead turns off the kernel's read-ahead, which could read megabytes per page fault and evict pages that
// are still needed.
func disableReadAhead(content []byte) {
	_ = unix.Madvise(content, unix.MADV_RANDOM) // only an optimization
}

// prefetch asks the kernel to load a range of mapped memory asynchronously.
func prefetch(memory []byte) {
	_ = unix.Madvise(pageAligned(memory), unix.MADV_WILLNEED) // On failure, the pages are loaded on first access.
}

// pageAligned extends memory back to the start of its first page, as madvise requires.
func pageAligned(memory []byte) []byte {
	start := unsafe.Pointer(unsafe.SliceData(memory))
	pageOffset := int(uintptr(start) % uintptr(os.Getpagesize()))
	return unsafe.Slice((*byte)(unsafe.Add(start, -pageOffset)), pageOffset+len(memory))
}

func flock(file *os.File, how int) error {
	for {
		if err := unix.Flock(int(file.Fd()), how); err != unix.EINTR {
			return err
		}
	}
}

func unmap(content []byte) error {
	if len(content) == 0 {
		return nil
	}
	return unix.Munmap(content)
}

// freeBytes returns the space on a file system that is available to unprivileged users.
func freeBytes(path string) (int64, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil {
		return 0, err
	}
	return int64(s.Bavail) * int64(s.Bsize), nil
}
