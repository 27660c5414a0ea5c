//go:build !linux

package uid

import "syscall"

// Possible reports whether this process can start others as another user: on Linux alone.
func Possible() bool { return false }

// Attributes returns them as they are.
func (u *User) Attributes(attributes *syscall.SysProcAttr) *syscall.SysProcAttr { return attributes }

// Own does nothing.
func (u *User) Own(string) error { return nil }

// Owns is false.
func (u *User) Owns(string) bool { return false }

// Do calls f.
func (u *User) Do(f func() error) error { return f() }

// End does nothing.
func (u *User) End() {}

// Sweep does nothing.
func (u *User) Sweep() {}

// IsPublic is true: nobody is kept apart.
func IsPublic(string) bool { return true }
