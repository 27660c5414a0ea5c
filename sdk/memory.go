//go:build unix

package sdk

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// memory is a memory-mapped file shared with the worker.
type memory struct {
	file   *os.File
	mapped []byte
}

// slice returns a region of the file, growing and remapping the file if necessary.
func (m *memory) slice(offset, length int) ([]byte, error) {
	if m.file == nil {
		return nil, errors.New("the worker provided no shared memory")
	}
	if offset < 0 || length < 0 {
		return nil, fmt.Errorf("shared memory access is out of range: %d bytes at offset %d", length, offset)
	}
	end := offset + length
	if end > len(m.mapped) {
		info, err := m.file.Stat()
		if err != nil {
			return nil, err
		}
		if info.Size() < int64(end) {
			if err := m.file.Truncate(int64(end)); err != nil {
				return nil, err
			}
		}
		// Keep the old mapping: existing slices still point into it, and it aliases the same memory.
		if m.mapped, err = unix.Mmap(int(m.file.Fd()), 0, max(end, int(info.Size())), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err != nil {
			return nil, os.NewSyscallError("mmap", err)
		}
	}
	return m.mapped[offset:end:end], nil
}

func (m *memory) close() error {
	if m.file == nil {
		return nil
	}
	err := m.file.Close()
	if m.mapped != nil {
		err = errors.Join(err, unix.Munmap(m.mapped))
	}
	return err
}
