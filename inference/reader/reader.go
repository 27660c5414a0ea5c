// Package reader loads models from training checkpoints, for downstream steps and for serving a job that is still
// running. A checkpoint holds only parameter values, so the job stores the model definition separately with Describe.
// Find, Open and Read then need only a checkpoint name and the blob store.
package reader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/model/rowfile"
)

// Describe stores the model definition for the checkpoints of a lineage, unless it already exists.
func Describe(ctx context.Context, store blob.Store, run uint64, lineage uint32, b model.Bundle) error {
	description, err := b.Describe()
	if err != nil {
		return err
	}
	_, step, _ := strings.Cut(b.Training, "/")
	_, err = store.Create(ctx, path.Join(model.TrainingFolder(run, step, lineage), model.DescriptionFile), description)
	return err
}

// NotFoundError explains why a checkpoint name does not resolve to a checkpoint.
type NotFoundError struct{ Message string }

func (e *NotFoundError) Error() string { return e.Message }

// NoCheckpoint returns the *NotFoundError for a run that has no such training job.
func NoCheckpoint(p model.Point) error {
	return &NotFoundError{fmt.Sprintf("checkpoint %s not found; list the run's checkpoints with 'weir checkpoint ls %d'", p, p.Run) + ifListed}
}

// ifListed is the remedy for a checkpoint that the store has lost. Serving processes cannot tell it from one that never existed.
const ifListed = "; if it is listed, restore it from a copy of the store"

// Find returns the directory that holds the model definition of a checkpoint. The error may be a *NotFoundError.
func Find(ctx context.Context, store blob.Store, p model.Point) (dir string, err error) {
	root := model.TrainingsOf(p.Run) + "/"
	objects, err := store.List(ctx, root)
	if err != nil {
		return "", err
	}
	var steps []string
	for _, object := range objects {
		step, _, _ := strings.Cut(strings.TrimPrefix(object.Key, root), "/")
		wantKey := path.Join(model.TrainingFolder(p.Run, step, p.Lineage), model.DescriptionFile)
		if object.Key == wantKey && (p.Step == "" || p.Step == step) {
			steps = append(steps, step)
		}
	}
	switch {
	case len(steps) == 0:
		return "", NoCheckpoint(p)
	case len(steps) > 1:
		slices.Sort(steps)
		p.Step = steps[0]
		return "", &NotFoundError{fmt.Sprintf("run %d has several training jobs; specify one of %s, as in %s", p.Run, strings.Join(steps, ", "), p)}
	}
	return model.TrainingFolder(p.Run, steps[0], p.Lineage), nil
}

