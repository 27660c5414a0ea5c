package program

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

// Answering computes a trained model by its program, where Weir has no graph of it. It is the model.Network of a bundle. A process that has ended
// is started again for the next records.
type Answering struct {
	bundle *model.Bundle
	cfg    Config
	lock   io.Closer // on the folder

	mu      sync.Mutex // guards program: it takes turns
	program *Program   // nil after it has ended
}

// Answer starts the program of a model whose bundle has its Code. What it prints goes to output. The caller closes it.
func Answer(ctx context.Context, b *model.Bundle, output io.Writer) (*Answering, error) {
	folder, lock, err := plugin.NewFolder("", "weir-model-*")
	if err != nil {
		return nil, fmt.Errorf("create the directory for the model's code: %w", err)
	}
	a := &Answering{bundle: b, lock: lock, cfg: Config{Program: *b.Spec.Program, Schema: b.Schema, Folder: folder, Numerics: b.Spec.Program.Layout.Numerics, Output: output}}
	if b.Code != nil {
		err = cas.Unpack(bytes.NewReader(b.Code), folder)
	}
	if err == nil {
		a.program, err = a.start(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

func (a *Answering) start(ctx context.Context) (*Program, error) {
	p, err := Start(ctx, a.cfg)
	if err != nil {
		return nil, err
	}
	d, err := p.Describe(ctx)
	if err == nil {
		if difference := a.bundle.Spec.Program.Layout.Difference(&d.Layout); difference != "" {
			err = &Fault{a.cfg.Program.Title(), "the program builds a different model than the one that was trained: " + difference}
		}
	}
	if err != nil {
		_ = p.Close() // There is an earlier error.
		return nil, err
	}
	return p, nil
}

// Outputs is that of model.Network.
func (a *Answering) Outputs(in model.Arrays, out []float32) (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	// A process may have ended for reasons of its own. If the next one does so too, it is because of the records.
	for range 2 {
		if a.program == nil {
			if a.program, err = a.start(context.Background()); err != nil {
				return err
			}
		}
		err = a.program.Outputs(a.bundle.Parameters, in, out)
		if fault := (*Fault)(nil); err == nil || errors.As(err, &fault) {
			return err
		}
		err = errors.Join(err, a.program.Close())
		a.program = nil
	}
	return err
}

// Close ends the program.
func (a *Answering) Close() (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.program != nil {
		err = a.program.Close()
		a.program = nil
	}
	return errors.Join(err, os.RemoveAll(a.cfg.Folder), a.lock.Close())
}
