package imported

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

// The files of a model with the runtime foreign.Sklearn, which python/weir/fitted/scikit.py writes.
const (
	pipelineFile = "sklearn.json"
	// pickleFile is code. Only the runtime process reads it.
	pickleFile = "model.pkl"
	// pinsFile is the lock of the versions that the model was fitted with. A model.LockFile takes precedence.
	pinsFile = "fitted.lock"
	// fallbackFile is an optional conversion that could not be verified.
	fallbackFile = "unverified.onnx"
)

// inspectPipeline loads a pickled scikit-learn model in its environment. It sends no synthetic records, which encoders
// reject: the client has tested the model and declared its signature. If the model does not load, mayFallBack allows
// its unverified conversion instead.
func inspectPipeline(ctx context.Context, dir, lock string, mayFallBack bool) (*Found, error) {
	paths, err := listFiles(dir)
	if err != nil {
		return nil, err
	}
	found := &Found{Description: foreign.Description{Runtime: foreign.Sklearn}, Paths: make(map[string]string)}
	for _, name := range []string{pipelineFile, pickleFile, pinsFile} {
		found.Paths[name] = paths[name]
		if paths[name] == "" {
			return nil, fmt.Errorf("%s: %s is missing or not a regular file; pass the fitted model to weir.push again", dir, name)
		}
	}
	if lock != "" {
		found.Paths[model.LockFile] = lock
	}
	var manifest struct {
		Note, Doubt string // why the model is served in this way, and why its conversion is not trusted
		Coupled     bool
		Format      int // 0 if every release serves the model alike
	}
	content, err := os.ReadFile(paths[pipelineFile])
	if err == nil {
		err = json.Unmarshal(content, &manifest)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, pipelineFile), err)
	}
	p, cause := startWithFiles(ctx, found.Paths, foreign.Sklearn)
	if cause != nil && (!mayFallBack || paths[fallbackFile] == "" || ctx.Err() != nil) {
		return nil, fmt.Errorf("%s: scikit-learn cannot load the model: %w", dir, cause)
	}
	if cause != nil {
		if found, err = InspectLocked(ctx, paths[fallbackFile], "", lock); err != nil {
			return nil, fmt.Errorf("%s: scikit-learn cannot load the model: %w; the fallback to ONNX failed: %w", dir, cause, err)
		}
		found.Warnings = append(found.Warnings, fmt.Sprintf("predictions may be wrong: scikit-learn cannot load the model here (%.300v), "+
			"so it is served as ONNX, although %s", cause, manifest.Doubt))
		return found, nil
	}
	defer p.Close() // A close error does not affect the result.
	found.Description.Signature = squeezeColumns(p.signature)
	found.Warnings = []string{manifest.Note}
	if manifest.Format > 0 {
		found.Description.Settings = map[string]string{foreign.ManifestSetting: strconv.Itoa(manifest.Format)}
	}
	found.Coupled = manifest.Coupled
	if found.Coupled {
		found.Description.Records = 1
	}
	return found, nil
}
