//go:build !linux

package plugin

import (
	"context"
	"errors"
)

// ForkServer is available only on Linux.
type Parent struct{}

// OpenForkServer returns an error, so every program is started directly.
func OpenParent(ParentConfig) (*Parent, error) { return nil, errors.ErrUnsupported }

// Address returns "".
func (p *Parent) Address() string { return "" }

// PID returns 0.
func (p *Parent) PID() int { return 0 }

// Run does nothing.
func (p *Parent) Run(context.Context) {}
