package nodehealth

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

func TestMonitorReportsChangesOfTheFirstFault(t *testing.T) {
	var disk, python error
	var reported []string
	m := NewMonitor(func(f *Fault) {
		if f == nil {
			f = &Fault{Reason: "healthy"}
		}
		reported = append(reported, f.Reason)
	})
	m.SetProbes(
		Probe{Name: "disk", Run: func(bool) error { return disk }},
		Probe{Name: "interpreter", Optional: true, Partial: true, Run: func(bool) error { return python }},
	)
	missing, broken := errors.New("missing"), errors.New("broken")
	for _, step := range [][2]error{
		{nil, missing}, // A node that never had the facility is healthy.
		{nil, nil},
		{nil, missing},
		{nil, missing},
		{broken, missing},
		{nil, nil},
	} {
		disk, python = step[0], step[1]
		m.Check()
	}
	if want := []string{"missing", "broken", "healthy"}; !slices.Equal(reported, want) {
		t.Errorf("reported %q, want %q", reported, want)
	}
}

func TestFullDiskNeedsMoreSpaceToRecover(t *testing.T) {
	for _, test := range []struct {
		space           Space
		full, stillFull bool
	}{
		{Space{Size: 100 << 20, Free: 0}, true, true},
		{Space{Size: 100 << 20, Free: 3 << 19}, false, true},
		{Space{Size: 100 << 20, Free: 2 << 20}, false, false},
		{Space{Size: 1 << 40, Free: 63 << 20}, true, true},
		{Space{Size: 1 << 40, Free: 128 << 20}, false, false},
		{Space{}, false, false},
	} {
		if full, stillFull := test.space.isFull(false), test.space.isFull(true); full != test.full || stillFull != test.stillFull {
			t.Errorf("%+v: full %v, while recovering %v", test.space, full, stillFull)
		}
	}
}

func TestReasonsDoNotChangeWithTheProbeFile(t *testing.T) {
	for errno, want := range map[syscall.Errno]string{
		syscall.ENOSPC: "the disk of /d is full",
		syscall.EDQUOT: "the disk of /d is full",
		syscall.EROFS:  "the disk of /d is read-only",
		syscall.EACCES: "cannot write to /d: permission denied",
	} {
		if got := DiskError("/d", &fs.PathError{Op: "open", Path: "/d/.probe-123", Err: errno}); got.Error() != want {
			t.Errorf("%v: got %q, want %q", errno, got, want)
		}
	}
}

func TestWritable(t *testing.T) {
	dir := t.TempDir()
	absent := filepath.Join(dir, "a", "b")
	if err := errors.Join(Writable(dir)(false), WritableOnDemand(absent)(false)); err != nil {
		t.Error(err)
	}
	if Writable(absent)(false) == nil {
		t.Error("a missing directory passed")
	}
	if leftover, err := os.ReadDir(dir); err != nil || len(leftover) > 0 {
		t.Errorf("the probes left %v, %v", leftover, err)
	}
}
