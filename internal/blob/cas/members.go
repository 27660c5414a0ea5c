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

// Member is a regular file of a stored directory, or a stored file itself.
type Member struct {
	// Name is the slash-separated path within the directory.
	Name    string
	Content *io.SectionReader
	mode    int64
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
	var members []Member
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
// takes the last.
func (s Store) PutMembers(ctx context.Context, name string, members []Member) (File, error) {
	byName := make(map[string]Member, len(members))
	for _, member := range members {
		byName[member.Name] = member
	}
	w := s.Writer(ctx)
	archive := tar.NewWriter(w)
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		member := byName[name]
		size := member.Content.Size()
		header := &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: member.mode, ModTime: ArchiveTime, Format: tar.FormatPAX}
		if err := archive.WriteHeader(header); err != nil {
			return File{}, err
		}
		if _, err := io.Copy(archive, io.NewSectionReader(member.Content, 0, size)); err != nil {
			return File{}, err
		}
	}
	if err := archive.Close(); err != nil {
		return File{}, err
	}
	ref, err := w.Close()
	return File{Name: name, Folder: true, Digest: ref.Digest, Bytes: ref.Bytes}, err
}
