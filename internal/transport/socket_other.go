//go:build !linux

package transport

type socket struct{}

// newSocket returns nil: there is no such way here.
func newSocket(any) *socket { return nil }

func (*socket) tryWrite([]byte) int { return 0 }
