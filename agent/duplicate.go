package agent

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weir-ml/weir/internal/blob/cas"
)

// duplicate copies a file or folder from the store to a path where nothing is. Whoever writes into one of them changes nothing of the other.
// File systems that can do so, such as XFS and Btrfs, let both share their blocks: io.Copy asks for that.
func duplicate(from, to string) error {
	type permission struct {
		path string
		mode fs.FileMode
	}
	var folders []permission // get theirs last: it may forbid to write into them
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
		made := filepath.Join(to, name)
		switch info.Mode().Type() {
		case fs.ModeDir:
			folders = append(folders, permission{made, info.Mode().Perm()})
			return os.Mkdir(made, 0o700)
		case fs.ModeSymlink:
			target, err := os.Readlink(path)
			if err != nil {
				return err
			}
			return os.Symlink(target, made)
		default:
			return duplicateFile(path, made, info.Mode().Perm())
		}
	})
	for i := len(folders) - 1; i >= 0 && err == nil; i-- {
		err = os.Chmod(folders[i].path, folders[i].mode)
	}
	return err
}

func duplicateFile(from, to string, mode fs.FileMode) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close() // was only read
	file, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, source)
	return errors.Join(err, file.Chmod(mode), file.Close(), os.Chtimes(to, cas.ArchiveTime, cas.ArchiveTime))
}
