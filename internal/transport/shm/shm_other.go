//go:build !linux

package shm

import (
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// New returns ErrUnsupported.
func New(int) (*Memory, error) { return nil, ErrUnsupported }

// NewInherited creates a segment for a child process, which inherits its File: a sparse temporary file without a name.
func NewInherited(size int) (*Memory, error) {
	file, err := os.CreateTemp("", "weir-memory-*")
	if err != nil {
		return nil, fmt.Errorf("shared memory: %w", err)
	}
	m := &Memory{file: file}
	if err = errors.Join(os.Remove(file.Name()), file.Truncate(int64(size))); err == nil {
		m.bytes, err = unix.Mmap(int(file.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("shared memory of %d bytes: %w", size, err), file.Close())
	}
	return m, nil
}

// Send returns ErrUnsupported.
func Send(*net.UnixConn, []byte, ...*Memory) error { return ErrUnsupported }

// Receiver reads from a Unix socket.
type Receiver struct{ *net.UnixConn }

// Take returns no segments.
func (r *Receiver) Take() ([]*Memory, error) { return nil, nil }

// Drop does nothing.
func (r *Receiver) Drop() {}

// Close unmaps the memory. The other process keeps its own mapping.
func (m *Memory) Close() error {
	if m == nil {
		return nil
	}
	return errors.Join(unix.Munmap(m.bytes), m.file.Close())
}

// Renew does nothing.
func (m *Memory) Renew() error { return nil }

// Revoke returns false.
func (m *Memory) Revoke() bool { return false }

// Discard does nothing.
func (m *Memory) Discard() {}
