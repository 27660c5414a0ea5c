//go:build !linux

package transport

type socket struct{}

// newSocket returns nil, because nonblocking writes are implemented only on Linux.
func newSocket(any) *socket { return nil }

func (*socket) tryWrite([]byte) int { return 0 }
