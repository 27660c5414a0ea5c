package checkpoint

import (
	"context"
	"slices"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
)

// Equal reports whether two reports of a partition list chunks with identical content. Compressed sizes are ignored.
func (p Part) Equal(q Part) bool { return p.hasShapeOf(q) && p.digest() == q.digest() }

func (p Part) hasShapeOf(q Part) bool {
	return p.Lineage == q.Lineage && p.Version == q.Version && p.Partition == q.Partition &&
		p.First == q.First && p.Values == q.Values && p.Chain == q.Chain && len(p.Slots) == len(q.Slots) &&
		slices.EqualFunc(p.Tables, q.Tables, func(a, b TablePart) bool { return a.Rows == b.Rows && a.Width == b.Width })
}

// Same reports whether two reports of a partition hold the same state. This is weaker than Equal: with row expiry, a
// copy that joined later stores its rows at different positions and therefore in different chunks. In that case Same
// reads and compares the tables.
func Same(ctx context.Context, store blob.Store, training string, p, q Part) (bool, error) {
	if p.Equal(q) || !p.hasShapeOf(q) {
		return p.Equal(q), nil
	}
	combined := &Manifest{Training: training, Lineage: p.Lineage, Version: p.Version, Parts: []Part{p, q}}
	for i := range combined.Parts {
		var err error
		if combined.Parts[i], err = combined.loadPart(ctx, store, i); err != nil {
			return false, err
		}
	}
	p, q = combined.Parts[0], combined.Parts[1]
	if (Part{Slots: p.Slots}).digest() != (Part{Slots: q.Slots}).digest() {
		return false, nil
	}
	for i := range p.Tables {
		a, err := digestRows(combined.Source(ctx, store, p.Tables[i]))
		if err != nil {
			return false, err
		}
		if b, err := digestRows(combined.Source(ctx, store, q.Tables[i])); err != nil || a != b {
			return false, err
		}
	}
	return true, nil
}

// digestRows returns an order-independent digest of the rows, including their usage counters.
func digestRows(source Source) (digest sparse.Digest, err error) {
	var hasher sparse.Hasher
	var row []float32
	for rows, err := range source {
		if err != nil {
			return digest, err
		}
		for i, key := range rows.Keys {
			use := wire.Floats(wire.Bytes([]uint64{rows.Counts[i], rows.Used[i]}))
			row = append(append(row[:0], use...), rows.Row(i)...)
			hasher.Add(&digest, key, row)
		}
	}
	return digest, nil
}

// sameState reports whether two manifests hold the same state.
func (m *Manifest) sameState(ctx context.Context, store blob.Store, o *Manifest) (bool, error) {
	if m.Key() != o.Key() || m.ModelDigest != o.ModelDigest || m.Numerics != o.Numerics || len(m.Parts) != len(o.Parts) {
		return false, nil
	}
	for i := range m.Parts {
		if same, err := Same(ctx, store, m.Training, m.Parts[i], o.Parts[i]); !same {
			return false, err
		}
	}
	return true, nil
}
