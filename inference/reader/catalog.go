package reader

import (
	"context"
	"fmt"
	"path"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/inference/retrieval"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
)

// Catalog reads a catalog without its vectors from dir, the directory of an exported version, or from the
// content-addressed store if dir is empty.
func Catalog(ctx context.Context, store blob.Store, dir string, spec *model.CatalogSpec) (c *model.Catalog, err error) {
	var content []byte
	if dir == "" {
		content, err = cas.New(store).Get(ctx, spec.Digest, retrieval.MaxFileBytes)
	} else {
		content, err = store.Get(ctx, path.Join(dir, model.CatalogFile), retrieval.MaxFileBytes)
	}
	if err != nil {
		return nil, fmt.Errorf("read the model's catalog: %w", err)
	}
	if c, err = retrieval.Unmarshal(content, spec); err != nil {
		return nil, fmt.Errorf("%w: %w", err, checkpoint.ErrDamaged)
	}
	return c, nil
}

// readTowers is Network for a model with a catalog. An exported version has the item vectors; for a checkpoint they are
// computed.
func readTowers(ctx context.Context, store blob.Store, dir string, b *model.Bundle, m *model.Model) (err error) {
	if b.Catalog, err = Catalog(ctx, store, dir, b.Spec.Catalog); err != nil {
		return err
	}
	p, towers := b.Spec.Program, m.Towers()
	if p != nil {
		if b.Graph, b.Network, err = OpenGraph(ctx, store, dir, p.Layout.Network, b, towers.Query.Model); err != nil {
			return err
		}
	}
	if dir != "" {
		content, err := store.Get(ctx, path.Join(dir, model.VectorsFile), retrieval.MaxFileBytes)
		if err != nil {
			return fmt.Errorf("read the model's item vectors: %w", err)
		}
		if err := retrieval.TakeVectors(b, m, content); err != nil {
			return fmt.Errorf("%w: %w", err, checkpoint.ErrDamaged)
		}
		return nil
	}
	items, err := retrieval.Encode(b.Catalog, m)
	if err != nil {
		return err
	}
	w, err := items.Weights(b.Parameters, b.ReadTables(ctx))
	if err != nil {
		return err
	}
	if p != nil {
		if _, w.Network, err = OpenGraph(ctx, store, "", p.Layout.ItemNetwork, b, towers.Item.Model); err != nil {
			return err
		}
	}
	b.Catalog.Dimension = towers.Item.NumOutputs()
	b.Catalog.Vectors, err = items.Vectors(ctx, w)
	return err
}

// OpenGraph reads the ONNX graph of a tower from dir, as Network does, and opens it with the bundle's parameters.
func OpenGraph(ctx context.Context, store blob.Store, dir, digest string, b *model.Bundle, tower *model.Model) ([]byte, model.Network, error) {
	graph, err := readFile(ctx, store, dir, model.NetworkFile, digest, model.MaxNetworkBytes)
	if err != nil {
		return nil, nil, err
	}
	network, err := onnx.OpenNetworkWithBase(graph, tower, b.Parameters, b.Frozen)
	return graph, network, err
}
