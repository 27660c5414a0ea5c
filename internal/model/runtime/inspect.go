package runtime

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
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

	"github.com/weir-ml/weir/internal/glob"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/serve/protocol"
	"gorgonia.org/tensor"
)

// Found is a model on this machine that can be registered: it has answered made-up records.
type Found struct {
	// Description lacks the files.
	Description foreign.Description
	// Paths are those of its files, by their names in the folder of the model.
	Paths map[string]string
	// Fallback is why onnxruntime runs the model although the caller did not ask for it; nil otherwise.
	Fallback error
	// Coupled is set if the output for one record depends on the other records of a request.
	Coupled bool
}

// CoupledNote describes how a model with Found.Coupled is served.
const CoupledNote = "the model's outputs depend on other entries along the first axis, so each request runs as one batch " +
	"and is never split or merged with others; if that axis is meant to hold independent records, export the model batch-first"

// Inspect looks at a model: a file, or a folder with one. runtime is one of foreign.Runtimes, or empty for the one that fits. Every error is
// something that its user can mend.
func Inspect(ctx context.Context, path, runtime string) (*Found, error) {
	if info, err := os.Stat(filepath.Join(path, TorchFile)); err == nil && !info.IsDir() && (runtime == "" || runtime == foreign.Torch) {
		return inspectTorch(ctx, path)
	}
	file, err := findModel(path)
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
			return nil, fmt.Errorf("%s: the external weights file %q is outside the model's directory; export the model again with the weights next to the model file", file, name)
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
		if found.Fallback = found.tryNative(ctx, content, relaxed); found.Fallback == nil {
			return found, nil
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if runtime != "" {
			return nil, fmt.Errorf("%s: %w; push the model without --runtime, so that Weir can fall back to onnxruntime", file, found.Fallback)
		}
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

// tryNative describes the model if the built-in runtime implements all of it. relaxed is from onnx.ForProbe.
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
	if err := f.try(ctx, n, n.graph.Batch()); err != nil {
		return fmt.Errorf("the built-in ONNX runtime fails on synthetic records: %w", err)
	}
	return nil
}

func (f *Found) tryONNXRuntime(ctx context.Context, relaxed []byte) error {
	paths := f.Paths
	if relaxed != nil {
		folder, err := os.MkdirTemp("", "weir-probe-*")
		if err != nil {
			return err
		}
		defer func() { _ = os.RemoveAll(folder) }() // Nothing depends on it.
		paths = maps.Clone(paths)
		paths[foreign.ONNXFile] = filepath.Join(folder, foreign.ONNXFile)
		if err := os.WriteFile(paths[foreign.ONNXFile], relaxed, 0o644); err != nil {
			return err
		}
	}
	p, err := startFrom(paths, foreign.ONNXRuntime)
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) { // The runtime itself reports a missing package.
		return fmt.Errorf("%w; install numpy and onnxruntime for %s, or set WEIR_PYTHON to a Python that has them", err, plugin.Interpreter())
	}
	if err != nil {
		return err
	}
	defer p.Close() // It has no part in what follows.
	f.Description.Runtime = foreign.ONNXRuntime
	if err := f.try(ctx, p, p.records); err != nil {
		return fmt.Errorf("the model failed a test in onnxruntime with synthetic inputs: %w", err)
	}
	return nil
}

// TorchFile says what a folder with a PyTorch model has, see docs/guides/plugins.md.
const TorchFile = "torch.json"

func inspectTorch(ctx context.Context, folder string) (*Found, error) {
	paths, err := filesBelow(folder)
	if err != nil {
		return nil, err
	}
	found := &Found{Description: foreign.Description{Runtime: foreign.Torch}, Paths: paths}
	p, err := startFrom(paths, foreign.Torch)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", folder, err)
	}
	defer p.Close() // It has no part in what follows.
	if err := found.try(ctx, p, 0); err != nil {
		return nil, fmt.Errorf("%s: the model fails on synthetic records: %w", folder, err)
	}
	return found, nil
}

// startFrom starts a program with copies of these files, so that it sees what it will see when it serves.
func startFrom(paths map[string]string, runtime string) (*program, error) {
	return startProgram(Config{Logger: slog.New(slog.DiscardHandler)}, runtime, nil, func(folder string) error {
		for name, path := range paths {
			to := filepath.Join(folder, filepath.FromSlash(name))
			if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
				return err
			}
			if full, err := filepath.Abs(path); err != nil {
				return err
			} else if err := os.Symlink(full, to); err != nil {
				return err
			}
		}
		return nil
	})
}

