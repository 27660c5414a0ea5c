package operator

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/private"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
	"github.com/weir-ml/weir/workflow"
)

// dirDigits is the length of the digest prefix that names an exported model's directory.
const dirDigits = 16

// Export implements the "export" operator, which writes a trained model as a bundle to "models/<name>/<digest>/" in the
// blob store. The coordinator registers the model version when the step succeeds.
var Export = define("export", withWorkers(runExport))

// runExport decodes the settings itself, because their type depends on the kind of model.
func runExport(ctx context.Context, step Step, _ json.RawMessage) (map[string]any, error) {
	if !step.workers.isFirst() {
		return nil, writeShareOfTables(ctx, step)
	}
	settings, err := decodeSettings[importSettings](step)
	if err = cmp.Or(err, checkModelName(settings.Name)); err != nil {
		return nil, err
	}
	if file, ok := fileSetting(step.Spec.GetConfig(), "model"); ok {
		return exportFile(ctx, step, file, settings)
	}
	config, err := decodeSettings[workflow.ExportConfig](step)
	if err != nil {
		return nil, err
	}
	trained := config.Model
	if file, ok := source.StoredFile(trained.File); ok { // A step has added a decision threshold to the file.
		settings.decision = trained.Decision
		return exportFile(ctx, step, file, settings)
	}
	if !settings.IsZero() || settings.Reference != "" {
		return nil, Permanent(errors.New(
			"'columns', 'label', 'classes' and 'reference' apply only to a model file, but this model is trained or registered; remove them"))
	}
	if settings.Path != "" || settings.Class != "" || settings.Arguments != nil {
		return nil, Permanent(errors.New("'path', 'class' and 'arguments' apply only to a file output, but this model is trained or registered; remove them"))
	}
	if version, ok := workflow.AliasedVersion(step.Spec.GetConfig()); ok && version.Runtime != "" {
		// An imported model has nothing to write, and the coordinator moves the alias. Reading the description proves
		// that the files exist and that the run's team may use them.
		if _, err := step.Store.Get(ctx, path.Join(version.Prefix, model.DescriptionFile), model.MaxDescriptionBytes); err != nil {
			return nil, CheckpointError(err)
		}
		return map[string]any{"model": version}, nil
	}
	if trained.IsImported() {
		return exportCopy(ctx, step, trained, config.Name)
	}
	return exportTrained(ctx, step, trained, config.Name)
}

