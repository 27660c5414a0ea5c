package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/private"
)

// fileSetting returns the value of a setting if it is a file or directory that a command step produced.
func fileSetting(config, setting string) (file cas.File, ok bool) {
	var settings map[string]json.RawMessage
	var path string
	if json.Unmarshal([]byte(config), &settings) != nil || json.Unmarshal(settings[setting], &path) != nil {
		return cas.File{}, false
	}
	return source.StoredFile(path)
}

// importSettings are the settings of export that apply to an imported model.
type importSettings struct {
	Name string
	imported.Names
	Reference     string
	Path, Class   string
	Arguments     json.RawMessage
	ZeroAsMissing *bool `json:"zero_as_missing"`
	decision      *model.Decision
	isExport      bool // The model becomes a version, instead of being loaded only by this step.
}

// exportFile registers a model file that a command produced.
func exportFile(ctx context.Context, step Step, file cas.File, config importSettings) (map[string]any, error) {
	config.isExport = true
	exported, err := importFile(ctx, step, file, config, step.Store)
	if err != nil {
		return nil, err
	}
	step.Logger.Info("model exported", "model", config.Name, "digest", exported.Digest, "runtime", exported.Runtime)
	return map[string]any{"model": exported}, nil
}

// exportCopy registers an imported model again, possibly under another name or with another decision threshold.
func exportCopy(ctx context.Context, step Step, t model.Trained, name string) (map[string]any, error) {
	d, err := foreign.Read(ctx, step.Store, t.Prefix)
	if err != nil {
		return nil, CheckpointError(err)
	}
	if err := setDecision(d, t.Decision); err != nil {
		return nil, err
	}
	if err := checkDefects(ctx, step, t.Prefix, d); err != nil {
		return nil, err
	}
	noteHiddenRecords(step, t.Prefix)
	if d.Verification, err = foreign.ReadVerification(ctx, step.Store, t.Prefix); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "weir-export-*")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }() // A leftover directory is harmless.
	// The version's team must own the files, even if another team shared them.
	if err := d.Fetch(ctx, step.Store, dir); err != nil {
		return nil, CheckpointError(err)
	}
	paths := make(map[string]string, len(d.Files))
	for file := range d.Files {
		paths[file] = filepath.Join(dir, filepath.FromSlash(file))
	}
	exported, err := storeImported(ctx, step.Store, name, d, paths)
	return map[string]any{"model": exported}, err
}

// checkDefects refuses a version that an earlier release has imported incorrectly. Only its runtime can tell. A copy does not
// need the runtime, so a node that cannot load the version leaves the check to its deployment.
func checkDefects(ctx context.Context, step Step, prefix string, d *foreign.Description) error {
	if !edition.Edition(step.Spec.GetEdition()).Has(edition.RefusedImports) || !imported.MayHaveDefects(d.Runtime) {
		return nil
	}
	if err := RequireMemory(step.Spec, importedBytes(d.Runtime, d.Bytes())); err != nil {
		return err
	}
	cfg := imported.Config{Store: step.Store, Logger: step.Logger, RefusesDefects: true}
	loaded, err := imported.Load(ctx, cfg, &weirv1.ServedVersion{Prefix: prefix})
	if defect, ok := errors.AsType[*imported.DefectError](err); ok {
		return Permanent(fmt.Errorf("model: it was imported incorrectly: %w", defect))
	}
	if err != nil {
		step.Logger.Warn("cannot check the model for defects", "error", err)
		return nil
	}
	_ = loaded.Close() // No prediction is pending.
	return nil
}

// importFile checks a model file with synthetic records, and writes it to a store.
func importFile(ctx context.Context, step Step, file cas.File, config importSettings, to blob.Store) (model.Exported, error) {
	dir, err := os.MkdirTemp("", "weir-export-*")
	if err != nil {
		return model.Exported{}, err
	}
	defer func() { _ = os.RemoveAll(dir) }() // A leftover directory is harmless.
	path := filepath.Join(dir, file.Name)
	if err := cas.New(step.Store).Fetch(ctx, file, path); err != nil {
		return model.Exported{}, err
	}
	saved := imported.Saved{Class: config.Class, Code: path, Arguments: config.Arguments, IsClassifier: len(config.Classes) > 0}
	if saved.Path, err = imported.Within(path, config.Path); err != nil {
		return model.Exported{}, Permanent(err)
	}
	if weights := saved.WeightBytes(); weights > 0 {
		if err := RequireMemory(step.Spec, importedBytes(foreign.Transformers, weights)); err != nil {
			return model.Exported{}, err
		}
	}
	found, err := saved.Inspect(ctx, dir)
	if err == nil {
		err = found.Name(saved.Path, config.Names)
	}
	if err == nil {
		err = setDecision(&found.Description, config.decision)
	}
	if err == nil {
		err = found.SetZeroAsMissing(config.ZeroAsMissing, "zero_as_missing")
	}
	if err != nil {
		return model.Exported{}, Permanent(err)
	}
	for _, note := range found.Notes {
		step.Logger.Warn(note, "model", config.Name)
	}
	for _, warning := range append(found.Warnings, found.WorkingCopyWarnings()...) {
		step.Notes.Notef("%s", warning)
	}
	if found.Coupled {
		step.Logger.Warn(imported.CoupledNote, "model", config.Name)
	}
	if config.Reference != "" {
		if err := useReference(ctx, step, found, config.Reference); err != nil {
			return model.Exported{}, loadError(fmt.Errorf("reference: %w", err))
		}
	}
	if config.isExport {
		if found.Description.Verification == nil {
			step.Notes.Notef("%s", imported.UnverifiedWarning)
		}
		if err := found.Verify(ctx); err != nil {
			return model.Exported{}, loadError(err)
		}
	}
	return storeImported(ctx, to, config.Name, &found.Description, found.Paths)
}

// noteHiddenRecords adds a note if the step may not read the verification records of a registered model. It cannot tell
// whether there are any.
func noteHiddenRecords(step Step, prefix string) {
	if s := step.Spec.GetScope(); s != nil && !scope.MayRead(s, prefix+private.Verification) {
		step.Notes.Notef("the model is not verified in this step, because it belongs to another team, whose verification records are not shared")
	}
}

// loadError makes an error permanent if a model failed its verification, or has a defect.
func loadError(err error) error {
	if failed, ok := errors.AsType[*imported.VerificationError](err); ok {
		return Permanent(failed)
	}
	if defect, ok := errors.AsType[*imported.DefectError](err); ok {
		return Permanent(defect)
	}
	return err
}

// useReference is scoring.UseReference for a table or a set of a split.
func useReference(ctx context.Context, step Step, found *imported.Found, table string) error {
	files, err := step.resolve(ctx, table, dataloader.Preparation{Verbatim: scoring.StringColumns(found.Description.Signature)})
	if err != nil {
		return err
	}
	records, err := step.newSource(files, nil, nil)
	if err != nil {
		return err
	}
	err = scoring.UseReference(ctx, found, records, step.files().Open)
	return DataError(err)
}

// storeImported writes a model's files, whose local paths are given by name, and its description.
func storeImported(ctx context.Context, store blob.Store, name string, d *foreign.Description, paths map[string]string) (_ model.Exported, err error) {
	d.Files = make(map[string]cas.File)
	for file, path := range paths {
		if d.Files[file], err = cas.New(store).PutFile(ctx, path); err != nil {
			return model.Exported{}, err
		}
	}
	return foreign.Register(ctx, store, name, d)
}
