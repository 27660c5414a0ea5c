package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/python"
)

// pythonPackage is an on-disk copy of the embedded Python package. Commands import it without installing it, and it
// always matches the agent's release.
type pythonPackage struct {
	workdir.Lazy
}

// ensure returns the package's directory, and creates it below the agent's task directory on first use, and again if
// a cleaner has deleted any of its files.
func (p *pythonPackage) ensure(directory string) (string, error) {
	p.Check(func(dir string) error {
		return fs.WalkDir(python.Weir, ".", func(name string, _ fs.DirEntry, _ error) error {
			_, err := os.Lstat(filepath.Join(dir, name))
			return err
		})
	})
	if err := p.Ensure(filepath.Join(directory, "python"), func() error {
		if err := os.CopyFS(p.Path, python.Weir); err != nil {
			return err
		}
		return makeReadable(p.Path)
	}); err != nil {
		return "", fmt.Errorf("install the weir Python package for commands: %w", err)
	}
	return p.Path, nil
}

// makeReadable makes a directory tree world-readable, since commands may run as per-run users.
func makeReadable(dir string) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		mode := fs.FileMode(0o644)
		if err == nil && entry.IsDir() {
			mode = 0o755
		}
		return errors.Join(err, os.Chmod(path, mode))
	})
}

// withInterpreter makes a Python function step (python3 -m weir FILE:NAME) use the interpreter in the node's
// WEIR_PYTHON, as models do.
func withInterpreter(command, node []string) []string {
	if len(command) < 3 || command[0] != "python3" || command[1] != "-m" || command[2] != "weir" {
		return command
	}
	for _, variable := range node {
		if name, value, _ := strings.Cut(variable, "="); name == "WEIR_PYTHON" && value != "" {
			return append([]string{value}, command[1:]...)
		}
	}
	return command
}

// startForkServer opens the fork servers of the node's own interpreter. stop closes them, and also the fork servers of
// Python environments.
func (r *runner) startForkServer() (stop func()) {
	if _, isLocal := r.launcher.(process.Local); !isLocal {
		return func() {} // fake processes do not use it
	}
	var stopUnpinned, stopPinned func()
	r.forkServer, stopUnpinned = r.openForkServer(r.cfg.Directory, "", nativeKernels)
	r.pinnedForkServer, stopPinned = r.openFurtherForkServer("", pinnedKernels)
	return func() {
		r.venvServers.trim(0)
		stopPinned()
		stopUnpinned()
	}
}

// kernelChoice determines how OpenBLAS and NumPy select their kernels. They do so at load time, so each choice needs its own fork
// server.
type kernelChoice int

const (
	nativeKernels kernelChoice = iota // by the processor
	pinnedKernels                     // by the instruction set that PyTorch uses
)

// kernelsOf returns the choice for the programs of a task.
func kernelsOf(spec *weirv1.TaskSpec) kernelChoice {
	if spec.GetRole() == weirv1.Role_ROLE_WORKER {
		return pinnedKernels
	}
	return nativeKernels
}

// kernelsVariable returns the variable that makes plugin.Environment apply a choice.
func kernelsVariable(kernels kernelChoice) string {
	if kernels == pinnedKernels {
		return plugin.PinnedKernels
	}
	return plugin.NativeKernels
}

// ownForkServer returns the fork server for a task that uses the node's own interpreter, or nil.
func (r *runner) ownForkServer(spec *weirv1.TaskSpec) *plugin.ForkServer {
	if kernelsOf(spec) == pinnedKernels {
		return r.pinnedForkServer
	}
	return r.forkServer
}

// openFurtherForkServer is openForkServer in a new directory.
func (r *runner) openFurtherForkServer(venv pyenv.Venv, kernels kernelChoice) (_ *plugin.ForkServer, stop func()) {
	dir, err := os.MkdirTemp(r.cfg.Directory, "fork-")
	if err != nil {
		return nil, func() {}
	}
	server, stopServer := r.openForkServer(dir, venv, kernels)
	return server, func() {
		stopServer()
		_ = os.RemoveAll(dir) // the next agent removes any leftovers
	}
}

// openForkServer opens a fork server in dir. The server has PyTorch imported, so that the workers' programs start
// quickly. Its process starts on the first request, and exits when it has been idle for a while or when stop is called.
// On any failure, openForkServer returns nil, and workers start their programs themselves.
func (r *runner) openForkServer(dir string, venv pyenv.Venv, kernels kernelChoice) (_ *plugin.ForkServer, stop func()) {
	source, err := plugin.PythonPackage()
	if err != nil {
		return nil, func() {}
	}
	packagePath := source.Path()
	if r.users != nil { // Per-run users cannot read this process's files.
		if packagePath, err = r.python.ensure(r.cfg.Directory); err != nil {
			return nil, func() {}
		}
	}
	node := append(slices.Clone(r.cfg.Environment), kernelsVariable(kernels))
	parent, err := plugin.OpenForkServer(plugin.ForkServerConfig{
		Dir: dir, Command: venv.Command([]string{plugin.Interpreter(), "-m", "weir.training.parent"}, plugin.Interpreter()),
		Environment: venv.Activate(plugin.Environment(node, packagePath, plugin.Capability())), Logger: r.logger,
	})
	if err != nil {
		r.logger.Debug("fork server unavailable; each worker starts its own model process", "error", err)
		_ = source.Close() // it has no readers
		return nil, func() {}
	}
	stopServer := background(context.Background(), parent.Run)
	return parent, func() {
		stopServer()
		_ = source.Close() // it has no readers left
	}
}
