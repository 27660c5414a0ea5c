//go:build !linux

package netns

import (
	"context"
	"errors"
	"os"
	"os/exec"
)

func newNamespace() (namespace, error) { return namespace{}, errors.ErrUnsupported }

func (namespace) do(func() error) error { return errors.ErrUnsupported }

func openTap(string) (*os.File, error) { return nil, errors.ErrUnsupported }

// Isolate returns a command that cannot be started, because only Linux has namespaces.
func Isolate(_ context.Context, program string, _ ...string) *exec.Cmd {
	return &exec.Cmd{Path: program, Err: errors.ErrUnsupported}
}
