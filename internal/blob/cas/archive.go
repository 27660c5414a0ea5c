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

// A directory is archived as a tar of its files, subdirectories and symbolic links, sorted by name. Permissions are the
// only metadata kept, so equal directories produce identical archives on every machine.

// ArchiveTime is the modification time of all fetched files. It is the earliest time that a zip file can represent.
var ArchiveTime = time.Date(1980, 1, 1, 0, 0, 0, 0, time.UTC)

// Archive writes a tar of the named entries of dir, such as "src/a.py", or of all entries if names is nil. Naming a
// subdirectory does not include its content. Sockets and devices are skipped.
func Archive(w io.Writer, dir string, names []string) error {
	return writeArchive(w, dir, names, nil, false)
}

// ArchiveTargets is like Archive for named files, but replaces symbolic links with their targets.
func ArchiveTargets(w io.Writer, dir string, names []string) error {
	return writeArchive(w, dir, names, names, false)
}

// ArchiveRemaining is like Archive for a directory that users are editing. It skips entries that have disappeared since
// they were listed, such as editors' temporary files. followed names the symbolic links to archive as their targets;
// see Follow.
func ArchiveRemaining(w io.Writer, dir string, names []string, followed ...string) error {
	return writeArchive(w, dir, names, followed, true)
}

// maxFollowedEntries bounds the files and directories behind one symbolic link in an output.
const maxFollowedEntries = 1_000_000

// archiveFollowing archives a whole directory, replacing the symbolic links that escape it with their targets.
func archiveFollowing(w io.Writer, dir string) error {
	names, err := ListTree(dir)
	if err != nil {
		return err
	}
	var linked, followed []string
	for _, name := range names {
		if !IsExternalLink(dir, name) {
			continue
		}
		target, err := Follow(dir, name, Limits{Entries: maxFollowedEntries, Bytes: math.MaxInt64})
		if err != nil {
			return err
		}
		linked = append(linked, target.Names...)
		followed = append(followed, target.Links...)
	}
	return writeArchive(w, dir, append(names, linked...), followed, false)
}

func writeArchive(w io.Writer, dir string, names, followed []string, mayVanish bool) error {
	if names == nil {
		var err error
		if names, err = ListTree(dir); err != nil {
			return err
		}
	}
	names = slices.Clone(names)
	slices.Sort(names)
	followed = slices.Sorted(slices.Values(followed))
	archive := tar.NewWriter(w)
	for _, name := range slices.Compact(names) {
		_, follow := slices.BinarySearch(followed, name)
		if err := addEntry(archive, dir, name, follow); err != nil && (!mayVanish || !errors.Is(err, fs.ErrNotExist)) {
			return fmt.Errorf("pack %s: %w", filepath.Join(dir, name), err)
		}
	}
	return archive.Close()
}

// ListTree returns the slash-separated relative paths of all entries below dir.
func ListTree(dir string) ([]string, error) {
	names := []string{}
	dir = filepath.Clean(dir) + string(filepath.Separator) // WalkDir would not enter a directory that is itself a link.
	err := filepath.WalkDir(dir, func(found string, _ fs.DirEntry, err error) error {
		if err != nil || found == dir {
			return err
		}
		name, err := filepath.Rel(dir, found)
		names = append(names, filepath.ToSlash(name))
		return err
	})
	return names, err
}

// addEntry adds one entry to an archive. It writes nothing if the file does not exist.
func addEntry(archive *tar.Writer, dir, name string, follow bool) error {
	file := filepath.Join(dir, filepath.FromSlash(name))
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
	defer content.Close() // read-only
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	_, err = io.Copy(archive, content)
	if errors.Is(err, tar.ErrWriteTooLong) {
		err = errors.New("the file grew while it was being read")
	}
	return err
}

// Unpack extracts an archive into an existing directory. It never writes outside that directory, even for a malicious
// archive.
func Unpack(r io.Reader, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close() // nothing to flush
	type permission struct {
		name string
		mode fs.FileMode
	}
	var dirs []permission // Directory modes are applied last, because they may forbid writing.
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
			dirs = append(dirs, permission{name, mode})
		case tar.TypeSymlink:
			err = root.Symlink(header.Linkname, name)
		default:
			err = fmt.Errorf("unpack %s: not a regular file or directory", name)
		}
		if err != nil {
			return err
		}
	}
	for _, f := range slices.Backward(dirs) {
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
