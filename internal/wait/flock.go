//go:build unix

package wait

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Flock takes an exclusive flock on a file. It waits at most timeout for another holder to release it.
func Flock(file *os.File, timeout time.Duration) error {
	const interval = 20 * time.Millisecond
	for deadline := time.Now().Add(timeout); ; time.Sleep(interval) {
		err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err != unix.EINTR && (err != unix.EWOULDBLOCK || !time.Now().Before(deadline)) {
			return err
		}
	}
}
