//go:build !linux

package e2e

import "syscall"

func exitWithParent() *syscall.SysProcAttr { return nil }