// try lets a model answer made-up records, to learn the outputs that its file does not describe and how many records it takes at once.
// declared is the number that its file has.
func (f *Found) try(ctx context.Context, m Model, declared int) error {
	s := m.Signature()
	isFree := func(p model.Port) bool { return slices.Contains(p.Shape, -1) }
	anyFree := slices.ContainsFunc(s.Inputs, isFree)
	var outputs []protocol.Tensor
	var err error
	var sample probe
	count := cmp.Or(declared, 2)
	for _, sample = range probes {
		var inputs []protocol.Tensor
		if inputs, err = madeUp(s, count, sample); err != nil {
			return err
		}
		if outputs, err = m.Run(ctx, inputs); err == nil || !anyFree && sample.nonzero {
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
			if anyFree && d < len(declared) && declared[d] < 0 {
				p.Shape[d] = -1
			}
		}
	}
	f.Description.Signature = narrowed(s)
	size := max(declared, 1)
	if f.Description.Records, err = atOnce(ctx, m, size, size+1, sample); err != nil {
		return err
	}
	if f.Description.Records == 0 && declared == 0 { // Two records may not show a dependence, as with ranks or a median.
		f.Description.Records, _ = atOnce(ctx, m, 1, 6, sample) // The model may reject the additional values.
	}
	f.Coupled = !CanMerge(batching(ctx, m, f.Description.Records, declared))
	return ctx.Err()
}

// probes are tried in order until a model accepts one. Some models take large images only.
var probes = []probe{{free: 16}, {free: 16, nonzero: true}, {free: 64}, {free: 224}}

// probe describes synthetic records.
type probe struct {
	free    int64 // the size of dimensions that callers choose
	nonzero bool  // integers are 1 or 2 instead of 0 or 1, for models that divide by them
}

func madeUp(s *model.Signature, count int, sample probe) (inputs []protocol.Tensor, err error) {
	for i, input := range s.Inputs {
		shape := []int{count}
		for _, n := range input.Shape {
			if n < 0 {
				n = sample.free
			}
			shape = append(shape, int(n))
		}
		values := onnx.MakeUp(input.Datatype, shape, uint64(i))
		if sample.nonzero && values.Dtype() == tensor.Int64 && values.Size() > 0 {
			integers, _ := values.Data().([]int64) // It has a dimension, so this is a slice.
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

// findModel returns the ONNX file that a path means.
func findModel(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if !info.IsDir() {
		switch filepath.Ext(path) {
		case ".onnx":
			return path, nil
		case ".pt", ".pth", ".pkl", ".pickle", ".joblib":
			return "", fmt.Errorf("%s is a pickle, which is executable code and cannot be imported; export the model to "+
				"ONNX with torch.onnx.export or skl2onnx.to_onnx", path)
		case ".data":
			return "", fmt.Errorf("%s contains only the weights; specify %s", path, strings.TrimSuffix(path, ".data"))
		}
		return "", fmt.Errorf("%s is not an ONNX model: the file name must end in .onnx", path)
	}
	files := glob.In(path, "*.onnx")
	if len(files) != 1 {
		return "", fmt.Errorf("directory %s has %d .onnx files; specify the model file", path, len(files))
	}
	return files[0], nil
}

// atOnce finds out how many records a model takes at once: 0 if any number has the answers of few, which is so for most models whose file
// has the size of an example. It compares count records in one batch with the same in batches of size. sample describes
// records that it accepts.
func atOnce(ctx context.Context, m Model, size, count int, sample probe) (int, error) {
	inputs, err := madeUp(m.Signature(), count, sample)
	if err != nil {
		return 0, err
	}
	few, err := groups{m, size}.Run(ctx, inputs)
	if err != nil {
		return 0, err
	}
	all, err := m.Run(ctx, inputs)
	if err != nil || len(all) != len(few) {
		return size, nil
	}
	for i := range all {
		if !alike(all[i], few[i]) {
			return size, nil
		}
	}
	return 0, nil
}

// alike reports whether two tensors are equal but for roundings.
func alike(a, b protocol.Tensor) bool {
	if fmt.Sprint(a.Shape) != fmt.Sprint(b.Shape) || len(a.Data) != len(b.Data) {
		return false
	}
	if a.Datatype != "FP32" && a.Datatype != "FP64" {
		return bytes.Equal(a.Data, b.Data)
	}
	for i := 0; i < len(a.Data); i += widthOf(a.Datatype) {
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

// filesBelow returns the files in a folder by their names in it.
func filesBelow(folder string) (map[string]string, error) {
	paths := make(map[string]string)
	err := filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() && path != folder && (strings.HasPrefix(entry.Name(), ".") || entry.Name() == "__pycache__") {
			return errors.Join(err, skipIf(err == nil))
		}
		if entry.Type().IsRegular() {
			name, err := filepath.Rel(folder, path)
			paths[filepath.ToSlash(name)] = path
			return err
		}
		return nil
	})
	return paths, err
}

func skipIf(skip bool) error {
	if skip {
		return fs.SkipDir
	}
	return nil
}
