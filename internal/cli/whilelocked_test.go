package cli

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestProcessEndsWhenItsClusterHasDied(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	hold := func() *os.File {
		file, err := os.Create(path)
		if err == nil {
			err = syscall.Flock(int(file.Fd()), syscall.LOCK_EX)
		}
		if err != nil {
			t.Fatal(err)
		}
		return file
	}
	for _, patience := range []time.Duration{0, 200 * time.Millisecond} {
		holder := hold()
		freed, ended := make(chan struct{}), make(chan error, 1)
		go func() {
			err := awaitUnlocked(path, patience)
			select {
			case <-freed:
			default:
				t.Error("it ends while the lock is held")
			}
			ended <- err
		}()
		time.AfterFunc(100*time.Millisecond, func() { close(freed); holder.Close() })
		began := time.Now()
		if err := <-ended; err == nil || time.Since(began) < patience {
			t.Errorf("with a patience of %v it ends after %v: %v", patience, time.Since(began), err)
		}
	}
	if err := awaitUnlocked(filepath.Join(t.TempDir(), "none"), time.Hour); err == nil {
		t.Error("it goes on without the file")
	}
}
