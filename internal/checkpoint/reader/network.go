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

// Network loads the ONNX graph of a program's model and opens it with the bundle's parameters. It reads from dir, the
// directory of an exported version, or from the content-addressed store if dir is empty. If the model has no graph,
// Network loads the program's code into the bundle instead. It does nothing for built-in models.
func Network(ctx context.Context, store blob.Store, dir string, b *model.Bundle, m *model.Model) (err error) {
	p := b.Spec.Program
	switch {
	case p == nil:
		return nil
	case p.Layout.Network == "" && p.Code == "": // the program is installed on the node
		return nil
	case p.Layout.Network == "":
		b.Code, err = readFile(ctx, store, dir, model.CodeFile, p.Code, model.MaxCodeBytes)
		return err
	}
	if b.Graph, err = readFile(ctx, store, dir, model.NetworkFile, p.Layout.Network, model.MaxNetworkBytes); err == nil {
		b.Network, err = onnx.OpenNetwork(b.Graph, m, b.Parameters)
	}
	return err
}

// readFile reads and verifies a file of an exported version or, if dir is empty, the object with that digest.
func readFile(ctx context.Context, store blob.Store, dir, file, digest string, limit int64) (content []byte, err error) {
	if dir == "" {
		content, err = cas.New(store).Get(ctx, digest, limit)
	} else {
		content, err = store.Get(ctx, path.Join(dir, file), limit)
	}
	if err != nil {
		return nil, fmt.Errorf("read the model's code: %w", err)
	}
	if cas.Digest(content) != digest {
		return nil, fmt.Errorf("the model's code does not match the digest in the model definition: %w", checkpoint.ErrDamaged)
	}
	return content, nil
}
