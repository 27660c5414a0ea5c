package serve

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/checkpoint/reader"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/serve/protocol"
)

const (
	// volumeBytes is what a version takes beside its files, and describedBytes what each byte of its description takes.
	volumeBytes    = 8 << 10
	describedBytes = 4
)

// read returns a version and the memory that it takes. It asks for room before it reads what is large.
func (s *shelf) read(ctx context.Context, version *weirv1.ServedVersion, makeRoom func(need int64) error) (*loaded, int64, error) {
	if version.GetPoint() != "" {
		return s.readCheckpoint(ctx, version, makeRoom)
	}
	description, err := s.store.Get(ctx, path.Join(version.GetPrefix(), model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return nil, 0, err
	}
	bundle, m, err := model.UnmarshalDescription(description)
	if err != nil {
		if d, wrong := foreign.Parse(description); wrong == nil {
			return s.readForeign(ctx, version, d, makeRoom)
		}
		return nil, 0, err
	}
	if digest := version.GetDigest(); digest != "" && digest != bundle.Digest {
		return nil, 0, fmt.Errorf("%s: model digest mismatch: got %s, expected %s", version.GetPrefix(), bundle.Digest, digest)
	}
	file := path.Join(version.GetPrefix(), model.WeightsFile)
	size, err := s.sizeOf(ctx, file)
	if err != nil {
		return nil, 0, err
	}
	need := volumeBytes + describedBytes*int64(len(description)) + m.MemoryBytes(size) + programBytes(bundle)
	if err := makeRoom(need); err != nil {
		return nil, 0, err
	}
	weights, err := s.store.Get(ctx, file, size)
	if err != nil {
		return nil, 0, err
	}
	if err := bundle.TakeWeights(m, weights); err != nil {
		return nil, 0, err
	}
	l, err := s.newOwn(ctx, version.GetPrefix(), bundle, m)
	return l, need, err
}

// readCheckpoint returns a version of a training.
func (s *shelf) readCheckpoint(ctx context.Context, version *weirv1.ServedVersion, makeRoom func(need int64) error) (*loaded, int64, error) {
	point, ok := model.ParsePoint(version.GetPoint())
	if !ok {
		return nil, 0, fmt.Errorf("invalid checkpoint name %q", version.GetPoint())
	}
	folder := version.GetPrefix()
	if folder == "" {
		var err error
		if folder, err = reader.Find(ctx, s.store, point); err != nil {
			return nil, 0, absence(err)
		}
	}
	manifest, bundle, m, err := reader.Open(ctx, s.store, folder, point)
	if err != nil {
		return nil, 0, absence(err)
	}
	if digest := version.GetDigest(); digest != "" && digest != bundle.Digest {
		return nil, 0, fmt.Errorf("checkpoint %s: model digest mismatch: got %s, expected %s", point, bundle.Digest, digest)
	}
	need := volumeBytes + reader.MemoryBytes(manifest, m) + programBytes(bundle)
	if err := makeRoom(need); err != nil {
		return nil, 0, err
	}
	table, err := reader.ReadAfter(ctx, s.store, manifest, bundle, m, s.tableOf(bundle.Training))
	if err != nil {
		return nil, 0, err
	}
	l, err := s.newOwn(ctx, "", bundle, m)
	if err == nil {
		l.workflow, l.training, l.table = bundle.Name, bundle.Training, table
	}
	return l, need, err
}

// tableOf returns the table of the checkpoint of a training that was loaded last; nil if it has none, or is not in memory any more.
func (s *shelf) tableOf(training string) *reader.Table {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tables[training]
}

// absence tells a caller that there is no such checkpoint.
func absence(err error) error {
	var absent *reader.Absent
	if errors.As(err, &absent) {
		return protocol.Refuse(http.StatusNotFound, "%s", absent.Message)
	}
	return err
}

func (s *shelf) readForeign(
	ctx context.Context, version *weirv1.ServedVersion, d *foreign.Description, makeRoom func(need int64) error,
) (*loaded, int64, error) {
	need := volumeBytes + 2*d.Bytes() // Weights are put into the form that products want while the files are still there.
	if err := makeRoom(need); err != nil {
		return nil, 0, err
	}
	m, err := runtime.Load(ctx, s.runtimes, version)
	if err != nil {
		return nil, 0, err
	}
	return newForeign(m, version.GetDigest()), max(need, volumeBytes+m.Bytes()), nil
}

func (s *shelf) sizeOf(ctx context.Context, key string) (int64, error) {
	objects, err := s.store.List(ctx, key)
	for _, object := range objects {
		if object.Key == key {
			return object.Bytes, nil
		}
	}
	if err == nil {
		err = fmt.Errorf("%s: %w", key, blob.ErrNotFound)
	}
	return 0, err
}
