package client

import (
	"context"
	"io"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// StoreContent stores content that no file has, of any length.
func StoreContent(ctx context.Context, control weirv1.ControlClient, content io.Reader) (cas.Ref, error) {
	return (&upload{control: control}).chunks(ctx, content, "")
}
