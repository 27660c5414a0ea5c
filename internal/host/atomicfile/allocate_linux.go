package atomicfile

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Allocate preallocates disk space for an empty file if the file system supports it. It returns an error only if the
// disk or the quota is full.
func Allocate(file *os.File, size int64) error {
	for {
		err := unix.Fallocate(int(file.Fd()), 0, 0, size)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT):
			return os.NewSyscallError("fallocate", err)
		}
		return nil
	}
}
