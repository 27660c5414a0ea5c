//go:build !linux

package shm

import "net"

// New returns ErrUnsupported.
func New(int) (*Memory, error) { return nil, ErrUnsupported }

// Send returns ErrUnsupported.
func Send(*net.UnixConn, []byte, ...*Memory) error { return ErrUnsupported }

// Receiver reads from a Unix socket.
type Receiver struct{ *net.UnixConn }

// Take returns no segments.
func (r *Receiver) Take() ([]*Memory, error) { return nil, nil }

// Drop does nothing.
func (r *Receiver) Drop() {}

// Close does nothing.
func (m *Memory) Close() error { return nil }

// Renew does nothing.
func (m *Memory) Renew() error { return nil }
