//go:build !linux

package transport

import (
	"context"
	"errors"
	"net"
)

// ListenUnix returns nil, so all clients use TCP.
func ListenUnix(string) net.Listener { return nil }

// DialUnix always fails, because this platform has no abstract Unix sockets.
func DialUnix(context.Context, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
