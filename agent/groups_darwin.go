package agent

import (
	"errors"
	"os/exec"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Manager is a stub, because macOS has no cgroups.
type Groups struct{}

// Open always fails on macOS.
func OpenGroups(bool) (*Groups, error) {
	return nil, errors.New("this system does not support cgroups")
}

// KillAbandoned does nothing.
func EndAbandoned() {}

// Close does nothing.
func (*Groups) Close() error { return nil }

// String returns "".
func (*Groups) String() string { return "" }

// Create returns no group.
func (*Groups) group(*weirv1.TaskSpec) (group, error) { return nil, nil }

// CreateDetached returns no group.
func (*Groups) lasting(*weirv1.TaskSpec) (group, error) { return nil, nil }

// FindDetached returns no group.
func (*Groups) of(int) group { return nil }

// Group is never instantiated on macOS.
type group interface{ start(*exec.Cmd) error }

// Destroy does nothing.
func end(group) error { return nil }

// RemoveIfEmpty does nothing.
func vacate(group) {}

// Resize does nothing.
func (*Groups) resize(group, *weirv1.TaskSpec) error { return nil }
