package download

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

const (
	// maxOpenFiles bounds the memory of a download, because each open file caches a chunk.
	maxOpenFiles  = 32
	tarBlockBytes = 512
)

// source reads the files of a shared checkpoint.
type source struct {
	entries map[string]command.Entry
	open    func(command.Entry) (io.ReaderAt, error)
	opened  map[string]io.ReaderAt
}

func openSource(ctx context.Context, store blob.Store, c *weirv1.Checkpoint) (*source, error) {
	tree, err := command.ReadTree(ctx, store, c.GetManifest())
	open := func(e command.Entry) (io.ReaderAt, error) { return e.Open(ctx, store, c.GetTraining()) }
	return &source{entries: tree.Entries, open: open, opened: make(map[string]io.ReaderAt)}, err
}

// span is a range of a file of the checkpoint or, if file is empty, of data.
type span struct {
	file         string
	data         []byte
	offset, size int64
}

func spanOf(data []byte) span { return span{data: data, size: int64(len(data))} }

func sizeOf(spans []span) (size int64) {
	for _, s := range spans {
		size += s.size
	}
	return size
}

// check returns an error unless the checkpoint has a range of a file.
func (s *source) check(part span) error {
	entry, exists := s.entries[part.file]
	if !exists || part.offset < 0 || part.size < 0 || part.size > entry.Bytes-part.offset {
		return fmt.Errorf("%w: %s lacks %d bytes at offset %d", cas.ErrDamaged, part.file, part.size, part.offset)
	}
	return nil
}

// read fills p with the beginning of a span.
func (s *source) read(p []byte, from span) error {
	if from.file == "" {
		copy(p, from.data[from.offset:])
		return nil
	}
	if s.opened[from.file] == nil {
		file, err := s.open(s.entries[from.file])
		if err != nil {
			return fmt.Errorf("%s: %w", from.file, err)
		}
		if len(s.opened) == maxOpenFiles {
			clear(s.opened)
		}
		s.opened[from.file] = file
	}
	n, err := s.opened[from.file].ReadAt(p, from.offset)
	if n == len(p) {
		return nil
	}
	if errors.Is(err, io.EOF) { // It must not look like the end of the download.
		err = cas.ErrDamaged
	}
	return fmt.Errorf("%s: %w", from.file, err)
}

// spanReader reads the concatenation of spans, and consumes them.
type spanReader struct {
	source *source
	spans  []span
}

func (r *spanReader) Read(p []byte) (int, error) {
	for len(r.spans) > 0 && r.spans[0].size == 0 {
		r.spans = r.spans[1:]
	}
	if len(r.spans) == 0 {
		return 0, io.EOF
	}
	next := &r.spans[0]
	n := min(int64(len(p)), next.size)
	if err := r.source.read(p[:n], *next); err != nil {
		return 0, err
	}
	next.offset += n
	next.size -= n
	return int(n), nil
}

// directory lays out a tar archive, whose size is thus known before any content is read.
func (s *source) directory(name string, members map[string]member) (Download, error) {
	var spans []span
	zeros := make([]byte, 2*tarBlockBytes)
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if !fs.ValidPath(name) {
			return Download{}, fmt.Errorf("%w: invalid file name %q", cas.ErrDamaged, name)
		}
		m := members[name]
		header := &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: sizeOf(m.spans), Mode: int64(m.mode.Perm()), ModTime: cas.ArchiveTime}
		switch m.mode.Type() {
		case fs.ModeDir:
			header.Typeflag = tar.TypeDir
		case fs.ModeSymlink:
			header.Typeflag, header.Linkname = tar.TypeSymlink, m.link
		}
		var encoded bytes.Buffer
		if err := tar.NewWriter(&encoded).WriteHeader(header); err != nil {
			return Download{}, err
		}
		padding := (tarBlockBytes - header.Size%tarBlockBytes) % tarBlockBytes
		spans = append(spans, spanOf(encoded.Bytes()))
		spans = append(spans, m.spans...)
		spans = append(spans, spanOf(zeros[:padding]))
	}
	spans = append(spans, spanOf(zeros))
	return Download{File: cas.File{Name: name, Folder: true, Bytes: sizeOf(spans)}, Content: &spanReader{s, spans}}, nil
}
