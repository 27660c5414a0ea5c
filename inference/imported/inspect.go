package imported

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/onnx"
)

// Found describes a local model that passed a test on synthetic records and can be registered.
type Found struct {
	// Description is complete except for Files.
	Description foreign.Description
	// Paths maps file names within the model to local paths.
	Paths map[string]string
	// Fallback is the reason for choosing onnxruntime if the caller did not request it, and otherwise nil.
	Fallback error
	// Coupled is set if the output for one record depends on the other records of a request.
	Coupled bool
	// Notes describe behavior of the model that its owner may not expect.
	Notes []string
	// Warnings report that the model's predictions may be wrong, or that it is not served as its owner may expect.
	Warnings []string

	isVerified  bool              // see Verify
	mayBeSparse bool              // see forest.Imported
	examples    map[string][]byte // see probe
	modules     []string          // see response.Modules
	outputs     []protocol.Tensor // for synthetic records
}

// CoupledNote describes how a model with Found.Coupled is served.
const CoupledNote = "the model's outputs depend on other entries along the first axis, so each request runs as one batch " +
	"and is never split or merged with others; if that axis is meant to hold independent records, export the model batch-first"

// Inspect validates the model at path, a file or directory, and infers its signature. runtime is one of
// foreign.Runtimes, or empty to choose automatically. All errors are user errors.
func Inspect(ctx context.Context, path, runtime string) (*Found, error) {
	return InspectLocked(ctx, path, runtime, "")
}

// InspectLocked is like Inspect for a model that runs in the Python environment of the lock file at the path lock. By
// default, that is the model.LockFile in the model's directory, if there is one. The built-in runtime needs no lock file.
func InspectLocked(ctx context.Context, path, runtime, lock string) (*Found, error) {
	return Saved{Path: path, Runtime: runtime, Lock: lock}.inspectPath(ctx)
}

// inspectPath is Inspect for any model but a state dict.
func (s Saved) inspectPath(ctx context.Context) (*Found, error) {
	found, err := inspect(ctx, s.Path, s.Runtime, s.Lock)
	if err != nil {
		return nil, err
	}
	if err := found.readRecords(s.Path); err != nil {
		return nil, err
	}
	return found, nil
}

