//go:build unix

package plugin

import (
	"cmp"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/text/glob"
)

// NewTempDir creates a temporary directory for a program's files, with a pattern as in os.MkdirTemp. The returned file
// holds a lock that marks the directory as in use. NewTempDir also deletes matching directories that killed processes
// left unlocked.
func NewTempDir(parent, pattern string) (string, *os.File, error) {
	parent = cmp.Or(parent, os.TempDir())
	for _, other := range glob.In(parent, pattern) {
		info, err := os.Stat(other)
		if err != nil || time.Since(info.ModTime()) < time.Minute { // A new directory may not be locked yet.
			continue
		}
		if lock, err := lockDir(other); err == nil {
			_ = errors.Join(os.RemoveAll(other), lock.Close()) // best effort; the next call retries
		}
	}
	dir, err := os.MkdirTemp(parent, pattern)
	if err != nil {
		return "", nil, err
	}
	lock, err := lockDir(dir)
	return dir, lock, err
}

func lockDir(dir string) (*os.File, error) {
	file, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}
