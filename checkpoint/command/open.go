package command

import (
	"context"
	"fmt"
	"io"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// Open opens a checkpoint that is not shared. The content of a directory is a tar archive.
func Open(ctx context.Context, store blob.Store, c *weirv1.Checkpoint) (cas.File, *cas.Reader, error) {
	m, err := readManifest(ctx, store, c.GetManifest())
	if err != nil {
		return cas.File{}, nil, err
	}
	content, err := cas.New(blob.WithPrefix(store, strings.TrimSuffix(c.GetManifest(), manifestFile))).Open(ctx, m.Digest)
	return m.File, content, err
}

// Open opens a file of a step's shared checkpoint. The result downloads only the chunks that are read, and is not safe for
// concurrent use.
func (e Entry) Open(ctx context.Context, store blob.Store, step string) (io.ReaderAt, error) {
	objects := e.Upload.open(store, step)
	if !e.IsList {
		return objects.Open(ctx, e.Digest)
	}
	digests, err := objects.ChunksOfList(ctx, e.Digest)
	if err != nil {
		return nil, err
	}
	get := func(digest string) ([]byte, error) { return objects.Get(ctx, digest, cas.ChunkBytes) }
	return &listReader{digests: digests, get: get}, nil
}

// listReader reads the content of an entry with IsList.
type listReader struct {
	digests []string
	get     func(digest string) ([]byte, error)
	// chunk is the last one that was read, and digest is its name.
	chunk  []byte
	digest string
}

func (r *listReader) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) {
		index, within := offset/cas.ChunkBytes, offset%cas.ChunkBytes
		if index >= int64(len(r.digests)) {
			return n, io.EOF
		}
		if digest := r.digests[index]; digest != r.digest {
			chunk, err := r.get(digest)
			if err != nil {
				return n, fmt.Errorf("chunk %d: %w", index, err)
			}
			r.chunk, r.digest = chunk, digest
		}
		if within >= int64(len(r.chunk)) {
			return n, io.EOF
		}
		copied := copy(p[n:], r.chunk[within:])
		n += copied
		offset += int64(copied)
	}
	return n, nil
}
