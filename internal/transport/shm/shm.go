// Package shm shares memory between two local processes: one creates it and passes it over a Unix socket, and the other
// maps it. A write to the memory before a write to the socket is visible to the peer after it reads from the socket,
// without a copy through the kernel. Start with New.
package shm

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
)

// ErrUnsupported is returned on platforms without shared memory. Callers then send the data over the socket.
var ErrUnsupported = errors.New("shared memory is not supported on this platform")

// Memory is a shared memory segment, mapped into this process until Close.
type Memory struct {
	bytes  []byte
	file   *os.File // nil in the receiving process
	fileID uint64
}

// numFiles counts the files that this process has created.
var numFiles atomic.Uint64

// Bytes returns the mapped memory, which must not be accessed after Close. Pages are allocated on first write, so the
// size may be generous.
func (m *Memory) Bytes() []byte { return m.bytes }

// File returns the file through which a child process inherits the memory. It is nil in the receiving process.
func (m *Memory) File() *os.File { return m.file }

// Path returns a path that other processes of the same user can open to map the memory, while this process keeps it
// open. It works only on Linux.
func (m *Memory) Path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), m.file.Fd()) }

// OpenReadOnly returns a file with which another user's process can read the memory, but never write to it.
func (m *Memory) OpenReadOnly() (*os.File, error) {
	if err := m.file.Chmod(0o600); err != nil { // Otherwise that process could open the file again through /proc.
		return nil, err
	}
	return os.Open(fmt.Sprintf("/proc/self/fd/%d", m.file.Fd()))
}

// FileID identifies the file at Path within this process. Unlike a descriptor, it is never reused. Renew changes it.
func (m *Memory) FileID() uint64 { return m.fileID }
