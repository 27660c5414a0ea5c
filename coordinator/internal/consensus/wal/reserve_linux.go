package wal

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// osFile is a file whose room can be reserved, so that a write changes nothing but content: then the system has to wait for the file alone, and
// not for what others do to the file system.
type osFile struct{ *os.File }

// Reserve makes a file so long, if there is room. Its new part reads as zeros.
func (f osFile) Reserve(size int64) { _ = unix.Fallocate(int(f.Fd()), 0, 0, size) } // a write finds out

// Sync returns when the disk has the content.
func (f osFile) Sync() error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}
