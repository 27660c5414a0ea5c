package atomicfile

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Allocate gives an empty file its place on the disk, where the file system can. An error says that there is no room.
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
