package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// wheel writes the Python wheel that contains the binary, and returns its path. python/setup.py derives the platform
// tags from the binary.
func (r release) wheel(b binary) (string, error) {
	binaryPath, err := filepath.Abs(b.path)
	if err != nil {
		return "", err
	}
	project, err := os.MkdirTemp("", "weir-wheel-") // The build writes into the project, and needs the licenses there.
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(project)
	err = errors.Join(
		os.CopyFS(filepath.Join(project, "weir"), os.DirFS(filepath.Join(r.source, "python", "weir"))),
		os.WriteFile(filepath.Join(project, "NOTICE"), b.notices, 0o644),
	)
	for _, name := range []string{"LICENSE", "python/README.md", "python/pyproject.toml", "python/setup.py"} {
		err = errors.Join(err, copyFile(filepath.Join(project, filepath.Base(name)), filepath.Join(r.source, name)))
	}
	if err != nil {
		return "", err
	}
	build := exec.Command(r.wheelBuilder, "--wheel", project)
	build.Env = append(os.Environ(), "WEIR_BINARY="+binaryPath, fmt.Sprint("SOURCE_DATE_EPOCH=", r.commitTime.Unix()))
	if output, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the wheel: %w\n%s", err, output)
	}
	built, err := filepath.Glob(filepath.Join(project, "dist", "*.whl"))
	if err != nil || len(built) != 1 {
		return "", fmt.Errorf("build the wheel: got %d files, want 1", len(built))
	}
	path := filepath.Join(r.out, filepath.Base(built[0]))
	return path, copyFile(path, built[0])
}

func copyFile(target, source string) error {
	content, err := os.ReadFile(source)
	if err != nil {
		return err
	}
	return os.WriteFile(target, content, 0o644)
}
