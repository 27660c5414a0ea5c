//go:build !linux

package pyenv

import (
	"os"

	"golang.org/x/sys/unix"
)

// flush writes all file systems to disk.
func flush(*os.File) error { return unix.Sync() }
