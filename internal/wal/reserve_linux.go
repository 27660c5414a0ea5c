package wal

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// osFile is a file that supports preallocation. A write to preallocated space does not grow the file, so its sync need
// not wait for unrelated activity in the file system.
type osFile struct{ *os.File }

// Reserve extends the file with zeros to size. It ignores errors, which a later write reports.
func (f osFile) Reserve(size int64) { _ = unix.Fallocate(int(f.Fd()), 0, 0, size) }

// Sync flushes the file's data with fdatasync.
func (f osFile) Sync() error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}
