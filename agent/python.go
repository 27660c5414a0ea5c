package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/weir-ml/weir/agent/internal/workdir"
	"github.com/weir-ml/weir/python"
)

// pythonPackage is an on-disk copy of the embedded Python package. Commands import it without installing it, and it
// always matches the agent's release.
type pythonPackage struct {
	workdir.Lazy
}

// ensure returns the package's directory, and creates it below the agent's task directory on first use.
func (p *pythonPackage) ensure(directory string) (string, error) {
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
