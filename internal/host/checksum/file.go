package checksum

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	sumAttribute = "user.weir.checksum"
	// sealAttribute holds the modification time that a file had when it was sealed.
	sealAttribute = "user.weir.modified"
)

// Attach stores the checksum of a file. It fails on a file system without extended attributes.
func Attach(file *os.File, sum Sum) error { return setAttribute(file, sumAttribute, string(sum)) }

// Attached returns the checksum that is stored with a file, if any.
func Attached(file *os.File) Sum { return Sum(attribute(file, sumAttribute)) }

func setAttribute(file *os.File, name, value string) error {
	return unix.Fsetxattr(int(file.Fd()), name, []byte(value), 0)
}

func attribute(file *os.File, name string) string {
	var value [64]byte
	n, err := unix.Fgetxattr(int(file.Fd()), name, value[:])
	if err != nil {
		return ""
	}
	return string(value[:n])
}

// ReadFile is os.ReadFile, but returns ErrMismatch if the content contradicts the attached checksum.
func ReadFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close() // read-only
	content, err := io.ReadAll(file)
	if err == nil && Attached(file).Contradicts(content) {
		return nil, damaged(path)
	}
	return content, err
}

func damaged(path string) error { return fmt.Errorf("%s is damaged: %w", path, ErrMismatch) }

// Seal protects a file that a database or an operator may later change in place. Such a change also changes the
// modification time, which damage does not. A file that cannot be sealed stays unchecked.
func Seal(path string) {
	file, err := os.Open(path)
	if err != nil {
		return
	}
	defer file.Close() // read-only
	if sum, err := ofReader(file); err == nil && Attach(file, sum) == nil {
		_ = setAttribute(file, sealAttribute, modified(file)) // see above
	}
}

// CheckSeal returns ErrMismatch if a file was damaged since Seal. It leaves other errors to the caller's own read.
func CheckSeal(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close() // read-only
	if attribute(file, sealAttribute) != modified(file) {
		return nil
	}
	if sum, err := ofReader(file); err == nil && sum != Attached(file) {
		return damaged(path)
	}
	return nil
}

// Unseal is CheckSeal for a database that is about to be opened. It removes the seal durably, because after a power failure,
// a file may have new content and its old modification time.
func Unseal(path string) error {
	if err := CheckSeal(path); err != nil || unix.Removexattr(path, sealAttribute) != nil {
		return err
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

func modified(file *os.File) string {
	info, err := file.Stat()
	if err != nil {
		return "unknown"
	}
	return strconv.FormatInt(info.ModTime().UnixNano(), 10)
}

// readBuffer is large enough to save system calls, and stays in the CPU's cache.
type readBuffer [256 << 10]byte

var buffers = sync.Pool{New: func() any { return new(readBuffer) }}

func ofReader(r io.Reader) (Sum, error) {
	var h Hash
	buffer := buffers.Get().(*readBuffer)
	defer buffers.Put(buffer)
	_, err := io.CopyBuffer(&h, struct{ io.Reader }{r}, buffer[:]) // A file's own WriteTo would ignore the buffer.
	return h.Sum(), err
}

// OfTree returns the checksum of the names, modes and contents in a directory, or of a single file.
func OfTree(root string) (Sum, error) {
	var h Hash
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		content, err := ofEntry(path, info.Mode())
		fmt.Fprintln(&h, path[len(root):], info.Mode(), content)
		return err
	})
	return h.Sum(), err
}

func ofEntry(path string, mode fs.FileMode) (Sum, error) {
	if mode.Type() == fs.ModeSymlink {
		target, err := os.Readlink(path)
		return Of([]byte(target)), err
	}
	if !mode.IsRegular() {
		return "", nil
	}
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close() // read-only
	return ofReader(file)
}
