package blob

import (
	"syscall"
	"testing"
	"time"
)

func TestOpeningKeepsWritesInProgressWithAnyLocks(t *testing.T) {
	for name, test := range map[string]struct {
		flock    func(fd, how int) error
		age      time.Duration
		isIntact bool
	}{
		"shared locks":                 {syscall.Flock, 0, true},
		"shared locks, paused writer":  {syscall.Flock, 2 * staleTempAge, true},
		"local locks of another mount": {func(int, int) error { return nil }, 0, true},
		"no locks":                     {func(int, int) error { return syscall.ENOSYS }, 0, true},
		"no locks, dead writer":        {func(int, int) error { return syscall.ENOSYS }, 2 * staleTempAge, false},
	} {
		t.Run(name, func(t *testing.T) {
			flock = test.flock
			defer func() { flock = syscall.Flock }()
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			dir := t.TempDir()
			writer, err := openDirectory(t.Context(), dir)
			check(err)
			defer writer.Close()
			file, temp, err := writer.createTemp()
			check(err)
			defer file.Close()
			check(writer.root.Chtimes(temp, time.Time{}, time.Now().Add(-test.age)))

			other, err := openDirectory(t.Context(), dir)
			check(err)
			defer other.Close()
			check(other.Put(t.Context(), "a", []byte("a")))
			if _, err := writer.root.Stat(temp); (err == nil) != test.isIntact {
				t.Errorf("the temporary file: got %v, want it intact: %v", err, test.isIntact)
			}
		})
	}
}