func inspect(ctx context.Context, path, runtime, lock string) (*Found, error) {
	if info, err := os.Lstat(filepath.Join(path, model.LockFile)); err == nil && info.Mode().IsRegular() && lock == "" {
		lock = filepath.Join(path, model.LockFile)
	}
	hasFile := func(name string) bool {
		info, err := os.Stat(filepath.Join(path, name))
		return err == nil && !info.IsDir()
	}
	if (runtime == "" || runtime == foreign.Torch) && hasFile(TorchFile) {
		return inspectTorch(ctx, path, lock)
	}
	if (runtime == "" || runtime == foreign.Sklearn) && hasFile(pipelineFile) {
		return inspectPipeline(ctx, path, lock, runtime == "")
	}
	if runtime == foreign.Transformers {
		return inspectPretrained(ctx, path, lock)
	}
	if runtime == foreign.Sklearn {
		return nil, fmt.Errorf("%s: runtime %s needs a directory with %s; pass the fitted model to weir.push in Python", path, runtime, pipelineFile)
	}
	switch file, format, err := findTrees(path, runtime); {
	case err != nil:
		return nil, err
	case format != nil && cmp.Or(runtime, foreign.Trees) != foreign.Trees:
		return nil, fmt.Errorf("%s: runtime %s cannot serve a LightGBM or XGBoost model; use runtime %s", file, runtime, foreign.Trees)
	case format != nil:
		return inspectTrees(ctx, file, format)
	case runtime == foreign.Trees:
		return nil, fmt.Errorf("%s: runtime %s needs a file written by save_model of LightGBM or XGBoost", path, runtime)
	}
	file, err := findModel(path)
	if runtime == "" && err != nil && len(findPretrained(path)) > 0 {
		return inspectPretrained(ctx, path, lock)
	}
	if err != nil {
		return nil, err
	}
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	names, err := onnx.Files(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	found := &Found{Paths: map[string]string{foreign.ONNXFile: file}}
	for _, name := range names {
		found.Paths[name] = filepath.Join(filepath.Dir(file), filepath.FromSlash(name))
		if !fs.ValidPath(name) {
			return nil, fmt.Errorf("%s: the external weights file %q is outside the model's directory; "+
				"export the model again with the weights next to the model file", file, name)
		}
		if _, err := os.Stat(found.Paths[name]); err != nil {
			return nil, fmt.Errorf("%s: cannot read its external weights file: %w", file, err)
		}
	}
	relaxed, err := onnx.ForProbe(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	if runtime != foreign.ONNXRuntime {
		found.Fallback = found.tryNative(ctx, content, relaxed)
		if found.Fallback == nil {
			return found, nil
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if runtime != "" {
			return nil, fmt.Errorf("%s: %w; push the model without --runtime, so that Weir can fall back to onnxruntime", file, found.Fallback)
		}
	}
	if lock != "" {
		found.Paths[model.LockFile] = lock
	}
	switch err := found.tryONNXRuntime(ctx, relaxed); {
	case err == nil:
		return found, nil
	case found.Fallback == nil:
		return nil, fmt.Errorf("%s: %w", file, err)
	default:
		return nil, fmt.Errorf("%s: %w; the fallback to onnxruntime failed: %w", file, found.Fallback, err)
	}
}

// tryNative describes the model if the built-in runtime fully supports it. relaxed is the result of onnx.ForProbe.
func (f *Found) tryNative(ctx context.Context, content, relaxed []byte) error {
	if relaxed != nil {
		content = relaxed
	}
	n, err := openNative(func(name string) ([]byte, error) {
		if name == foreign.ONNXFile {
			return content, nil
		}
		return os.ReadFile(f.Paths[name])
	})
	if err != nil {
		return err
	}
	if err := n.graph.Check(); err != nil {
		return err
	}
	f.Description.Runtime = foreign.ONNX
	if err := f.runProbes(ctx, n, n.graph.Batch()); err != nil {
		return fmt.Errorf("the built-in ONNX runtime fails on synthetic records: %w", err)
	}
	return nil
}

func (f *Found) tryONNXRuntime(ctx context.Context, relaxed []byte) error {
	paths := f.Paths
	if relaxed != nil {
		dir, err := os.MkdirTemp("", "weir-probe-*")
		if err != nil {
			return err
		}
		defer func() { _ = os.RemoveAll(dir) }() // Best-effort cleanup.
		paths = maps.Clone(paths)
		paths[foreign.ONNXFile] = filepath.Join(dir, foreign.ONNXFile)
		if err := os.WriteFile(paths[foreign.ONNXFile], relaxed, 0o644); err != nil {
			return err
		}
	}
	p, err := startWithFiles(ctx, paths, foreign.ONNXRuntime)
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) { // The runtime itself reports a missing package.
		return fmt.Errorf("%w; install numpy and onnxruntime for %s, or set WEIR_PYTHON to a Python that has them", err, plugin.Interpreter())
	}
	if err != nil {
		return err
	}
	defer p.Close() // A close error does not affect the result.
	f.Description.Runtime = foreign.ONNXRuntime
	if err := f.runProbes(ctx, p, p.records); err != nil {
		return fmt.Errorf("the model failed a test in onnxruntime with synthetic inputs: %w", err)
	}
	return nil
}

// TorchFile is the manifest of a PyTorch model directory; see docs/guides/plugins.md.
const TorchFile = "torch.json"

func inspectTorch(ctx context.Context, dir, lock string) (*Found, error) {
	paths, err := listFiles(dir)
	if err != nil {
		return nil, err
	}
	if lock != "" {
		paths[model.LockFile] = lock
	}
	return probeTorch(ctx, dir, paths)
}

// probeTorch describes the PyTorch model whose local paths are given by name. subject begins its errors.
func probeTorch(ctx context.Context, subject string, paths map[string]string) (_ *Found, err error) {
	found := &Found{Description: foreign.Description{Runtime: foreign.Torch}, Paths: paths}
	if found.examples, err = readExamples(paths); err != nil {
		return nil, err
	}
	p, err := startWithFiles(ctx, paths, foreign.Torch)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", subject, err)
	}
	defer p.Close() // A close error does not affect the result.
	found.Description.Settings = p.loaded.Settings
	found.Notes, found.Warnings = p.loaded.Notes, append(p.loaded.Defects, p.loaded.Warnings...)
	found.Description.Verification = p.loaded.Verification
	found.modules = p.loaded.Modules
	if err := found.runProbes(ctx, p, 0); err != nil {
		return nil, fmt.Errorf("%s: the model fails on synthetic records: %w", subject, err)
	}
	found.Description.WorkingCopies = p.workingCopies()
	return found, nil
}

// readExamples returns the content of the example that TorchFile names for each input of kind file. It reads only
// the model's own files, whose local paths are given by name, because the manifest is not trusted.
func readExamples(paths map[string]string) (map[string][]byte, error) {
	var manifest struct {
		Inputs []struct {
			model.Port
			Example string
		}
	}
	read := func(name string) ([]byte, error) {
		path, found := paths[filepath.ToSlash(filepath.Clean(name))]
		if !found {
			return nil, fmt.Errorf("%s is not a regular file in the model's directory; copy it there", name)
		}
		return os.ReadFile(path)
	}
	content, err := read(TorchFile)
	if err == nil {
		err = json.Unmarshal(content, &manifest)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", TorchFile, err)
	}
	examples := make(map[string][]byte)
	for _, input := range manifest.Inputs {
		if input.Kind != model.KindFile {
			continue
		}
		if input.Example == "" || input.Datatype != model.DatatypeText || len(input.Shape) > 0 {
			return nil, fmt.Errorf(`%s: input %q is a file; give it the datatype BYTES, no shape, and a file to test it with, as in "example": "cat.jpg"`,
				TorchFile, input.Name)
		}
		if examples[input.Name], err = read(input.Example); err != nil {
			return nil, fmt.Errorf("%s: example of input %q: %w", TorchFile, input.Name, err)
		}
	}
	return examples, nil
}

// startWithFiles starts a runtime process on symlinks to the given files, so that it sees the same layout as when
// serving.
func startWithFiles(ctx context.Context, paths map[string]string, runtime string) (*program, error) {
	return startProgram(ctx, Config{Logger: slog.New(slog.DiscardHandler)}, "", runtime, nil, func(dir string) error { return linkFiles(paths, dir) })
}

// linkFiles creates links in dir to the files whose local paths are given by name.
func linkFiles(paths map[string]string, dir string) error {
	for name, path := range paths {
		to := filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return err
		}
		if abs, err := filepath.Abs(path); err != nil {
			return err
		} else if err := os.Symlink(abs, to); err != nil {
			return err
		}
	}
	return nil
}

