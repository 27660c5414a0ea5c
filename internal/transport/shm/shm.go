// Package shm shares memory between two local processes: one creates it and passes it over a Unix socket, and the other
// maps it. What one writes there before it writes to the socket, the other sees after it has read from it, without a
// copy by the operating system.
package shm

import (
	"errors"
	"fmt"
	"os"
)

// ErrUnsupported is returned where the operating system has no such memory. Callers then send bytes.
var ErrUnsupported = errors.New("shared memory is not supported on this platform")

// Memory is a piece of shared memory, mapped into this process until Close.
type Memory struct {
	bytes []byte
	file  *os.File // by which it is sent; nil where it was received
}

// Bytes returns the memory. It must not be touched after Close. A page takes no room before it is written to, so the size may be
// generous.
func (m *Memory) Bytes() []byte { return m.bytes }

// File is by what a child process inherits the memory. It is nil where the memory was received.
func (m *Memory) File() *os.File { return m.file }

// Path is what other processes of the same user open to map the memory, as long as this one has it.
func (m *Memory) Path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), m.file.Fd()) }
