package operator

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/model/foreign"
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

// exportImported registers a model file that a command produced, after checking it with synthetic records.
func exportImported(ctx context.Context, step Step, file cas.File) (map[string]any, error) {
	config, err := decodeSettings[struct{ Name string }](step)
	if err != nil {
		return nil, err
	}
	name := config.Name
	if err := checkModelName(name); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "weir-export-*")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }() // A leftover directory is harmless.
	path := filepath.Join(dir, file.Name)
	objects := cas.New(step.Store)
	if err := objects.Fetch(ctx, file, path); err != nil {
		return nil, err
	}
	found, err := runtime.Inspect(ctx, path, "")
	if err != nil {
		return nil, Permanent(err)
	}
	if found.Coupled {
		step.Logger.Warn(runtime.CoupledNote, "model", name)
	}
	found.Description.Files = make(map[string]cas.File)
	for name, path := range found.Paths {
		if found.Description.Files[name], err = objects.PutFile(ctx, path); err != nil {
			return nil, err
		}
	}
	exported, err := foreign.Register(ctx, step.Store, name, &found.Description)
	if err != nil {
		return nil, err
	}
	step.Logger.Info("model exported", "model", name, "prefix", exported.Prefix, "digest", exported.Digest, "runtime", exported.Runtime)
	return map[string]any{"model": exported}, nil
}
