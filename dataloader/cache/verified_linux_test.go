package cache_test

import (
	"bytes"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

const verifiedAttribute = "user.weir.verified"

// damage flips a bit in the middle of a file. If keepTime is set, it restores the modification time, to imitate a disk error.
func damage(t *testing.T, path string, keepTime bool) {
	t.Helper()
	info, statErr := os.Stat(path)
	content, err := os.ReadFile(path)
	if err := errors.Join(statErr, err); err != nil {
		t.Fatal(err)
	}
	content[len(content)/2] ^= 1
	err = os.WriteFile(path, content, 0o600)
	if err == nil && keepTime {
		err = os.Chtimes(path, time.Time{}, info.ModTime())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// changeBootID makes the verification of a table appear to be from before a restart.
func changeBootID(t *testing.T, path string) {
	t.Helper()
	id, readErr := os.ReadFile("/proc/sys/kernel/random/boot_id")
	value := make([]byte, 256)
	n, err := unix.Getxattr(path, verifiedAttribute, value)
	if err == nil {
		err = unix.Setxattr(path, verifiedAttribute, bytes.ReplaceAll(value[:n], bytes.TrimSpace(id), []byte("earlier")), 0)
	}
	if err := errors.Join(readErr, err); err != nil {
		t.Fatal(err)
	}
}

func TestVerificationIsSkippedOnlyForRecentUnchangedTables(t *testing.T) {
	if err := unix.Setxattr(t.TempDir(), verifiedAttribute, nil, 0); err != nil {
		t.Skip("SKIPPED: needs extended attributes")
	}
	for name, c := range map[string]struct {
		minutes                            int
		isWritten, isRestarted, wantVerify bool
	}{
		"unchanged":                       {minutes: 9},
		"written":                         {isWritten: true, wantVerify: true},
		"after a restart":                 {isRestarted: true, wantVerify: true},
		"use does not extend the timeout": {minutes: 10, wantVerify: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, s := newCacheDir(t), newSource(t, 100)
				for range max(c.minutes, 1) {
					_, release := mustOpen(t, f, s)
					release()
					time.Sleep(time.Minute)
				}
				path := tables(t, f)[0]
				damage(t, path, !c.isWritten)
				if c.isRestarted {
					changeBootID(t, path)
				}
				mustOpen(t, f, s)
				if isRebuilt := s.reads.Load() > 1; isRebuilt != c.wantVerify {
					t.Errorf("rebuilt: %t, want %t", isRebuilt, c.wantVerify)
				}
			})
		})
	}
}
