package control

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ErrOutdatedCertificate is a coordinator's response to a client certificate that has expired or is not valid yet.
var ErrOutdatedCertificate = status.Error(codes.FailedPrecondition,
	"the node's certificate is outdated; it is renewed within an hour, or when the agent restarts")

// redialIfOutdated closes a connection whose certificate was refused, so that the next call can present a renewed one.
func (c *Client) redialIfOutdated(address string, err error) {
	if !errors.Is(err, ErrOutdatedCertificate) {
		return
	}
	c.mu.Lock()
	socket := c.sockets[address]
	c.mu.Unlock()
	if socket != nil {
		_ = socket.Close() // It may be closed already.
	}
}
