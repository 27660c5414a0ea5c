package reader

import (
	"context"
	"fmt"
	"path"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
)

// Network reads what computes the model of a program, and opens it with the parameters of the bundle. The folder is that of an exported version;
// without one, it is an object. If only the program itself can compute the model, the bundle gets its code and no network. Models with layers of
// ours need neither.
func Network(ctx context.Context, store blob.Store, folder string, b *model.Bundle, m *model.Model) (err error) {
	p := b.Spec.Program
	switch {
	case p == nil:
		return nil
	case p.Layout.Network == "" && p.Code == "": // a program that the node has
		return nil
	case p.Layout.Network == "":
		b.Code, err = part(ctx, store, folder, model.CodeFile, p.Code, model.MaxCodeBytes)
		return err
	}
	if b.Graph, err = part(ctx, store, folder, model.NetworkFile, p.Layout.Network, model.MaxNetworkBytes); err == nil {
		b.Network, err = onnx.OpenNetwork(b.Graph, m, b.Parameters)
	}
	return err
}

// part reads a file of an exported version, or the object with the same content.
func part(ctx context.Context, store blob.Store, folder, file, digest string, limit int64) (content []byte, err error) {
	if folder == "" {
		content, err = cas.In(store).Get(ctx, digest, limit)
	} else {
		content, err = store.Get(ctx, path.Join(folder, file), limit)
	}
	if err != nil {
		return nil, fmt.Errorf("read the model's code: %w", err)
	}
	if cas.Digest(content) != digest {
		return nil, fmt.Errorf("the model's code does not match the digest in the model definition: %w", checkpoint.ErrDamaged)
	}
	return content, nil
}
