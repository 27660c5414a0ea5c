package tasklog

import (
	"os"

	"golang.org/x/sys/unix"
)

// punchHole frees the disk space of the first bytes of a file that is still being written. Offsets do not change.
func punchHole(path string, bytes int64) {
	if file, err := os.OpenFile(path, os.O_WRONLY, 0); err == nil {
		_ = unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, bytes) // not all file systems support it
		_ = file.Close()                                                                                 // nothing was written
	}
}
