//go:build !linux

package bench

import "syscall"

// childAttributes returns nil, because only Linux has a parent-death signal.
func childAttributes() *syscall.SysProcAttr { return nil }
