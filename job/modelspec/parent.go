package modelspec

import (
	"context"
	"errors"
	"fmt"
	"path"
	"reflect"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
)

// Parent is the description of the job that a fork repeats. A program may draw different initial values each time that it
// starts, so a fork stores its parent's initial values as its own. A nil Parent has no initial values.
type Parent struct {
	Description
	// Key is the blob key of the description.
	Key   string
	store blob.Store
}

// ReadParent returns the parent of the job whose description has the given key. It returns nil if the job is not a fork,
// or if its parent has expired, belongs to another team, or used different data.
func ReadParent(ctx context.Context, store blob.Store, spec *weirv1.TaskSpec, key string) (*Parent, error) {
	training := spec.GetReplay().GetParent().GetTraining()
	if training == "" {
		return nil, nil
	}
	return ReadAsParent(ctx, store, Prefix(training)+path.Base(key))
}

// ReadAsParent returns the description with the given key, or nil if there is none.
func ReadAsParent(ctx context.Context, store blob.Store, key string) (*Parent, error) {
	d, err := Read(ctx, store, key)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the model definition of the fork's parent: %w", err)
	}
	return &Parent{Description: d, Key: key, store: store}, nil
}

// CopyStart overwrites values, which begin at offset first of the flat vector of a layout, with the parent's initial
// parameters. It does nothing if the parent has another layout or no longer has them; the replay then shows any difference.
func (p *Parent) CopyStart(ctx context.Context, l *model.Layout, values []float32, first int) error {
	if p == nil || !reflect.DeepEqual(p.Layout.Tensors, l.Tensors) || !slices.Equal(p.Layout.Stages, l.Stages) {
		return nil
	}
	start, err := OpenStart(ctx, p.store, &p.Layout)
	if errors.Is(err, blob.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	defer start.Close()
	return start.Read(values, first)
}
