package client

import (
	"context"
	"io"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// Ref identifies stored content by its SHA-256 digest and size.
type Ref = cas.Ref

// File describes a stored file, or a directory that is stored as an archive.
type File = cas.File

// StoreContent uploads a stream of any length to the blob store and returns its reference.
func StoreContent(ctx context.Context, control weirv1.ControlClient, content io.Reader) (Ref, error) {
	return (&upload{control: control}).storeStream(ctx, content, "")
}
