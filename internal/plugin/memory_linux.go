package plugin

import (
	"os"

	"golang.org/x/sys/unix"
)

// newMemory returns an anonymous in-memory file.
func newMemory() (*os.File, error) {
	fd, err := unix.MemfdCreate("weir-plugin", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), "weir-plugin"), nil
}
