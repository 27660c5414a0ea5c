package reader

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
)

// The parameters of a pipeline may not fit in memory, so steps keep them in a temporary file (G12).

// Spool calls write to fill a temporary file, and maps the file into memory until the process exits. evict drops the
// mapped pages from the process's memory.
func Spool(write func(*os.File) error) (content []byte, evict func(), err error) {
	file, err := rowdisk.Scratch("")
	if err == nil {
		defer func() { _ = file.Close() }() // The mapping keeps its content.
		if err = write(file); err == nil {
			content, err = rowdisk.Map(file)
		}
	}
	if err != nil {
		return nil, nil, fmt.Errorf("copy the model's parameters to %s: %w", os.TempDir(), err)
	}
	return content, func() { _ = unix.Madvise(content, unix.MADV_DONTNEED) }, nil // After a failure, the kernel can still reclaim the pages.
}

// ReadMapped is Read for a pipeline. It maps the parameters, and sets b.Evict.
func ReadMapped(ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, b *model.Bundle, m *model.Model) error {
	if err := checkSize(manifest, m); err != nil {
		return err
	}
	content, evict, err := Spool(func(file *os.File) error { return manifest.CopyValues(ctx, store, file) })
	if err != nil {
		return err
	}
	b.Parameters, b.Evict = raw.Floats(content), evict
	return checkDigest(manifest, b, m)
}

// MapWeights maps the model.WeightsFile of an exported pipeline, and sets b.Evict.
func MapWeights(ctx context.Context, store blob.Store, dir string, b *model.Bundle) (weights []byte, err error) {
	content, _, err := blob.Stream(ctx, store, path.Join(dir, model.WeightsFile), model.MaxWeightsBytes)
	if err != nil {
		return nil, err
	}
	defer func() { _ = content.Close() }() // It was only read.
	weights, b.Evict, err = Spool(func(file *os.File) error {
		_, err := io.Copy(file, content)
		return err
	})
	return weights, err
}

// readBase sets b.Frozen. If the bundle's parameters are mapped, so is the base, and b.Evict covers both.
func readBase(ctx context.Context, store blob.Store, base model.Base, b *model.Bundle) (err error) {
	if b.Evict == nil {
		b.Frozen, err = cas.New(store).Get(ctx, base.Digest, model.MaxBaseBytes)
		return err
	}
	content, err := cas.New(store).Open(ctx, base.Digest)
	if err != nil {
		return err
	}
	h := sha256.New()
	frozen, evictBase, err := Spool(func(file *os.File) error {
		_, err := io.Copy(io.MultiWriter(file, h), content)
		return err
	})
	if err != nil {
		return err
	}
	if hex.EncodeToString(h.Sum(nil)) != base.Digest || int64(len(frozen)) != base.Bytes {
		return fmt.Errorf("object %s: digest or size mismatch: %w", base.Digest, checkpoint.ErrDamaged)
	}
	evictParameters := b.Evict
	b.Frozen = frozen
	b.Evict = func() {
		evictParameters()
		evictBase()
	}
	return nil
}
