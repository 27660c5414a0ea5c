package cas

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"
)

// The archive of a folder is a tar with its files, folders and symbolic links by name, and of each the permissions and nothing else that
// differs between machines: equal folders have equal archives.

// ArchiveTime is that of all files that are fetched: the first one that a zip can hold.
var ArchiveTime = time.Date(1980, 1, 1, 0, 0, 0, 0, time.UTC)

// Archive writes what lies in a folder under some names, such as "src/a.py", or everything if names is nil. A name of a folder stands for
// that alone. Sockets and devices are left out.
func Archive(w io.Writer, folder string, names []string) error {
	return writeArchive(w, folder, names, nil, false)
}

// ArchiveRemaining does the same for a folder in which people work. It leaves out what has gone since it was named, as the temporary files
// of editors do. followed are the names of symbolic links that are archived as their targets, see Follow.
func ArchiveRemaining(w io.Writer, folder string, names []string, followed ...string) error {
	return writeArchive(w, folder, names, followed, true)
}

// maxFollowedEntries bounds the files and directories behind one symbolic link in an output.
const maxFollowedEntries = 1_000_000

// archiveFollowing archives a whole directory, with the content behind the symbolic links that leave it.
func archiveFollowing(w io.Writer, folder string) error {
	names, err := Below(folder)
	if err != nil {
		return err
	}
	var linked, followed []string
	for _, name := range names {
		if !Leaves(folder, name) {
			continue
		}
		target, err := Follow(folder, name, Limits{Entries: maxFollowedEntries, Bytes: math.MaxInt64})
		if err != nil {
			return err
		}
		linked, followed = append(linked, target.Names...), append(followed, target.Links...)
	}
	return writeArchive(w, folder, append(names, linked...), followed, false)
}

func writeArchive(w io.Writer, folder string, names, followed []string, mayVanish bool) error {
	if names == nil {
		var err error
		if names, err = Below(folder); err != nil {
			return err
		}
	}
	names = slices.Clone(names)
	slices.Sort(names)
	followed = slices.Sorted(slices.Values(followed))
	archive := tar.NewWriter(w)
	for _, name := range slices.Compact(names) {
		_, follow := slices.BinarySearch(followed, name)
		if err := addTo(archive, folder, name, follow); err != nil && (!mayVanish || !errors.Is(err, fs.ErrNotExist)) {
			return fmt.Errorf("pack %s: %w", filepath.Join(folder, name), err)
		}
	}
	return archive.Close()
}

// Below returns the names of everything in a folder.
func Below(folder string) ([]string, error) {
	names := []string{}
	folder = filepath.Clean(folder) + string(filepath.Separator) // WalkDir would not enter a directory that is itself a link.
	err := filepath.WalkDir(folder, func(found string, _ fs.DirEntry, err error) error {
		if err != nil || found == folder {
			return err
		}
		name, err := filepath.Rel(folder, found)
		names = append(names, filepath.ToSlash(name))
		return err
	})
	return names, err
}

// addTo writes nothing if the file does not exist.
func addTo(archive *tar.Writer, folder, name string, follow bool) error {
	file := filepath.Join(folder, filepath.FromSlash(name))
	info, err := os.Lstat(file)
	if follow {
		info, err = os.Stat(file)
	}
	if err != nil {
		return err
	}
	header := &tar.Header{Name: name, Mode: int64(info.Mode().Perm()), ModTime: ArchiveTime, Format: tar.FormatPAX}
	switch info.Mode().Type() {
	case 0:
		header.Typeflag, header.Size = tar.TypeReg, info.Size()
	case fs.ModeDir:
		header.Typeflag, header.Name = tar.TypeDir, name+"/"
	case fs.ModeSymlink:
		header.Typeflag = tar.TypeSymlink
		if header.Linkname, err = os.Readlink(file); err != nil {
			return err
		}
	default:
		return nil
	}
	if header.Typeflag != tar.TypeReg {
		return archive.WriteHeader(header)
	}
	content, err := os.Open(file)
	if err != nil {
		return err
	}
	defer content.Close() // was only read
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	_, err = io.Copy(archive, content)
	if errors.Is(err, tar.ErrWriteTooLong) {
		err = errors.New("the file grew while it was being read")
	}
	return err
}

// Unpack lays an archive into a folder that exists. Nothing is written outside of it, whatever the archive says.
func Unpack(r io.Reader, folder string) error {
	root, err := os.OpenRoot(folder)
	if err != nil {
		return err
	}
	defer root.Close() // holds nothing that could be lost
	type permission struct {
		name string
		mode fs.FileMode
	}
	var folders []permission // get theirs last: it may forbid to write into them
	for archive := tar.NewReader(r); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("unpack a directory: %w", err)
		}
		name, mode := path.Clean(header.Name), fs.FileMode(header.Mode).Perm()
		if name == "." {
			continue
		}
		if err := root.MkdirAll(path.Dir(name), 0o755); err != nil {
			return err
		}
		switch header.Typeflag {
		case tar.TypeReg:
			err = unpackFile(root, name, mode, archive)
		case tar.TypeDir:
			err = root.MkdirAll(name, 0o755)
			folders = append(folders, permission{name, mode})
		case tar.TypeSymlink:
			err = root.Symlink(header.Linkname, name)
		default:
			err = fmt.Errorf("unpack %s: not a regular file or directory", name)
		}
		if err != nil {
			return err
		}
	}
	for _, f := range slices.Backward(folders) {
		if err := root.Chmod(f.name, f.mode); err != nil {
			return err
		}
	}
	return nil
}

func unpackFile(root *os.Root, name string, mode fs.FileMode, content io.Reader) error {
	file, err := root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Chmod(mode), file.Close(), root.Chtimes(name, ArchiveTime, ArchiveTime))
}