// exportTrained exports a model that Weir has trained.
func exportTrained(ctx context.Context, step Step, trained model.Trained, name string) (map[string]any, error) {
	if err := checkRefit(ctx, step, trained); err != nil {
		return nil, err
	}
	b, m, err := readTrained(ctx, step, trained)
	if err != nil {
		return nil, err
	}
	if err := requireSortMemory(step, trained, b, m); err != nil {
		return nil, err
	}
	records, err := verifyExport(ctx, step, trained, *b, m)
	if err != nil {
		return nil, err
	}
	if b.Frozen != nil { // The version refers to the stored base, which its team must own even if another team shared it.
		if _, err := cas.New(step.Store).Put(ctx, b.Frozen); err != nil {
			return nil, fmt.Errorf("store the model's frozen weights: %w", err)
		}
	}
	dir := modelDir(name, trained)
	if b.RowReader != nil {
		dir += "-rows" // The store may have the same model as one file.
	}
	// The sample decodes any file whose blocks have expired, so it precedes the fingerprints, which would do the same.
	scoreBaseline := prepareBaseline(ctx, step, trained, b, m)
	ctx, cancel := context.WithCancel(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()
	fingerprints := sync.OnceValues(func() (map[string][]byte, error) { return encodeTrainingRecords(ctx, step, trained) })
	if b.RowReader != nil && rowdisk.Threads() > 1 { // The step has the memory to do both at once.
		background.Go(func() { _, _ = fingerprints() }) // The call below returns the result.
	}
	rowFiles, err := writeTables(ctx, step, dir, trained, b, m)
	if err != nil {
		return nil, err
	}
	baseline := scoreBaseline()
	if err := ctx.Err(); err != nil { // The next attempt records the baseline.
		return nil, err
	}
	exported := model.Bundle{
		Name: name, Digest: trained.Digest, Decision: trained.Decision, Checkpoint: trained.Checkpoint, TrainingVersion: trained.Version,
		Spec: trained.Spec, Schema: trained.Schema, Parallel: trained.Parallel, History: trained.History, Parameters: b.Parameters,
		Catalog: b.Catalog, Network: b.Network, Graph: b.Graph, Code: b.Code, Lock: b.Lock,
		OutputBaseline: baseline, Refit: trained.Refit, Evict: b.Evict,
	}
	exported.SetRows(b.AllRows())
	exported.SetRowFiles(rowFiles)
	prefix, err := writeBundle(ctx, step.Store, dir, exported)
	if err != nil {
		return nil, err
	}
	if records != nil {
		if err := step.Store.Put(ctx, prefix+private.Verification, records); err != nil {
			return nil, fmt.Errorf("store the model's verification records: %w", err)
		}
	}
	if trained.Prefix != prefix {
		objects, err := fingerprints()
		if err != nil {
			return nil, err
		}
		for suffix, content := range objects {
			if err := step.Store.Put(ctx, prefix+suffix, content); err != nil {
				return nil, err
			}
		}
	}
	step.Logger.Info("model exported", "model", name, "digest", trained.Digest)
	outputs := map[string]any{"model": model.Exported{
		Name: name, Prefix: prefix, Digest: trained.Digest, Source: trained.Checkpoint, Parent: exportedBase(trained),
	}}
	if trained.Refit != nil {
		outputs["refit_of"] = trained.Refit.Of
	}
	return outputs, nil
}

// modelDir derives the directory of an exported model from its content, which makes exporting idempotent.
func modelDir(name string, t model.Trained) string {
	dir := path.Join("models", name, t.Digest[:dirDigits])
	if p := t.Spec.Program; p != nil {
		if digest := cmp.Or(p.Layout.Network, p.Code); digest != "" {
			dir += "-" + digest[:dirDigits]
		}
		if p.Layout.ItemNetwork != "" {
			dir += "-" + p.Layout.ItemNetwork[:dirDigits]
		}
		if len(p.Lock) >= dirDigits {
			dir += "-" + p.Lock[:dirDigits]
		}
	}
	return dir
}

func checkModelName(name string) error {
	if strings.Contains(name, "/") || blob.CheckKey(name) != nil {
		return Permanent(fmt.Errorf("%q is not a valid model name; use letters, digits, '-', '_' and '.'", name))
	}
	return nil
}

// writeBundle writes a bundle to dir and returns its location. If dir holds another model with the same parameters but
// different column or class names, it uses a sibling directory. The description is written last, so its presence marks
// a complete bundle. Existing files are replaced only if damaged, because a registered version may be served from them.
func writeBundle(ctx context.Context, store blob.Store, dir string, b model.Bundle) (string, error) {
	description, weights, err := marshal(&b)
	if err != nil {
		return "", err
	}
	files, err := catalogFiles(&b)
	if err != nil {
		return "", err
	}
	files[model.NetworkFile], files[model.CodeFile], files[model.LockFile] = b.Graph, b.Code, b.Lock
	for {
		if err := writeWeights(ctx, store, path.Join(dir, model.WeightsFile), description, weights); err != nil {
			return "", err
		}
		for name, content := range files {
			if content == nil {
				continue
			}
			if err := store.Put(ctx, path.Join(dir, name), content); err != nil {
				return "", err
			}
		}
		created, err := store.Create(ctx, path.Join(dir, model.DescriptionFile), description)
		if err != nil || created {
			return dir, err
		}
		// An earlier attempt or another run has exported to this directory.
		if _, err := store.Touch(ctx, path.Join(dir, model.DescriptionFile)); err != nil {
			return "", err
		}
		same, err := matchesDescription(ctx, store, path.Join(dir, model.DescriptionFile), b, description)
		if err != nil || same {
			return dir, err
		}
		sum := sha256.Sum256(append([]byte(dir), description...))
		sibling := dir + "-" + hex.EncodeToString(sum[:4])
		if err := copyRowFiles(ctx, store, dir, sibling, &b); err != nil {
			return "", err
		}
		dir = sibling
	}
}

// marshal is Bundle.Marshal. If the parameters are mapped from a file, so are the weights.
func marshal(b *model.Bundle) (description, weights []byte, err error) {
	if b.Evict == nil {
		return b.Marshal()
	}
	if weights, _, err = reader.Spool(func(file *os.File) error { return b.WriteMapped(file) }); err != nil {
		return nil, nil, err
	}
	description, err = b.Describe()
	return description, weights, err
}

// isStored reports whether an object has exactly this content. It does not load the whole object into memory.
func isStored(ctx context.Context, store blob.Store, key string, content []byte) bool {
	stored, size, err := blob.Stream(ctx, store, key, int64(len(content)))
	if err != nil {
		return false
	}
	defer func() { _ = stored.Close() }() // It was only read.
	const chunkBytes = 1 << 20
	buffer := make([]byte, chunkBytes)
	for chunk := range slices.Chunk(content, chunkBytes) {
		if _, err := io.ReadFull(stored, buffer[:len(chunk)]); err != nil || !bytes.Equal(buffer[:len(chunk)], chunk) {
			return false
		}
	}
	return size == int64(len(content))
}

// writeWeights writes a model's parameters unless they already exist. It replaces a damaged file, which is safe because
// the directory is named after the digest of the original content.
func writeWeights(ctx context.Context, store blob.Store, key string, description, weights []byte) error {
	created, err := store.Create(ctx, key, weights)
	if err != nil || created {
		return err
	}
	if isStored(ctx, store, key, weights) {
		_, err = store.Touch(ctx, key)
		return err
	}
	existing, err := store.Get(ctx, key, model.MaxWeightsBytes)
	if err != nil && !blob.IsLost(err) && !errors.Is(err, blob.ErrTooLarge) {
		return err
	}
	if _, _, err := model.UnmarshalBundle(description, existing); err == nil {
		_, err = store.Touch(ctx, key) // An older release wrote the same parameters in another encoding.
		return err
	}
	return store.Put(ctx, key, weights)
}

// matchesDescription reports whether the file at key describes bundle b, ignoring the provenance of the parameters. It
// repairs a damaged copy of description. If b has whole row files, they replace a difference, whose base may be lost. The
// sharding must be equal, because it determines how a warm start reads the checkpoint that the registry names.
func matchesDescription(ctx context.Context, store blob.Store, key string, b model.Bundle, description []byte) (bool, error) {
	content, err := store.Get(ctx, key, model.MaxDescriptionBytes)
	switch {
	case blob.IsOriginal(err, description):
		return true, store.Put(ctx, key, description)
	case errors.Is(err, blob.ErrDamaged):
		return false, nil // It may have described other columns or classes.
	case err != nil:
		return false, err
	}
	var existing model.Bundle
	if err := json.Unmarshal(content, &existing); err != nil {
		return false, nil // The file is damaged, so its original content is unknown.
	}
	if _, err := model.New(existing.Spec, existing.Schema); err != nil || slices.Contains(existing.FurtherRowFiles, nil) {
		return false, nil // The file is from a later edition, or is not a model description.
	}
	existing.Parameters, existing.Rows, existing.Network = b.Parameters, b.Rows, b.Network
	same := existing
	same.Checkpoint, same.TrainingVersion = b.Checkpoint, b.TrainingVersion
	encoded, isStoredAlike, err := describeAsStored(same, &b)
	if err != nil || !bytes.Equal(encoded, description) {
		return false, err
	}
	if isStoredAlike {
		return true, nil
	}
	if encoded, _, err = describeAsStored(existing, &b); err != nil {
		return false, err
	}
	return true, store.Put(ctx, key, encoded)
}
