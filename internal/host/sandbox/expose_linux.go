package sandbox

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// Expose makes host paths below the private directories visible in the sandbox under the same names. It ignores other
// paths, which are already visible.
//
// It mounts the whole top-level entry, such as /tmp/data for /tmp/data/a/b.csv. Every directory on the path therefore
// keeps its permissions, and a program gains no access that its user lacks on the host.
func (s *Sandbox) Expose(paths ...string) error {
	if s == nil {
		return nil
	}
	dirs := resolvedDirs()
	entries := entriesOn(dirs, paths)
	if len(entries) == 0 {
		return nil
	}
	return onThread(func() error {
		// Use the host's /proc as the working directory, because this thread has no entry in the sandbox's /proc.
		proc, err := unix.Open("/proc", unix.O_PATH|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("open /proc: %w", err)
		}
		defer unix.Close(proc)
		if err := enter(s.proc("ns/mnt"), unix.CLONE_NEWNS); err != nil {
			return err
		}
		if err := unix.Fchdir(proc); err != nil {
			return fmt.Errorf("enter /proc: %w", err)
		}
		for _, e := range entries {
			target := filepath.Join(dirs[e.dir], e.name)
			if err := bind(fmt.Sprintf("%d/fd/%d/%s", s.pid, firstHostFD+e.dir, e.name), target); err != nil {
				return fmt.Errorf("make %s visible in the sandbox: %w", target, err)
			}
		}
		return nil
	})
}

// bind mounts source at target, or copies it there if it is a symbolic link. Users can write to both parent
// directories at any time, so each path is opened once, without following links, and then used by descriptor.
func bind(source, target string) error {
	from, want, err := openEntry(source)
	if errors.Is(err, unix.ENOENT) {
		return nil // removed concurrently
	} else if err != nil {
		return err
	}
	defer unix.Close(from)
	switch want.Mode & unix.S_IFMT {
	case unix.S_IFLNK:
		link := make([]byte, unix.PathMax)
		n, err := unix.Readlinkat(from, "", link)
		if err == nil {
			err = unix.Symlink(string(link[:n]), target)
		}
		return ignoreExisting(err)
	case unix.S_IFDIR:
		err = unix.Mkdir(target, 0o700)
	default:
		err = unix.Mknod(target, unix.S_IFREG|0o600, 0)
	}
	if ignoreExisting(err) != nil {
		return err
	}
	err = mountEntry(from, want, target)
	if errors.Is(err, unix.ENOENT) && unix.Unmount(target, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) == nil {
		// The target was a stale mount of an entry that the host has since replaced.
		err = mountEntry(from, want, target)
	}
	return err
}

// mountEntry bind-mounts the open entry from, whose stat result is want, on an existing target.
func mountEntry(from int, want unix.Stat_t, target string) error {
	to, have, err := openEntry(target)
	if err != nil {
		return err
	}
	defer unix.Close(to)
	if have.Dev == want.Dev && have.Ino == want.Ino {
		return nil // already mounted
	}
	if kind := have.Mode & unix.S_IFMT; kind == unix.S_IFLNK || (kind == unix.S_IFDIR) != (want.Mode&unix.S_IFMT == unix.S_IFDIR) {
		return nil // A program created a different kind of file under this name; leave it.
	}
	byDescriptor := func(fd int) string { return "thread-self/fd/" + strconv.Itoa(fd) }
	return unix.Mount(byDescriptor(from), byDescriptor(to), "", unix.MS_BIND|unix.MS_REC, "")
}

func openEntry(path string) (fd int, stat unix.Stat_t, err error) {
	if fd, err = unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0); err != nil {
		return -1, stat, err
	}
	if err := unix.Fstat(fd, &stat); err != nil {
		return -1, stat, errors.Join(err, unix.Close(fd))
	}
	return fd, stat, nil
}

func ignoreExisting(err error) error {
	if errors.Is(err, unix.EEXIST) {
		return nil
	}
	return err
}