// runProbes runs the model on synthetic records to infer its output types and shapes and its batch size. declared is
// the batch size in the model file.
func (f *Found) runProbes(ctx context.Context, m Model, declared int) error {
	s := m.Signature()
	isDynamic := func(p model.Port) bool { return slices.Contains(p.Shape, -1) }
	anyDynamic := slices.ContainsFunc(s.Inputs, isDynamic)
	var outputs []protocol.Tensor
	var err error
	var sample probe
	count := cmp.Or(declared, 2)
	for _, sample = range probes {
		sample.examples = f.examples
		var inputs []protocol.Tensor
		if inputs, err = syntheticInputs(s, count, sample); err != nil {
			return err
		}
		if outputs, err = m.Run(ctx, inputs); err == nil || (!anyDynamic && sample.nonzero) {
			break
		}
	}
	if err != nil {
		return err
	}
	for i, t := range outputs {
		p := &s.Outputs[i]
		if len(t.Shape) == 0 || t.Shape[0] != int64(count) {
			return fmt.Errorf("output %q has shape %v for %d records; the model must return one row per record", p.Name, t.Shape, count)
		}
		declared := p.Shape
		p.Datatype, p.Shape = t.Datatype, t.Shape[1:]
		for d := range p.Shape {
			if anyDynamic && d < len(declared) && declared[d] < 0 {
				p.Shape[d] = -1
			}
		}
	}
	f.Description.Signature, f.outputs = squeezeColumns(s), outputs
	size := max(declared, 1)
	if f.Description.Records, err = detectBatchSize(ctx, m, size, size+1, sample); err != nil {
		return err
	}
	if f.Description.Records == 0 && declared == 0 { // Two records may not show a dependence, as with ranks or a median.
		f.Description.Records, _ = detectBatchSize(ctx, m, 1, 6, sample) // The model may reject the additional values.
	}
	f.Coupled = !CanMerge(adaptBatching(ctx, m, f.Description.Records, declared))
	return ctx.Err()
}

// probes are tried in order until the model accepts one. Some models accept only large images.
var probes = []probe{{dynamicSize: 16}, {dynamicSize: 16, nonzero: true}, {dynamicSize: 64}, {dynamicSize: 224}}

// probe describes synthetic records.
type probe struct {
	dynamicSize int64 // size to use for dynamic dimensions
	nonzero     bool  // integers are 1 or 2 instead of 0 or 1, for models that divide by them
	// examples has a real file for each input of kind file, since a model cannot decode synthetic bytes.
	examples map[string][]byte
}

