package bench

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"

	"github.com/weir-ml/weir/internal/plugin"
)

var (
	//go:embed peertorch.py
	peerTorchScript []byte
	//go:embed peervw.py
	peerVWScript []byte

	pyTorch      = &peer{name: "PyTorch", module: "torch", script: peerTorchScript}
	vowpalWabbit = &peer{name: "Vowpal Wabbit", module: "vowpalwabbit", script: peerVWScript}
)

// peer is a library with which Weir is compared.
type peer struct {
	// module is the name of both its Python module and its package.
	name, module string
	// script takes the arguments DIRECTORY CORES VARIANT, and prints a peerResult as its last line. The directory has the
	// files of exportRecords, and the settings of the train step in train.json.
	script []byte
}

type peerResult struct {
	TrainingResult
	// Variant identifies how the peer ran, such as its number of threads. Description is for display.
	Variant     string `json:"variant"`
	Description string `json:"description"`
}

// train runs the peer's training loop once. If variant is empty, the peer first finds its fastest variant.
func (p *peer) train(ctx context.Context, data preparedData, config, variant string) (result peerResult, err error) {
	script := filepath.Join(data.dir, "peer.py")
	if err := errors.Join(os.WriteFile(script, p.script, 0o600), os.WriteFile(filepath.Join(data.dir, "train.json"), []byte(config), 0o600)); err != nil {
		return result, err
	}
	output, err := outputOf(exec.CommandContext(ctx, plugin.Interpreter(), script, data.dir, strconv.Itoa(runtime.GOMAXPROCS(0)), variant))
	if err != nil {
		return result, fmt.Errorf("%s: %w", p.name, err)
	}
	if err := json.Unmarshal(lastLine(output), &result); err != nil {
		return result, fmt.Errorf("%s: unexpected output %q", p.name, output)
	}
	return result, nil
}

// lastLine returns the result of a script whose libraries may log to the same stream.
func lastLine(output []byte) []byte {
	output = bytes.TrimSpace(output)
	return output[bytes.LastIndexByte(output, '\n')+1:]
}

// checkModule locates a Python module without importing it, because an import may take seconds. If the module is missing,
// the error has the text in problem, followed by the remedy.
func checkModule(ctx context.Context, module, problem string) error {
	return checkModules(ctx, module, module, problem)
}

// checkModules is checkModule for several modules, and the packages that provide them. Both lists are separated by spaces.
func checkModules(ctx context.Context, modules, packages, problem string) error {
	const find = "import sys; from importlib.util import find_spec; sys.exit(not all(map(find_spec, sys.argv[1].split())))"
	switch err := exec.CommandContext(ctx, plugin.Interpreter(), "-c", find, modules).Run(); {
	case err == nil:
		return nil
	case errors.As(err, new(*exec.ExitError)):
		return fmt.Errorf("%s; run '%s -m pip install %s', or set WEIR_PYTHON to an interpreter that has it", problem, plugin.Interpreter(), packages)
	default:
		return fmt.Errorf("%s: %w; set WEIR_PYTHON to an interpreter after 'pip install %s'", problem, err, packages)
	}
}
