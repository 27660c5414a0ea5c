package cas

import (
	"context"
	"io"
	"strings"
	"sync"

	"github.com/weir-ml/weir/internal/wait/readahead"
)

// A list is an object whose lines are the digests of the chunks of some content. The content has no digest of its own, so
// each byte is hashed once, and the chunks are transferred in parallel. The collector does not follow lists, so they
// belong under a prefix that is deleted as a whole.

var chunkBuffers = sync.Pool{New: func() any { return new([leafHeaderBytes + ChunkBytes]byte) }}

// PutList stores content as a list, and returns the digest of the list. It expects the chunks to be new.
func (s Store) PutList(ctx context.Context, content io.ReaderAt, size int64) (string, error) {
	digests := make([]string, numChunks(size))
	err := eachChunk(ctx, size, func(ctx context.Context, offset, length int64) error {
		buffer := chunkBuffers.Get().(*[leafHeaderBytes + ChunkBytes]byte)
		defer chunkBuffers.Put(buffer)
		chunk := buffer[leafHeaderBytes:][:length]
		if n, err := content.ReadAt(chunk, offset); n < len(chunk) {
			return err
		}
		digest := Digest(chunk)
		digests[offset/ChunkBytes] = digest
		stored, err := encodeInPlace(buffer[:leafHeaderBytes+length])
		if err != nil {
			return err
		}
		return s.blobs.Put(ctx, Prefix+digest, stored)
	})
	if err != nil {
		return "", err
	}
	list, err := s.Put(ctx, []byte(strings.Join(digests, "\n")))
	return list.Digest, err
}

// ChunksOfList returns the digests in a list.
func (s Store) ChunksOfList(ctx context.Context, digest string) ([]string, error) {
	list, err := s.Get(ctx, digest, maxHeaderBytes)
	return strings.Fields(string(list)), err
}

// GetList writes the verified content of a list, which must have the given size.
func (s Store) GetList(ctx context.Context, digest string, size int64, target io.WriterAt) error {
	digests, err := s.ChunksOfList(ctx, digest)
	if err != nil {
		return err
	}
	if int64(len(digests)) != numChunks(size) {
		return damaged(digest, "content of %d bytes cannot have %d chunks", size, len(digests))
	}
	return eachChunk(ctx, size, func(ctx context.Context, offset, length int64) error {
		index := offset / ChunkBytes
		chunk, err := s.Get(ctx, digests[index], ChunkBytes)
		if err != nil {
			return err
		}
		if int64(len(chunk)) != length {
			return damaged(digest, "chunk %d has %d bytes, expected %d", index, len(chunk), length)
		}
		_, err = target.WriteAt(chunk, offset)
		return err
	})
}

// eachChunk calls transfer concurrently for the chunks of some content, until one call fails.
func eachChunk(ctx context.Context, size int64, transfer func(ctx context.Context, offset, length int64) error) error {
	const transferBytes = 2 * ChunkBytes // A chunk is in memory both raw and as stored.
	return readahead.Each(ctx, int(numChunks(size)), readahead.AtMost(transferBytes), func(ctx context.Context, i int) error {
		offset := int64(i) * ChunkBytes
		return transfer(ctx, offset, min(ChunkBytes, size-offset))
	})
}