// Open returns a checkpoint's manifest and its model without parameters. dir is the result of Find.
func Open(ctx context.Context, store blob.Store, dir string, p model.Point) (*checkpoint.Manifest, *model.Bundle, *model.Model, error) {
	description, err := store.Get(ctx, path.Join(dir, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return nil, nil, nil, err
	}
	bundle, m, err := model.UnmarshalDescription(description)
	if err != nil {
		return nil, nil, nil, err
	}
	manifest, err := checkpoint.Read(ctx, store, checkpoint.Key(bundle.Training, p.Version, p.Lineage))
	if errors.Is(err, blob.ErrNotFound) {
		return nil, nil, nil, &NotFoundError{
			fmt.Sprintf("checkpoint %s is not stored; list the stored checkpoints with 'weir checkpoint ls %d'", p, p.Run) + ifListed,
		}
	} else if err != nil {
		return nil, nil, nil, err
	}
	bundle.Digest, bundle.Checkpoint, bundle.TrainingVersion = manifest.ModelDigest, manifest.Key(), manifest.Version
	return manifest, bundle, m, nil
}

// Read loads a checkpoint's parameters into b and verifies them against b.Digest.
func Read(ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, b *model.Bundle, m *model.Model) error {
	_, err := ReadAfter(ctx, store, manifest, b, m, nil)
	return err
}

// ReadAfter is like Read, but reuses unchanged rows from earlier, the tables of another checkpoint of the same job,
// which may be nil. It returns the new tables.
func ReadAfter(
	ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, b *model.Bundle, m *model.Model, earlier Tables,
) (tables Tables, err error) {
	if b.Spec.Trees != nil {
		return nil, readTrees(ctx, store, manifest, b, m)
	}
	if err := checkSize(manifest, m); err != nil {
		return nil, err
	}
	values, err := manifest.ReadValues(ctx, store)
	if err != nil {
		return nil, err
	}
	division, err := OrderOf(manifest, m, b.Spec, b.Parallel)
	if err != nil {
		return nil, err
	}
	b.Parameters = division.Join(values)
	if tables, err = readTables(ctx, store, manifest, m, earlier); err != nil {
		return nil, err
	}
	b.SetRows(tables.rows())
	if err := checkDigest(manifest, b, m); err != nil {
		return nil, err
	}
	return tables, nil
}

// OrderOf returns a division of m whose sharded vector has the order of a checkpoint. The job's own setting counts only
// if the checkpoint does not record its order, because a fork or a retry may keep a checkpoint from other shards.
func OrderOf(manifest *checkpoint.Manifest, m *model.Model, spec model.Spec, own model.Parallel) (*model.Division, error) {
	shards := cmp.Or(manifest.Parts[0].ColumnShards, own.ColumnShards())
	return m.Divide(model.Parallel{Shards: shards, Split: model.SplitLayers}, spec)
}

func checkSize(manifest *checkpoint.Manifest, m *model.Model) error {
	if n := manifest.NumParameters(); n != m.NumParameters() {
		return fmt.Errorf("checkpoint %s has %d parameters, but the model has %d: %w", manifest.Key(), n, m.NumParameters(), checkpoint.ErrDamaged)
	}
	return nil
}

func checkDigest(manifest *checkpoint.Manifest, b *model.Bundle, m *model.Model) error {
	tables, err := b.TableDigests(m)
	if err != nil {
		return err
	}
	if digest := b.ComputeDigest(m, tables...); digest != b.ParametersDigest() {
		return fmt.Errorf("checkpoint %s: model digest mismatch: training ended with %.12s…, but the checkpoint contains %.12s…: %w",
			manifest.Key(), b.ParametersDigest(), digest, checkpoint.ErrDamaged)
	}
	return nil
}

// MemoryBytes returns the memory needed by a checkpoint's model, including its Tables.
func MemoryBytes(manifest *checkpoint.Manifest, m *model.Model) int64 {
	file, keys := 4*int64(manifest.NumParameters()), int64(0)
	for i, table := range m.Tables() {
		rows := NumRows(manifest, i)
		file += rowfile.TableBytes(rows, table.Dimension)
		keys += rows
	}
	return m.MemoryBytes(file) + 8*keys
}

// Network loads the ONNX graph of a program's model and opens it with the bundle's parameters. It reads from dir, the
// directory of an exported version, or from the content-addressed store if dir is empty. If the model has no graph,
// Network loads the program's code and lock into the bundle instead. It also loads the model's base. If the model has a
// catalog, Network loads the catalog and its item vectors. It does nothing for other built-in models.
func Network(ctx context.Context, store blob.Store, dir string, b *model.Bundle, m *model.Model) (err error) {
	if b.Spec.Catalog != nil {
		return readTowers(ctx, store, dir, b, m)
	}
	p := b.Spec.Program
	if base := p.Base(); base.Digest != "" {
		if err := readBase(ctx, store, base, b); err != nil {
			return fmt.Errorf("read the model's frozen weights: %w", err)
		}
	}
	if p != nil && p.Layout.Network == "" && p.Lock != "" {
		if b.Lock, err = readFile(ctx, store, dir, model.LockFile, p.Lock, pyenv.MaxLockBytes); err != nil {
			return err
		}
	}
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
		b.Network, err = onnx.OpenNetworkWithBase(b.Graph, m, b.Parameters, b.Frozen)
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

// Serving processes decide who may use a checkpoint without asking the coordinators, so the team of a run is stored next
// to the descriptions of its training jobs, and is deleted with them.

const (
	ownerFile     = "team"
	maxOwnerBytes = 1 << 10
)

func ownerKey(run uint64) string { return path.Join(model.TrainingsOf(run), ownerFile) }

// SetOwner records the team of a run, unless one is recorded.
func SetOwner(ctx context.Context, store blob.Store, run uint64, team string) error {
	_, err := store.Create(ctx, ownerKey(run), []byte(team))
	return err
}

// Owner returns the team of a run, or "" if none is recorded.
func Owner(ctx context.Context, store blob.Store, run uint64) (string, error) {
	team, err := store.Get(ctx, ownerKey(run), maxOwnerBytes)
	if errors.Is(err, blob.ErrNotFound) {
		return "", nil
	}
	return string(team), err
}

// WithoutOwner returns the runs that have a described training job and no recorded team.
func WithoutOwner(ctx context.Context, store blob.Store) (runs []uint64, err error) {
	root := path.Dir(model.TrainingsOf(0)) + "/"
	objects, err := store.List(ctx, root)
	owned := make(map[uint64]bool)
	for _, object := range objects {
		number, file, _ := strings.Cut(strings.TrimPrefix(object.Key, root), "/")
		if run, err := strconv.ParseUint(number, 10, 64); err == nil {
			owned[run] = owned[run] || file == ownerFile
		}
	}
	for run, isOwned := range owned {
		if !isOwned {
			runs = append(runs, run)
		}
	}
	return runs, err
}
