//go:build !linux

package uid

import "syscall"

// CanSwitch reports whether this process can start processes as another user, which is supported only on Linux.
func CanSwitch() bool { return false }

// Attributes returns attributes unchanged.
func (u *User) Attributes(attributes *syscall.SysProcAttr) *syscall.SysProcAttr { return attributes }

// Chown does nothing.
func (u *User) Chown(string) error { return nil }

// Owns returns false.
func (u *User) Owns(string) bool { return false }

// Do calls f.
func (u *User) Do(f func() error) error { return f() }

// KillAll does nothing.
func (u *User) KillAll() {}

// RemoveTempFiles does nothing.
func (u *User) RemoveTempFiles() {}

// IsPublic returns true, because users are not isolated on this platform.
func IsPublic(string) bool { return true }
