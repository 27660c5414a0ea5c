//go:build !linux

package sandbox

import (
	"errors"
	"os/exec"
)

// New returns an error: only Linux has namespaces.
func New(string) (*Sandbox, error) { return nil, errors.New("namespaces need Linux") }

// Close does nothing.
func (s *Sandbox) Close() {}

// Alive returns false.
func (s *Sandbox) Alive() bool { return false }

// Expose does nothing.
func (s *Sandbox) Expose(...string) error { return nil }

// Do calls f.
func (s *Sandbox) Do(f func() error) error { return f() }

// Start starts the command.
func (s *Sandbox) Start(command *exec.Cmd) error { return command.Start() }

// StartOnThread calls start.
func (s *Sandbox) StartOnThread(_ *exec.Cmd, start func() error) error { return start() }
