package workdir

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestCleanerCannotLockAKeptDirectory(t *testing.T) {
	dir := t.TempDir()
	cleaner, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer cleaner.Close()
	defer KeepFromCleaners(dir)()
	if unix.Flock(int(cleaner.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
		t.Error("systemd-tmpfiles would clean the directory")
	}
}
