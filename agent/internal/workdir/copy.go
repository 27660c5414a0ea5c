package workdir

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weir-ml/weir/internal/blob/cas"
)

// copyTree copies a cached file or directory to a path that does not exist. The copy is independent of the original. On
// file systems with reflinks, such as XFS and Btrfs, io.Copy makes the two share their blocks.
func copyTree(from, to string) error {
	type permission struct {
		path string
		mode fs.FileMode
	}
	var dirs []permission // applied last, since a mode may forbid writing
	err := filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		dest := filepath.Join(to, name)
		switch info.Mode().Type() {
		case fs.ModeDir:
			dirs = append(dirs, permission{dest, info.Mode().Perm()})
			return os.Mkdir(dest, 0o700)
		case fs.ModeSymlink:
			target, err := os.Readlink(path)
			if err != nil {
				return err
			}
			return os.Symlink(target, dest)
		default:
			return CopyFile(path, dest, info.Mode().Perm())
		}
	})
	for i := len(dirs) - 1; i >= 0 && err == nil; i-- {
		err = os.Chmod(dirs[i].path, dirs[i].mode)
	}
	return err
}

// CopyFile copies a regular file to a new file with the given mode and the modification time cas.ArchiveTime.
func CopyFile(from, to string, mode fs.FileMode) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	file, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, source)
	return errors.Join(err, file.Chmod(mode), file.Close(), os.Chtimes(to, cas.ArchiveTime, cas.ArchiveTime))
}
