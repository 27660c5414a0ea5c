package uid

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// CanSwitch reports whether this process can start processes as another user.
func CanSwitch() bool { return os.Geteuid() == 0 }

// Attributes sets the credentials in attributes, which may be nil, so that a process starts as the user.
func (u *User) Attributes(attributes *syscall.SysProcAttr) *syscall.SysProcAttr {
	if u == nil {
		return attributes
	}
	if attributes == nil {
		attributes = new(syscall.SysProcAttr)
	}
	attributes.Credential = &syscall.Credential{Uid: u.ID, Gid: u.ID, Groups: u.Groups}
	return attributes
}

// Chown recursively makes the user the owner of path, without following symbolic links.
func (u *User) Chown(path string) error {
	if u == nil {
		return nil
	}
	var all []string
	err := filepath.WalkDir(path, func(found string, _ fs.DirEntry, err error) error {
		all = append(all, found)
		return err
	})
	// Change the top directory last. Until then, the user's other processes cannot enter it and replace the remaining
	// entries with symbolic links.
	for _, found := range slices.Backward(all) {
		err = errors.Join(err, os.Lchown(found, int(u.ID), int(u.ID)))
	}
	return err
}

// Owns reports whether the user owns path.
func (u *User) Owns(path string) bool {
	info, err := os.Lstat(path)
	if u == nil || err != nil {
		return false
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	return ok && owner.Uid == u.ID
}

// Do calls f with the user's file system privileges. They apply only to the calling goroutine, not to goroutines that f
// starts.
func (u *User) Do(f func() error) error {
	if u == nil {
		return f()
	}
	return u.sandbox.Do(func() error { // The thread exits afterward, which discards its credentials.
		if err := u.setThreadCredentials(); err != nil {
			return err
		}
		return f()
	})
}

// setThreadCredentials switches this thread's file system ids to the user's and drops all supplementary groups.
func (u *User) setThreadCredentials() error {
	if _, _, errno := unix.RawSyscall(unix.SYS_SETGROUPS, 0, 0, 0); errno != 0 {
		return os.NewSyscallError("setgroups", errno)
	}
	_, _ = unix.SetfsgidRetGid(int(u.ID)) // These calls never report failure, so the ids are read back below.
	_, _ = unix.SetfsuidRetUid(int(u.ID))
	group, _ := unix.SetfsgidRetGid(-1)
	user, _ := unix.SetfsuidRetUid(-1)
	if uint32(group) != u.ID || uint32(user) != u.ID {
		return fmt.Errorf("cannot switch to user %d", u.ID)
	}
	// Changing credentials clears the dumpable flag of the whole process. That would hide its /proc entries from
	// processes of the same user, such as workers that open its files there.
	return unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0)
}

// KillAll kills all processes of the user.
func (u *User) KillAll() {
	const maxAttempts = 100 // A process takes a moment to die, and may fork in the meantime.
	for range maxAttempts {
		found := false
		dirs, _ := filepath.Glob("/proc/[0-9]*") // fails only for an invalid pattern
		for _, dir := range dirs {
			if pid, err := strconv.Atoi(filepath.Base(dir)); err == nil && u.ownsProcess(dir) {
				found = unix.Kill(pid, unix.SIGKILL) == nil || found
			}
		}
		if !found {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// ownsProcess reports whether the process with the given /proc directory is alive and belongs to the user.
func (u *User) ownsProcess(dir string) bool {
	status, _ := os.ReadFile(filepath.Join(dir, "status")) // empty if the process has exited
	if bytes.Contains(status, []byte("\nState:\tZ")) {
		return false
	}
	_, rest, found := bytes.Cut(status, []byte("\nUid:\t"))
	realUID, _, _ := bytes.Cut(rest, []byte("\t"))
	return found && string(realUID) == strconv.FormatUint(uint64(u.ID), 10)
}

// tempDirs are the world-writable directories.
var tempDirs = []string{"/tmp", "/var/tmp", "/dev/shm"}

// RemoveTempFiles deletes the user's files from the world-writable directories, because the id will be reused.
func (u *User) RemoveTempFiles() {
	for _, dir := range tempDirs {
		entries, _ := os.ReadDir(dir) // An unreadable directory is skipped.
		for _, entry := range entries {
			info, err := entry.Info()
			if err != nil {
				continue
			}
			if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid == u.ID {
				_ = os.RemoveAll(filepath.Join(dir, entry.Name())) // best effort; the next call retries
			}
		}
	}
}

// IsPublic reports whether a file is readable by every user of this machine.
func IsPublic(path string) bool {
	path, err := filepath.EvalSymlinks(path)
	if err != nil || !filepath.IsAbs(path) {
		return false
	}
	info, err := os.Lstat(path)
	if err != nil || info.Mode().Perm()&0o004 == 0 {
		return false
	}
	for dir := filepath.Dir(path); ; dir = filepath.Dir(dir) {
		info, err := os.Lstat(dir)
		if err != nil || info.Mode().Perm()&0o001 == 0 {
			return false
		}
		if dir == "/" {
			return true
		}
	}
}
