package pyenv

import (
	"os"

	"golang.org/x/sys/unix"
)

// flush writes the file system that contains a file to disk. That is faster than syncing thousands of files.
func flush(file *os.File) error { return unix.Syncfs(int(file.Fd())) }
