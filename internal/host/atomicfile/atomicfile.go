// Package atomicfile writes files durably, so that they survive a power failure.
package atomicfile

import (
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/weir-ml/weir/internal/host/checksum"
)

// Replace atomically and durably replaces the file at path with content. The new file is readable only by its owner.
// It is sealed; see checksum.Seal.
func Replace(path string, content []byte) error {
	file, err := os.OpenFile(path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	checksum.Seal(file.Name())
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := os.Rename(path+".new", path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir flushes the entries of a directory to disk.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Write replaces the file at path with the output of write. If write fails, the existing file is left unchanged. The
// new file has the permissions perm, less the umask.
//
// Unlike [Replace], Write may be called concurrently for one path, because each call has its own temporary file. It
// does not sync the directory, so a power failure may leave the old content in place.
func Write(path string, perm os.FileMode, write func(io.Writer) error) error {
	tempPath := path + "." + rand.Text()[:8] + ".new"
	file, err := os.OpenFile(tempPath, os.O_WRONLY|os.O_CREATE|os.O_EXCL, perm)
	if err != nil {
		return err
	}
	defer os.Remove(tempPath) // It no longer exists after a successful rename.
	if err = write(file); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	return os.Rename(tempPath, path)
}
