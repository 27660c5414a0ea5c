package cgroup

import (
	"errors"
	"os/exec"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Manager is a stub, because macOS has no cgroups.
type Manager struct{}

// Open always fails on macOS.
func Open(bool) (*Manager, error) {
	return nil, errors.New("this system does not support cgroups")
}

// KillAbandoned does nothing.
func KillAbandoned() {}

// Close does nothing.
func (*Manager) Close() error { return nil }

// String returns "".
func (*Manager) String() string { return "" }

// Create returns no group.
func (*Manager) Create(*weirv1.TaskSpec) (Group, error) { return nil, nil }

// CreateDetached returns no group.
func (*Manager) CreateDetached(*weirv1.TaskSpec) (Group, error) { return nil, nil }

// FindDetached returns no group.
func (*Manager) FindDetached(int) Group { return nil }

// Group is never instantiated on macOS.
type Group interface{ Start(*exec.Cmd) error }

// Destroy does nothing.
func Destroy(Group) error { return nil }

// RemoveIfEmpty does nothing.
func RemoveIfEmpty(Group) {}

// Resize does nothing.
func (*Manager) Resize(Group, *weirv1.TaskSpec) error { return nil }
