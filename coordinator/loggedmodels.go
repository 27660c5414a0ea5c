package coordinator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/mlflow"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Models that programs register become versions of the cluster's own. tracking implements mlflow.Registry with these.

// maxInspectedBytes bounds a model that the leader tries out before it is registered.
const maxInspectedBytes = 1 << 30

// Models returns the versions of a model, or of all.
func (k *tracking) Models(ctx context.Context, name string) (versions []*weirv1.ModelVersion, err error) {
	return versions, k.of(ctx).read(ctx, func(m *state.Machine) { versions = m.Models(name) })
}

// CheckName reports what is wrong with the name of a model.
func (k *tracking) CheckName(name string) error {
	if problem := workflow.CheckBase(name); problem != "" {
		return fmt.Errorf("%w: %q: %s", state.ErrInvalid, name, problem)
	}
	return nil
}

// SetAlias lets an alias name a version.
func (k *tracking) SetAlias(ctx context.Context, name, alias string, version uint64) error {
	request := &weirv1.SetAliasRequest{Kind: state.KindModel, Name: name, Alias: strings.ToLower(alias), Version: version}
	_, err := k.of(ctx).execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_SetAlias{SetAlias: request}})
	return err
}

// RemoveModels removes versions with their aliases, if nothing else needs them.
func (k *tracking) RemoveModels(ctx context.Context, versions []*weirv1.ModelVersion) error {
	needed := ""
	if err := k.of(ctx).read(ctx, func(m *state.Machine) {
		for _, v := range versions {
			needed = cmp.Or(needed, m.NeededBy(state.KindModel, v.Model, v.Version))
		}
	}); err != nil {
		return err
	}
	if needed != "" {
		return status.Error(codes.FailedPrecondition, needed)
	}
	for _, v := range versions {
		for _, alias := range v.Aliases {
			if err := k.SetAlias(ctx, v.Model, alias, 0); err != nil {
				return err
			}
		}
		request := &weirv1.RemoveVersionRequest{Kind: state.KindModel, Name: v.Model, Version: v.Version}
		if _, err := k.of(ctx).execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_RemoveVersion{RemoveVersion: request}}); err != nil {
			return err
		}
	}
	return nil
}

// AddModel makes a version of a model from logged files. One in ONNX that answers made-up records can be deployed; all others are kept for
// the programs that know them.
func (k *tracking) AddModel(ctx context.Context, name string, files []mlflow.File, source string) (uint64, error) {
	d, err := k.describeLogged(ctx, files)
	if err != nil {
		return 0, err
	}
	d.Source = source
	exported, err := foreign.Register(ctx, k.blobs, name, d)
	if err != nil {
		return 0, err
	}
	value, err := json.Marshal(exported)
	if err != nil {
		return 0, err
	}
	added := &weirv1.NamedVersion{Kind: state.KindModel, Name: name, Value: string(value), Digest: exported.Digest}
	if _, err := k.of(ctx).execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_AddVersion{AddVersion: added}}); err != nil {
		return 0, err
	}
	number := uint64(0)
	k.of(ctx).store.view(func(m *state.Machine) {
		for _, version := range m.Models(name) {
			if version.Digest == exported.Digest {
				number = version.Version
			}
		}
	})
	if number == 0 {
		err = fmt.Errorf("%w: the new version of model %s was removed immediately after it was registered", state.ErrNotFound, name)
	}
	return number, err
}

// describeLogged finds out what can run a model.
func (k *tracking) describeLogged(ctx context.Context, files []mlflow.File) (*foreign.Description, error) {
	kept := &foreign.Description{Runtime: foreign.Kept, Files: make(map[string]cas.File)}
	hasONNX, bytes := false, int64(0)
	for _, f := range files {
		kept.Files[f.Path] = cas.File{Name: path.Base(f.Path), Digest: f.Digest, Bytes: f.Bytes}
		hasONNX = hasONNX || strings.HasSuffix(f.Path, ".onnx") && !strings.Contains(f.Path, "/")
		bytes += f.Bytes
	}
	if !hasONNX || bytes > maxInspectedBytes {
		return kept, nil
	}
	folder, err := os.MkdirTemp("", "weir-logged-*")
	if err != nil {
		return nil, fmt.Errorf("inspect the model: %w", err)
	}
	defer func() { _ = os.RemoveAll(folder) }() // Nothing depends on it.
	if err := kept.Fetch(ctx, k.blobs, folder); err != nil {
		return nil, err
	}
	found, err := inspectLogged(ctx, folder)
	if err != nil {
		k.logger.Info("logged model stored, but it cannot be deployed", "reason", err)
		kept.Reason = strings.ReplaceAll(err.Error(), folder+string(filepath.Separator), "")
		return kept, nil
	}
	found.Description.Files = make(map[string]cas.File)
	for name, from := range found.Paths {
		relative, err := filepath.Rel(folder, from)
		if err != nil {
			return nil, err
		}
		found.Description.Files[name] = kept.Files[filepath.ToSlash(relative)]
	}
	return &found.Description, nil
}

// inspectLogged lets a model answer. A file that makes the library panic is none that could be served.
func inspectLogged(ctx context.Context, folder string) (found *runtime.Found, err error) {
	defer func() {
		if problem := recover(); problem != nil {
			err = fmt.Errorf("cannot read the model: %v", problem)
		}
	}()
	found, err = runtime.Inspect(ctx, folder, foreign.ONNX)
	if err == nil && ctx.Err() != nil {
		err = errors.Join(err, context.Cause(ctx))
	}
	return found, err
}
