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
func (*Groups) Create(*weirv1.TaskSpec) (Group, error) { return nil, nil }

// CreateDetached returns no group.
func (*Groups) CreateDetached(*weirv1.TaskSpec) (Group, error) { return nil, nil }

// FindDetached returns no group.
func (*Groups) FindDetached(int) Group { return nil }

// Group is never instantiated on macOS.
type Group interface{ Start(*exec.Cmd) error }

// Destroy does nothing.
func Destroy(Group) error { return nil }

// RemoveIfEmpty does nothing.
func RemoveIfEmpty(Group) {}

// Resize does nothing.
func (*Groups) Resize(Group, *weirv1.TaskSpec) error { return nil }
