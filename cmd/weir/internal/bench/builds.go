package bench

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/weir-ml/weir/internal/plugin"
)

//go:embed torchbuild.py
var torchBuildScript string

// describeTorch sets s.torchBuild to the version, BLAS library and instruction set of the peers' PyTorch, unless it is set.
func (s *suite) describeTorch(ctx context.Context) error {
	if s.torchBuild != "" {
		return nil
	}
	output, err := outputOf(exec.CommandContext(ctx, plugin.Interpreter(), "-c", torchBuildScript))
	if err != nil {
		return fmt.Errorf("PyTorch: %w", err)
	}
	s.torchBuild = string(lastLine(output))
	return nil
}

// launcher returns a command that runs a binary of Weir, as Options.Weir does.
type launcher func(ctx context.Context, arguments ...string) *exec.Cmd

// earlierSuffix marks the rows whose reference is Options.Earlier.
const earlierSuffix = "/earlier"

// Release is another binary of Weir.
type Release struct{ Path, Version string }

// FindRelease locates a binary of Weir, and reads its version.
func FindRelease(ctx context.Context, binary string) (*Release, error) {
	path, err := exec.LookPath(binary)
	if err != nil {
		return nil, err
	}
	if path, err = filepath.Abs(path); err != nil {
		return nil, err
	}
	output, err := outputOf(exec.CommandContext(ctx, path, "version", "-o", "json"))
	if err != nil {
		return nil, err
	}
	var build struct{ Version string }
	if err := json.Unmarshal(output, &build); err != nil {
		return nil, fmt.Errorf("read the version of %s: %w", path, err)
	}
	return &Release{Path: path, Version: build.Version}, nil
}

func (r *Release) String() string { return "Weir " + r.Version }

func (r *Release) command(ctx context.Context, arguments ...string) *exec.Cmd {
	return exec.CommandContext(ctx, r.Path, arguments...)
}