func syntheticInputs(s *model.Signature, count int, sample probe) (inputs []protocol.Tensor, err error) {
	for i, input := range s.Inputs {
		if example, ok := sample.examples[input.Name]; ok {
			record := append(binary.LittleEndian.AppendUint32(nil, uint32(len(example))), example...)
			inputs = append(inputs, protocol.Tensor{Datatype: input.Datatype, Shape: []int64{int64(count)}, Data: bytes.Repeat(record, count)})
			continue
		}
		shape := []int{count}
		for _, n := range input.Shape {
			if n < 0 {
				n = sample.dynamicSize
			}
			shape = append(shape, int(n))
		}
		values := onnx.Synthesize(input.Datatype, shape, uint64(i))
		if sample.nonzero && values.Dtype() == tensor.Int64 && values.Size() > 0 {
			integers, _ := values.Data().([]int64) // Data returns a slice because the tensor is not a scalar.
			for j := range integers {
				integers[j]++
			}
		}
		t, err := fromDense(values, input.Datatype)
		if err != nil {
			return nil, fmt.Errorf("input %q: %w", input.Name, err)
		}
		inputs = append(inputs, t)
	}
	return inputs, nil
}

// findModel resolves path to an ONNX file.
func findModel(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if !info.IsDir() {
		switch filepath.Ext(path) {
		case ".onnx":
			return path, nil
		case ".ckpt", ".safetensors":
			return "", fmt.Errorf("%s contains only the weights; specify the directory of save_pretrained, or %s", path, classAdvice)
		case ".pt", ".pth":
			return "", fmt.Errorf("%s is a pickle, whose code Weir does not run; for a state dict, %s, or export the model to ONNX with torch.onnx.export",
				path, classAdvice)
		case ".pkl", ".pickle", ".joblib":
			return "", fmt.Errorf("%s is a pickle, which is executable code and cannot be imported; export the model to "+
				"ONNX with torch.onnx.export, call save_model of LightGBM or XGBoost, or pass a scikit-learn model to weir.push in Python", path)
		case ".data":
			return "", fmt.Errorf("%s contains only the weights; specify %s", path, strings.TrimSuffix(path, ".data"))
		}
		return "", fmt.Errorf("%s: unknown model format; specify an ONNX file whose name ends in .onnx, or a file written by "+
			"save_model (not dump_model) of LightGBM, or of XGBoost as .json or .ubj", path)
	}
	files := glob.In(path, "*.onnx")
	if _, err := os.Readlink(filepath.Join(path, "config.json")); err == nil && len(files) == 0 { // as in the cache of the Hugging Face Hub
		return "", fmt.Errorf("directory %s has symbolic links, which are not followed; copy it with 'cp -RL'", path)
	}
	if len(files) != 1 {
		return "", fmt.Errorf("directory %s has %d .onnx files; specify the model file, a directory that save_pretrained has written, "+
			"or a state dict with its class", path, len(files))
	}
	return files[0], nil
}

// detectBatchSize compares the outputs for count records in one batch with those in batches of size. It returns 0 (any
// size) if they agree, and otherwise size. Most models whose file declares the batch size of an export example actually
// accept any size. sample must be a probe that the model accepts.
func detectBatchSize(ctx context.Context, m Model, size, count int, sample probe) (int, error) {
	inputs, err := syntheticInputs(m.Signature(), count, sample)
	if err != nil {
		return 0, err
	}
	outputs, err := fixedBatch{m, size}.Run(ctx, inputs)
	if err != nil {
		return 0, err
	}
	all, err := m.Run(ctx, inputs)
	if err != nil || !slices.EqualFunc(all, outputs, approxEqual) {
		return size, nil
	}
	return 0, nil
}

// approxEqual reports whether two tensors are equal up to rounding errors.
func approxEqual(a, b protocol.Tensor) bool {
	if fmt.Sprint(a.Shape) != fmt.Sprint(b.Shape) || len(a.Data) != len(b.Data) {
		return false
	}
	if a.Datatype != "FP32" && a.Datatype != "FP64" {
		return bytes.Equal(a.Data, b.Data)
	}
	for i := 0; i < len(a.Data); i += elementSize(a.Datatype) {
		x, y := floatAt(a, i), floatAt(b, i)
		if x != y && !(math.Abs(x-y) <= 1e-4*max(1, math.Abs(x))) && (x == x || y == y) {
			return false
		}
	}
	return true
}

// floatAt returns the element at a byte offset of an FP32 or FP64 tensor.
func floatAt(t protocol.Tensor, offset int) float64 {
	if t.Datatype == "FP32" {
		return float64(math.Float32frombits(binary.LittleEndian.Uint32(t.Data[offset:])))
	}
	return math.Float64frombits(binary.LittleEndian.Uint64(t.Data[offset:]))
}

// listFiles maps the relative names of the files under dir to their paths. It skips hidden directories and __pycache__.
func listFiles(dir string) (map[string]string, error) {
	paths := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != dir && (strings.HasPrefix(entry.Name(), ".") || entry.Name() == "__pycache__"):
			return fs.SkipDir
		case entry.Type().IsRegular():
			name, err := filepath.Rel(dir, path)
			paths[filepath.ToSlash(name)] = path
			return err
		}
		return nil
	})
	return paths, err
}
