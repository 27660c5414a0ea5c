package nodehealth

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// errFull marks a file system without free blocks or inodes.
var errFull = errors.New("is full")

// maxReserveBytes caps the reserve, which is otherwise 1% of a file system's size. A file system with less free space
// than the reserve counts as full, because a new task would fail on its first writes. Recovery requires twice the
// reserve, which prevents flapping.
const maxReserveBytes = 64 << 20

// Space is the size of a file system and what unprivileged users can still allocate, in bytes.
type Space struct{ Size, Free uint64 }

// SpaceOf returns the space of the file system that holds a path.
func SpaceOf(path string) (Space, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(path, &stat); err != nil {
		return Space{}, err
	}
	return Space{Size: stat.Blocks * uint64(stat.Bsize), Free: stat.Bavail * uint64(stat.Bsize)}, nil
}

// isFull is false for file systems that report no size, as some FUSE mounts do.
func (s Space) isFull(recovering bool) bool {
	reserve := min(s.Size/100, maxReserveBytes)
	if recovering {
		reserve *= 2
	}
	return s.Free < reserve
}

// Writable returns a probe function that fails if a directory is nearly full or a file cannot be written there.
func Writable(dir string) func(recovering bool) error {
	return func(recovering bool) error {
		if space, err := SpaceOf(dir); err == nil && space.isFull(recovering) {
			return fmt.Errorf("the disk of %s %w", dir, errFull)
		}
		return DiskError(dir, writeFile(dir))
	}
}

// WritableOnDemand is like Writable, but for a directory that is created when it is needed, and that operators may delete.
// While the directory is absent, its nearest existing ancestor is probed.
func WritableOnDemand(dir string) func(recovering bool) error {
	return func(recovering bool) error {
		for path := dir; ; path = filepath.Dir(path) {
			if err := Writable(path)(recovering); !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
				return err
			}
		}
	}
}

// writeFile writes to an unlinked file, so that a crash leaves nothing behind.
func writeFile(dir string) error {
	file, err := os.CreateTemp(dir, ".probe-")
	if err != nil {
		return err
	}
	if err = os.Remove(file.Name()); err == nil {
		_, err = file.WriteString("probe")
	}
	return errors.Join(err, file.Close())
}

// IsDiskError reports whether an error means that a disk is full, read-only or failing.
func IsDiskError(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EIO)
}

// DiskError describes a failed write below a directory. The description omits the name of the file. It returns nil if err
// is nil.
func DiskError(dir string, err error) error {
	var errno syscall.Errno
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("the disk of %s %w", dir, errFull)
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("the disk of %s is read-only", dir)
	case errors.As(err, &errno):
		err = errno
	}
	return fmt.Errorf("cannot write to %s: %w", dir, err)
}

// Executable returns a probe function that fails if a program is missing or not executable. description names the
// program in the error.
func Executable(description, program string) func(recovering bool) error {
	return func(bool) error {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%s %s is missing or not executable", description, program)
		}
		return nil
	}
}
