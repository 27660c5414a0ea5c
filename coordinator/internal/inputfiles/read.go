package inputfiles

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/blob/digestcache"
)

// concurrentFiles is the number of files that are read at a time. It hides some latency, and leaves the leader its CPUs.
const concurrentFiles = 4

// readAll sets the digests of files, and stores those that are marked as stored.
func (r Recorder) readAll(ctx context.Context, files []*weirv1.InputFile) error {
	reading, ctx := errgroup.WithContext(ctx)
	reading.SetLimit(concurrentFiles)
	for _, file := range files {
		reading.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return r.read(ctx, file)
		})
	}
	return reading.Wait()
}

func (r Recorder) read(ctx context.Context, file *weirv1.InputFile) error {
	content, err := r.Access.Open(ctx, file.Path)
	if err != nil {
		return err
	}
	defer content.Close()           // read-only
	if !isAsListed(content, file) { // The nodes have confirmed another file.
		return fmt.Errorf("%s %w", file.Path, errChanged)
	}
	file.Bytes = uint64(content.Size())
	cached := digestcache.Find(ctx, r.Digests, file.Path, content)
	if cached.Digest != "" && !file.Stored {
		file.Sha256 = cached.Digest
		return nil
	}
	hash := sha256.New()
	var chunks []string
	buffer := make([]byte, min(content.Size(), cas.ChunkBytes))
	for left := content.Size(); left > 0 || (file.Stored && len(chunks) == 0); { // An empty file is stored as one empty chunk.
		chunk := buffer[:min(left, cas.ChunkBytes)]
		if _, err := io.ReadFull(content, chunk); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return fmt.Errorf("%s %w", file.Path, errChanged)
		} else if err = errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("read %s: %w", file.Path, err)
		}
		hash.Write(chunk)
		left -= int64(len(chunk))
		if file.Stored {
			chunks = append(chunks, cas.Digest(chunk))
			if err := r.Store(ctx, &weirv1.StoreObjectsRequest{Contents: [][]byte{chunk}}); err != nil {
				return err
			}
		}
	}
	if !isAsListed(content, file) {
		return fmt.Errorf("%s %w", file.Path, errChanged)
	}
	file.Sha256 = hex.EncodeToString(hash.Sum(nil))
	if cached.Digest != file.Sha256 {
		cached.Save(ctx, file.Sha256)
	}
	if len(chunks) <= 1 {
		return nil
	}
	joined := &weirv1.JoinedObject{Content: &weirv1.Content{Digest: file.Sha256, Bytes: file.Bytes}, Chunks: chunks}
	return r.Store(ctx, &weirv1.StoreObjectsRequest{Joined: []*weirv1.JoinedObject{joined}})
}

// isAsListed reports whether an open file has the size and the modification time of its listing. An object's listing has neither.
func isAsListed(content dataloader.Input, file *weirv1.InputFile) bool {
	local, hasTime := content.(interface{ ModTime() time.Time })
	return bucket.IsURL(file.Path) || (hasTime && local.ModTime().UnixNano() == file.Modified && uint64(content.Size()) == file.Bytes)
}
