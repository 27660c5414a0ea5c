//go:build !linux

package plugin

import (
	"context"
	"errors"
)

// ForkServer is available only on Linux.
type ForkServer struct{}

// OpenForkServer returns an error, so every program is started directly.
func OpenForkServer(ForkServerConfig) (*ForkServer, error) { return nil, errors.ErrUnsupported }

// Address returns "".
func (p *ForkServer) Address() string { return "" }

// PID returns 0.
func (p *ForkServer) PID() int { return 0 }

// Run does nothing.
func (p *ForkServer) Run(context.Context) {}
