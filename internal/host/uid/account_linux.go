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

// Possible reports whether this process can start others as another user.
func Possible() bool { return os.Geteuid() == 0 }

// Attributes lets a process begin as the user.
func (u *User) Attributes(attributes *syscall.SysProcAttr) *syscall.SysProcAttr {
	if u == nil {
		return attributes
	}
	if attributes == nil {
		attributes = new(syscall.SysProcAttr)
	}
	attributes.Credential = &syscall.Credential{Uid: u.ID, Gid: u.ID, Groups: []uint32{}}
	return attributes
}

// Own gives a file or folder to the user, with all that is in it. Links are not followed.
func (u *User) Own(path string) error {
	if u == nil {
		return nil
	}
	var all []string
	err := filepath.WalkDir(path, func(found string, _ fs.DirEntry, err error) error {
		all = append(all, found)
		return err
	})
	// The outermost folder comes last: until then other processes of the user cannot get in, and put links in the place of what follows.
	for _, found := range slices.Backward(all) {
		err = errors.Join(err, os.Lchown(found, int(u.ID), int(u.ID)))
	}
	return err
}

// Owns reports whether a file or folder belongs to the user.
func (u *User) Owns(path string) bool {
	info, err := os.Lstat(path)
	if u == nil || err != nil {
		return false
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	return ok && owner.Uid == u.ID
}

// Do does something to files with the rights of the user. f must do so itself, and not by other goroutines.
func (u *User) Do(f func() error) error {
	if u == nil {
		return f()
	}
	return u.sandbox.Do(func() error { // The thread exits afterwards, and these credentials go with it.
		if err := u.become(); err != nil {
			return err
		}
		return f()
	})
}

// become takes the rights of the user over files for this thread, and none of the agent's.
func (u *User) become() error {
	if _, _, failed := unix.RawSyscall(unix.SYS_SETGROUPS, 0, 0, 0); failed != 0 {
		return os.NewSyscallError("setgroups", failed)
	}
	_, _ = unix.SetfsgidRetGid(int(u.ID)) // They return what was before, and never fail by an error.
	_, _ = unix.SetfsuidRetUid(int(u.ID))
	group, _ := unix.SetfsgidRetGid(-1)
	user, _ := unix.SetfsuidRetUid(-1)
	if uint32(group) != u.ID || uint32(user) != u.ID {
		return fmt.Errorf("cannot switch to user %d", u.ID)
	}
	// The change hides the whole process from others of its own user, such as workers that look for its files in /proc.
	return unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0)
}

// End ends all processes of the user.
func (u *User) End() {
	const tries = 100 // a process takes a moment to die, and may have forked in the meantime
	for range tries {
		found := false
		folders, _ := filepath.Glob("/proc/[0-9]*") // fails for no valid pattern
		for _, folder := range folders {
			if pid, err := strconv.Atoi(filepath.Base(folder)); err == nil && u.has(folder) {
				found = unix.Kill(pid, unix.SIGKILL) == nil || found
			}
		}
		if !found {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// has reports whether the process with this folder in /proc lives and belongs to the user.
func (u *User) has(folder string) bool {
	status, _ := os.ReadFile(filepath.Join(folder, "status")) // nothing after its end
	if bytes.Contains(status, []byte("\nState:\tZ")) {
		return false
	}
	_, rest, found := bytes.Cut(status, []byte("\nUid:\t"))
	real, _, _ := bytes.Cut(rest, []byte("\t"))
	return found && string(real) == strconv.FormatUint(uint64(u.ID), 10)
}

// public are the folders in which everybody may leave files.
var public = []string{"/tmp", "/var/tmp", "/dev/shm"}

// Sweep deletes what the user has left where everybody may: somebody else gets the same id one day.
func (u *User) Sweep() {
	for _, folder := range public {
		entries, _ := os.ReadDir(folder) // What cannot be read has nothing of the user.
		for _, entry := range entries {
			info, err := entry.Info()
			if err != nil {
				continue
			}
			if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid == u.ID {
				_ = os.RemoveAll(filepath.Join(folder, entry.Name())) // or the next time
			}
		}
	}
}

// IsPublic reports whether every user of this machine may read a file.
func IsPublic(path string) bool {
	path, err := filepath.EvalSymlinks(path)
	if err != nil || !filepath.IsAbs(path) {
		return false
	}
	info, err := os.Lstat(path)
	if err != nil || info.Mode().Perm()&0o004 == 0 {
		return false
	}
	for folder := filepath.Dir(path); ; folder = filepath.Dir(folder) {
		info, err := os.Lstat(folder)
		if err != nil || info.Mode().Perm()&0o001 == 0 {
			return false
		}
		if folder == "/" {
			return true
		}
	}
}
