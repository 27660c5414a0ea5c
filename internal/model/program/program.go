// Package program runs a user-defined model, such as a PyTorch module, in a process beside the worker. It has the
// methods of a model.Model that a training needs. Parameters and gradients lie in memory that both see; where that is
// the memory of the parameter servers' client, too, nothing is copied on the way from PyTorch to a server.
//
// A Program is used by one goroutine at a time, except for Close. Start with Start, and call Describe first.
package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/model"
)

// Config says which program is run, and for what.
type Config struct {
	// Program is a class or a command. Its Layout is not looked at.
	Program model.Program
	// Schema has the columns that the program gets and what it predicts.
	Schema model.Schema
	// Sample has the features and labels of a few training records. A module is checked and exported with them, because
	// it may reject synthetic ones, such as negative token ids. Without a sample the program can only predict.
	Sample model.Batch
	// Folder has its code, and is where it runs.
	Folder string
	// Seed is that of version 0.
	Seed uint64
	// Threads is how many processors it computes on; default 1. Their number is a part of the numerics class.
	Threads int
	// Numerics is the class of the training, once that is known: Layout.Numerics. The program computes in it if this machine can.
	Numerics string
	// Output takes what it prints, and tracebacks, from two goroutines at once; nil means the standard error of this process.
	Output io.Writer
	// Python is the interpreter for classes; default: $WEIR_PYTHON, or else python3.
	Python string
	// Patience is how long it may compute for one answer before it is ended; default 15 minutes.
	Patience time.Duration
	// Parent is the address of a plugin.Parent that has imported PyTorch; default: $WEIR_PARENT.
	Parent string
}

// Program is a program that runs.
type Program struct {
	cfg     Config
	process *plugin.Process
	source  *shm.Memory // of the Python package
	memory  *shm.Memory // that it got when it started
	used    int         // bytes of it that the present request has taken
	shared  *shm.Memory // see Share
	reason  string      // see Reason
	isDead  bool        // and that was told

	// As it has described itself:
	size       int // of the flat vector
	outputs    int
	embeddings []model.Embedding
}

// memoryBytes bounds what a program exchanges with a worker. Pages take no room before they are written to.
const memoryBytes = 64 << 30

// Start runs the program. It ends with Close, or when this process does.
func Start(_ context.Context, cfg Config) (*Program, error) {
	cfg.Threads, cfg.Patience = max(cfg.Threads, 1), cmp.Or(cfg.Patience, defaultPatience)
	if cfg.Output == nil {
		cfg.Output = os.Stderr
	}
	p := &Program{cfg: cfg}
	if err := p.start(); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

func (p *Program) start() (err error) {
	if p.memory, err = shm.New(memoryBytes); err != nil {
		return fmt.Errorf("memory for %s: %w", p.cfg.Program.Title(), err)
	}
	capability := capabilityOf(p.cfg.Numerics)
	cfg := plugin.Config{Command: p.cfg.Program.Command, Folder: p.cfg.Folder, Output: p.cfg.Output, Memory: p.memory.File()}
	path := ""
	if p.cfg.Program.Class != "" {
		if p.source, err = plugin.PythonPackage(); err != nil {
			return err
		}
		path = plugin.PackagePath(p.source)
		cfg.Command = []string{cmp.Or(p.cfg.Python, plugin.Interpreter()), "-m", "weir.training"}
		if cfg.Parent = p.cfg.Parent; p.cfg.Python == "" && cfg.Parent == "" {
			cfg.Parent = os.Getenv("WEIR_PARENT")
		}
		if capability != plugin.Capability() { // The parent has that of this machine.
			cfg.Parent = ""
		}
	}
	cfg.Environment = plugin.Environment(os.Environ(), path, capability)
	if p.process, err = plugin.Start(cfg); err != nil {
		return fmt.Errorf("start %s: %w", strings.Join(cfg.Command, " "), err)
	}
	return nil
}

// capabilityOf returns the instructions that a numerics class names, such as "torch 2.13.0 cpu avx2 threads 1", if this machine has them; else
// those that it uses.
func capabilityOf(numerics string) string {
	_, rest, _ := strings.Cut(numerics, " cpu ")
	if capability, _, _ := strings.Cut(rest, " "); plugin.Has(capability) {
		return capability
	}
	return plugin.Capability()
}

// Share names memory in which parameters and gradients of later calls lie: these are not copied then. It takes the place of what was
// shared before. A program that cannot use it gets copies.
func (p *Program) Share(memory *shm.Memory) error {
	p.shared = nil
	if memory == nil || uid.Current() != nil { // Another user cannot open it.
		return nil
	}
	err := p.ask(struct {
		Verb string `json:"verb"`
		Path string `json:"path"`
	}{"share", memory.Path()}, new(plugin.Reply))
	if err == nil {
		p.shared = memory
	} else if errors.As(err, new(*Fault)) {
		return nil
	}
	return err
}

// SetPatience changes Config.Patience for what is asked from now on.
func (p *Program) SetPatience(patience time.Duration) { p.cfg.Patience = patience }

// PID is the number of its process.
func (p *Program) PID() int { return p.process.PID() }

// Close ends the program.
func (p *Program) Close() (err error) {
	if p.process != nil {
		err = p.process.End()
	}
	return errors.Join(err, p.memory.Close(), p.source.Close())
}
