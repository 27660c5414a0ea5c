package cas

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
)

// Entry is a file, a subdirectory or a symbolic link of a stored directory. Unlike a Member it holds no reader, so the
// entries of thousands of directories can be combined.
type Entry struct {
	header  *tar.Header
	archive string // digest
	offset  int64  // of the content
}

// EntryOf returns the entry that places a stored file in a directory.
func EntryOf(file File) Entry {
	header := &tar.Header{Typeflag: tar.TypeReg, Size: file.Bytes, Mode: 0o644}
	if file.Executable {
		header.Mode = 0o755
	}
	return Entry{header: header, archive: file.Digest}
}

// IsDir reports whether the entry is a subdirectory.
func (e Entry) IsDir() bool { return e.header.Typeflag == tar.TypeDir }

// Entries lists a stored directory by slash-separated path.
func Entries(ctx context.Context, s Store, dir File) (map[string]Entry, error) {
	r, err := s.Open(ctx, dir.Digest)
	if err != nil {
		return nil, err
	}
	entries := make(map[string]Entry)
	for archive := tar.NewReader(r); ; {
		header, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF):
			return entries, nil
		case errors.Is(err, tar.ErrHeader):
			return nil, fmt.Errorf("%s: %w: %w", dir.Name, ErrDamaged, err)
		case err != nil:
			return nil, err
		}
		entries[path.Clean(header.Name)] = Entry{header: header, archive: dir.Digest, offset: r.offset}
	}
}

// PutEntries stores a directory with entries of other directories, as Archive would write it.
func PutEntries(ctx context.Context, s Store, name string, entries map[string]Entry) (_ File, err error) {
	w := s.Writer(ctx)
	archive := tar.NewWriter(w)
	var source *Reader // Consecutive entries of one directory share its cached chunks.
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		entry := entries[name]
		if entry.IsDir() {
			name += "/"
		}
		from := entry.header
		header := &tar.Header{
			Typeflag: from.Typeflag, Name: name, Linkname: from.Linkname, Size: from.Size, Mode: from.Mode, ModTime: ArchiveTime, Format: tar.FormatPAX,
		}
		if err := archive.WriteHeader(header); err != nil {
			return File{}, err
		}
		if source == nil || source.Digest() != entry.archive {
			if source, err = s.Open(ctx, entry.archive); err != nil {
				return File{}, err
			}
		}
		if _, err := io.Copy(archive, io.NewSectionReader(source, entry.offset, from.Size)); err != nil {
			return File{}, err
		}
	}
	if err := archive.Close(); err != nil {
		return File{}, err
	}
	ref, err := w.Close()
	return File{Name: name, Folder: true, Digest: ref.Digest, Bytes: ref.Bytes}, err
}

// PutSelection is like Store.PutFile for a directory, but stores only the named files.
func PutSelection(ctx context.Context, s Store, dir string, names []string) (File, error) {
	return s.putLocal(ctx, dir, names)
}
