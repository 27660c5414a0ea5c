package workdir

import (
	"os"

	"golang.org/x/sys/unix"
)

// KeepFromCleaners keeps systemd-tmpfiles from deleting old files below a directory, until release is called. That program
// skips a directory on which any process has a BSD lock; see "Age" in tmpfiles.d(5).
func KeepFromCleaners(dir string) (release func()) {
	file, err := os.Open(dir)
	if err != nil {
		return func() {}
	}
	_ = unix.Flock(int(file.Fd()), unix.LOCK_SH|unix.LOCK_NB) // Some network file systems have no such locks.
	return func() { _ = file.Close() }                        // only releases the lock
}
