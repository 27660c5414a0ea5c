package imported

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

// classAdvice completes an error about a file that may hold a state dict.
const classAdvice = "specify the module's class with --class, or with 'class' in an export step"

// maxCodeFiles bounds the search for the code of a class.
const maxCodeFiles = 20_000

// Saved locates a model among the files that a script has saved.
type Saved struct {
	// Path is the model's file or directory.
	Path string
	// Runtime and Lock are as for InspectLocked.
	Runtime, Lock string
	// Class, if not empty, is the PyTorch module of which Path has the state dict, such as net:Net. It is imported from the
	// directory Code, and built with the JSON object Arguments.
	Class, Code string
	Arguments   json.RawMessage
	// IsClassifier turns the logits of that module into probabilities.
	IsClassifier bool
}

// Within returns the path of a name in the downloaded output at root. The output's symbolic links must not lead out of it.
func Within(root, name string) (string, error) {
	if name == "" {
		return root, nil
	}
	dir, err := os.OpenRoot(root)
	if err != nil {
		return "", fmt.Errorf("path %s: the output is not a directory; omit the path", name)
	}
	defer dir.Close() // read-only
	if _, err := dir.Stat(filepath.Clean(name)); err != nil {
		return "", fmt.Errorf("path %s: %w; 'weir run fetch' returns the output's files", name, errors.Unwrap(err))
	}
	return filepath.EvalSymlinks(filepath.Join(root, name))
}

// WeightBytes returns the size of a state dict or of a model from save_pretrained, and 0 for any other model.
func (s Saved) WeightBytes() (total int64) {
	paths, _, _ := pretrainedFiles(s.Path) // Inspect reports the error.
	if s.Class != "" {
		paths = map[string]string{"": s.Path}
	}
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			total += info.Size()
		}
	}
	return total
}

// Inspect is InspectLocked for any saved model. It may write to the directory scratch, which must exist for as long as the
// result is used.
func (s Saved) Inspect(ctx context.Context, scratch string) (*Found, error) {
	switch {
	case s.Class != "" && cmp.Or(s.Runtime, foreign.Torch) != foreign.Torch:
		return nil, fmt.Errorf("runtime %s cannot serve a state dict; omit the runtime", s.Runtime)
	case s.Class != "":
		return s.inspectStateDict(ctx, scratch)
	case len(s.Arguments) > 0:
		return nil, errors.New("arguments apply only to a state dict; " + classAdvice)
	}
	return s.inspectPath(ctx)
}

func (s Saved) inspectStateDict(ctx context.Context, scratch string) (*Found, error) {
	if info, err := os.Stat(s.Path); err != nil || info.IsDir() {
		return nil, cmp.Or(err, fmt.Errorf("%s is a directory; specify the path of the file with the state dict", s.Path))
	}
	weights := "state-dict.pt"
	if filepath.Ext(s.Path) == ".safetensors" {
		weights = "state-dict.safetensors"
	}
	manifest, err := s.manifest(weights)
	if err != nil {
		return nil, err
	}
	paths, err := pythonFiles(s.Code)
	if err != nil {
		return nil, err
	}
	paths[weights] = s.Path
	paths[TorchFile] = filepath.Join(scratch, "weir-"+TorchFile)
	if s.Lock != "" {
		paths[model.LockFile] = s.Lock
	}
	if err := os.WriteFile(paths[TorchFile], manifest, 0o644); err != nil {
		return nil, err
	}
	found, err := probeTorch(ctx, s.Path, paths)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(found.Paths, func(name, _ string) bool {
		module, _, _ := strings.Cut(name, "/")
		return strings.HasSuffix(name, ".py") && !slices.Contains(found.modules, module)
	})
	return found, nil
}

// manifest returns the TorchFile of a state dict. It has no inputs, which the runtime infers.
func (s Saved) manifest(weights string) ([]byte, error) {
	if module, name, _ := strings.Cut(s.Class, ":"); module == "" || name == "" {
		return nil, fmt.Errorf("class %q: expected a module and a class, such as net:Net for the class Net of net.py", s.Class)
	}
	arguments := make(map[string]json.RawMessage)
	if len(s.Arguments) > 0 && (json.Unmarshal(s.Arguments, &arguments) != nil || arguments == nil) {
		return nil, fmt.Errorf(`arguments: expected a JSON object such as {"hidden": 64}, got %.100s`, s.Arguments)
	}
	return json.MarshalIndent(map[string]any{"class": s.Class, "arguments": arguments, "weights": weights, "classifier": s.IsClassifier}, "", "  ")
}

// pythonFiles is listFiles for the Python code that can be imported from root.
func pythonFiles(root string) (map[string]string, error) {
	paths := make(map[string]string)
	if info, err := os.Stat(root); err != nil || !info.IsDir() {
		return paths, err // The class is installed.
	}
	return paths, fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil, name != "." && entry.IsDir() && strings.ContainsAny(entry.Name(), ".- "): // This also skips site-packages.
			return fs.SkipDir
		case len(paths) > maxCodeFiles:
			return fmt.Errorf("%s has more than %d Python files; use a directory with only the model's code", root, maxCodeFiles)
		case entry.Type().IsRegular() && strings.HasSuffix(name, ".py"):
			paths[name] = filepath.Join(root, name)
		}
		return nil
	})
}
