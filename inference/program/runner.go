package program

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

// Runner is a model.Network that runs a trained model in its program, for models that have no ONNX graph. It restarts
// the process if it exits.
type Runner struct {
	bundle *model.Bundle
	cfg    Config
	lock   io.Closer // lock on the code directory
	python pyenv.Environment
	hidden *model.HiddenState // the hidden state of the first process

	mu      sync.Mutex // guards program and serializes requests
	program *Program   // nil after the process exits
}

// NewRunner unpacks b.Code and builds the environment of b.Lock, if any, and starts the model's program, whose output
// goes to output. The caller must close the Runner.
func NewRunner(ctx context.Context, b *model.Bundle, output io.Writer) (*Runner, error) {
	return NewRunnerOn(ctx, "", b, output)
}

// NewRunnerOn is NewRunner with a Config.Device.
func NewRunnerOn(ctx context.Context, device string, b *model.Bundle, output io.Writer) (*Runner, error) {
	dir, lock, err := plugin.NewTempDir("", "weir-model-*")
	if err != nil {
		return nil, fmt.Errorf("create the directory for the model's code: %w", err)
	}
	r := &Runner{
		bundle: b, lock: lock, cfg: Config{Program: *b.Spec.Program, Schema: b.Schema, Dir: dir, Numerics: b.Spec.Program.Layout.Numerics, Output: output},
	}
	r.cfg.Device = device
	if b.Spec.Program.IsPipeline() {
		r.cfg.PipelineShards, r.cfg.Evict = 1, b.Evict
	}
	if b.Code != nil {
		err = cas.Unpack(bytes.NewReader(b.Code), dir)
	}
	if err == nil && r.mapsBase() {
		err = r.writeBase()
	}
	if err == nil { // A checkpoint is named after its workflow, which teams may share; its training job is unique.
		r.python, err = plugin.OpenEnvironment(ctx, b.Lock, cmp.Or(b.Training, b.Name))
		r.cfg.Venv = r.python.Venv
	}
	if err == nil {
		r.program, r.hidden, err = r.start(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// mapsBase reports whether the model has frozen weights that may not fit in memory. The program then maps a file (G12).
func (r *Runner) mapsBase() bool { return r.cfg.Evict != nil && len(r.bundle.Frozen) > 0 }

// basePath is beside the code, where a program of any user can read it.
func (r *Runner) basePath() string { return filepath.Join(r.cfg.Dir, ".weir-"+model.BaseFile) }

// writeBase creates the file at basePath, with one piece of it in memory at a time.
func (r *Runner) writeBase() error {
	file, err := os.OpenFile(r.basePath(), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o444)
	if err != nil {
		return fmt.Errorf("copy the frozen weights: %w", err)
	}
	for piece := range slices.Chunk(r.bundle.Frozen, basePieceBytes) {
		if _, err := file.Write(piece); err != nil {
			return errors.Join(fmt.Errorf("copy the frozen weights: %w", err), file.Close())
		}
		r.cfg.Evict()
	}
	return file.Close()
}

func (r *Runner) start(ctx context.Context) (*Program, *model.HiddenState, error) {
	p, err := Start(ctx, r.cfg)
	if err != nil {
		return nil, nil, err
	}
	base := r.bundle.Spec.Program.Base()
	if r.mapsBase() {
		err = p.MapBase(base, r.basePath())
	} else if base.Bytes > 0 {
		err = p.LoadBase(base, bytes.NewReader(r.bundle.Frozen))
	}
	var d *Description
	if err == nil {
		d, err = p.Join(ctx, nil)
	}
	if err == nil {
		if difference := r.bundle.Spec.Program.Layout.Difference(&d.Layout); difference != "" {
			err = &Fault{r.cfg.Program.Title(), "the program builds a different model than the one that was trained: " + difference}
		} else {
			err = CheckProcessing(r.cfg.Program.Title(), r.bundle.Spec.Program.Layout, &d.Layout)
		}
	}
	if err != nil {
		_ = p.Close() // The earlier error takes precedence.
		return nil, nil, err
	}
	return p, d.Layout.Hidden, nil
}

// Differences returns the names of the module's constants that had other values in training.
func (r *Runner) Differences() []string {
	return r.bundle.Spec.Program.Layout.Hidden.Differences(r.hidden)
}

// CheckConstants returns a *VerificationError if there are Differences. It is for a model without verification records,
// which would show whether the outputs depend on those constants.
func (r *Runner) CheckConstants() error {
	names := r.Differences()
	if len(names) == 0 {
		return nil
	}
	return &VerificationError{fmt.Sprintf("%s: %s has other values than in training; register it as a buffer in the constructor and train again, "+
		"or export the model if its outputs do not depend on it", r.cfg.Program.Title(), list(names))}
}

// Outputs implements model.Network.
func (r *Runner) Outputs(in model.Arrays, out []float32) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// Retry once, since the process may have exited for unrelated reasons. A second exit is blamed on the input.
	for range 2 {
		if r.program == nil {
			if r.program, _, err = r.start(context.Background()); err != nil {
				return err
			}
		}
		err = r.program.Outputs(r.bundle.Parameters, in, out)
		if fault := (*Fault)(nil); err == nil || errors.As(err, &fault) {
			return err
		}
		err = errors.Join(err, r.program.Close())
		r.program = nil
	}
	return err
}

// PeakBytes returns the most private memory that the process has used, or 0 if that is unknown.
func (r *Runner) PeakBytes() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.program == nil {
		return 0
	}
	return int64(plugin.PeakPrivateBytes(r.program.PID()))
}

// Close stops the program and removes its directory.
func (r *Runner) Close() (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.program != nil {
		err = r.program.Close()
		r.program = nil
	}
	return errors.Join(err, os.RemoveAll(r.cfg.Dir), r.lock.Close(), r.python.Close())
}
