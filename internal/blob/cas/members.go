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
	"strings"
)

// Member is a regular file of a stored directory, or a stored file itself.
type Member struct {
	// Name is the slash-separated path within the directory.
	Name    string
	Content *io.SectionReader
	mode    int64
	// archive is the directory that has the file at position in its index, or nil.
	archive  *indexedArchive
	position int
}

// ErrNotPlain is returned for a directory that is not an archive of regular files.
var ErrNotPlain = errors.New("the directory is not an archive of regular files")

// Members lists the files of f. ctx applies to the reads of their content.
func (s Store) Members(ctx context.Context, f File) ([]Member, error) {
	r, err := s.Open(ctx, f.Digest)
	if err != nil {
		return nil, err
	}
	if !f.Folder {
		return []Member{{Name: f.Name, Content: io.NewSectionReader(r, 0, r.Size()), mode: 0o644}}, nil
	}
	members := s.indexedMembers(ctx, r)
	if members != nil {
		return members, nil
	}
	for archive := tar.NewReader(r); ; {
		header, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF):
			return members, nil
		case errors.Is(err, tar.ErrHeader), errors.Is(err, io.ErrUnexpectedEOF):
			return nil, fmt.Errorf("%s: %w", f.Name, ErrNotPlain)
		case err != nil:
			return nil, err
		case header.Typeflag == tar.TypeReg: // The reader is now at the start of the content.
			members = append(members, Member{Name: path.Clean(header.Name), Content: io.NewSectionReader(r, r.offset, header.Size), mode: header.Mode})
		case header.Typeflag != tar.TypeDir:
			return nil, fmt.Errorf("%s: %w", header.Name, ErrNotPlain)
		}
	}
}

// PutMembers stores a directory with the given files, as Archive would write it. Of several files with one name, it
// takes the last. If the first files by name are also the first of a directory that PutMembers has stored, it does not read
// them.
func (s Store) PutMembers(ctx context.Context, name string, members []Member) (File, error) {
	byName := make(map[string]Member, len(members))
	for _, member := range members {
		byName[member.Name] = member
	}
	members = slices.SortedFunc(maps.Values(byName), func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	w, index, err := s.resumeArchive(ctx, members)
	if err != nil {
		return File{}, err
	}
	archive := tar.NewWriter(w)
	for _, member := range members[len(index):] {
		size := member.Content.Size()
		header := &tar.Header{Typeflag: tar.TypeReg, Name: member.Name, Size: size, Mode: member.mode, ModTime: ArchiveTime, Format: tar.FormatPAX}
		if err := archive.WriteHeader(header); err != nil {
			return File{}, err
		}
		entry := indexEntry{Name: []byte(member.Name), Offset: w.bytes, Bytes: size, Mode: member.mode}
		if _, err := io.Copy(archive, io.NewSectionReader(member.Content, 0, size)); err != nil {
			return File{}, err
		}
		if err := archive.Flush(); err != nil {
			return File{}, err
		}
		entry.End = w.bytes
		if entry.Hash, err = w.hashState(); err != nil {
			return File{}, err
		}
		index = append(index, entry)
	}
	if err := archive.Close(); err != nil {
		return File{}, err
	}
	ref, err := w.Close()
	if err == nil && ref.Bytes > ChunkBytes {
		s.putIndex(ctx, ref.Digest, index)
	}
	return File{Name: name, Folder: true, Digest: ref.Digest, Bytes: ref.Bytes}, err
}
