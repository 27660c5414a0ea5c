// Package program runs a user-defined model, such as a PyTorch module, in a process beside the worker. Program provides
// the methods of model.Model that training needs. Parameters and gradients are exchanged in shared memory; if the
// parameter server client uses the same memory, the path from PyTorch to the servers is zero-copy.
//
// A Program is not safe for concurrent use, except for Close and ShardGradient. Call Start, optionally Build, and then
// Describe or Join.
package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/inference/probe"
	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/model"
)

// Config configures a Program.
type Config struct {
	// LabelWeights is model.Spec.LabelWeights.
	LabelWeights map[string]float32
	// Program names a Python class or a command. Of its Layout, only the size of the base is used.
	Program model.Program
	// Schema describes the program's input columns and its label.
	Schema model.Schema
	// Sample has the features and labels of a few training records. A module is checked and exported with them, because it may
	// reject synthetic records, such as negative token ids. Without a sample the program can only predict.
	Sample model.Batch
	// MaxRecords limits the records with which the check and the export call a module. 0 means no limit.
	// MaxStageRecords replaces it for a pipeline.
	MaxRecords, MaxStageRecords int
	// Catalog makes the program a module with the methods query and item.
	Catalog *model.CatalogSpec
	// Dir is the working directory, which contains the code.
	Dir string
	// Seed seeds the initial parameters.
	Seed uint64
	// SeparateBase means that a module's frozen tensors are to form a new base; see Program.WriteBase.
	SeparateBase bool
	// PipelineShards, if not 0, runs a module as a pipeline if the module names its stages. With several shards, the
	// module must name its stages.
	PipelineShards int
	// Evict is model.Bundle.Evict for the parameters of Outputs.
	Evict func()
	// Device is the PyTorch device on which a module computes, such as cuda:0. If it is empty, the module computes on
	// the CPU, directly in the shared memory.
	Device string
	// Threads is the number of compute threads; default 1. It is part of the numerics class.
	Threads int
	// Numerics is the job's numerics class (Layout.Numerics), if already known. The program uses it if this machine
	// supports it.
	Numerics string
	// Output receives the program's output and tracebacks, and must be safe for concurrent use. Nil means os.Stderr.
	Output io.Writer
	// Python is the interpreter for classes; default: $WEIR_PYTHON, or else python3.
	Python string
	// Venv is the environment of Program.Lock; default: that of the worker's step.
	Venv pyenv.Venv
	// Timeout bounds one request, after which the program is killed; default 15 minutes.
	Timeout time.Duration
	// Parent is the address of a fork server (plugin.ForkServer) that has imported PyTorch; default: $WEIR_PARENT.
	Parent string
}

// Program is a running model process.
type Program struct {
	cfg        Config
	process    *plugin.Process
	source     *plugin.Package
	memory     *shm.Memory  // scratch memory, passed to the process at startup
	usedBytes  int          // bytes of memory allocated to the current request
	shared     sharing      // see Share
	copyTime   atomic.Int64 // see TakeCopyTime
	base       model.Base   // see Base
	basePath   string       // see MapBase
	mappedBase []byte       // the file at basePath
	reason     string       // see Reason
	exitLogged bool         // the exit has been written to cfg.Output

	// Set by Describe:
	size       int // length of the flat parameter vector
	outputs    int
	embeddings []model.Embedding
	towers     *model.Towers
	stages     []model.Stage
	loans      []model.Loan // with all stages in one shard

	mu                   sync.Mutex // serializes the requests of ShardGradient, and guards the fields below
	openPasses, nextPass int
}

// memoryBytes bounds the data exchanged with the program. Pages are allocated only when written.
const memoryBytes = 64 << 30

// Start starts the program. It runs until Close is called or this process exits.
func Start(_ context.Context, cfg Config) (*Program, error) {
	cfg.Threads = max(cfg.Threads, 1)
	cfg.Timeout = cmp.Or(cfg.Timeout, defaultTimeout)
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
	baseBytes := min(max(p.cfg.Program.Base().Bytes, 0), model.MaxBaseBytes) // for LoadBase
	if p.memory, err = shm.NewInherited(memoryBytes + int(baseBytes)); err != nil {
		return fmt.Errorf("memory for %s: %w", p.cfg.Program.Title(), err)
	}
	capability := capabilityOf(p.cfg.Numerics)
	cfg := plugin.Config{Command: p.cfg.Program.Command, Dir: p.cfg.Dir, Output: p.cfg.Output, Memory: p.memory.File(), Venv: p.cfg.Venv}
	cfg.Environment = plugin.CommandEnvironment(os.Environ(), "", capability)
	if p.cfg.Program.Class != "" {
		if p.source, err = plugin.PythonPackage(); err != nil {
			return err
		}
		cfg.Environment = plugin.Environment(os.Environ(), plugin.PackagePath(p.source), capability)
		cfg.Command = []string{cmp.Or(p.cfg.Python, plugin.Interpreter()), "-m", "weir.training"}
		cfg.ReceivesFiles = p.cfg.IsIsolated()
		cfg.ForkServer = p.cfg.Parent
		if p.cfg.Python == "" && cfg.ForkServer == "" {
			cfg.ForkServer = os.Getenv("WEIR_PARENT")
		}
		// The fork server is fixed to this machine's default kernels, and CUDA may have cached its visible devices.
		if capability != plugin.Capability() || plugin.OverridesKernels(os.Environ()) || strings.HasPrefix(p.cfg.Device, "cuda") {
			cfg.ForkServer = ""
		}
	}
	if p.process, err = plugin.Start(cfg); err != nil {
		return fmt.Errorf("start %s: %w", strings.Join(cfg.Command, " "), err)
	}
	return nil
}

// capabilityOf returns the instruction set named in a numerics class such as "torch 2.13.0 cpu avx2 threads 1". If this
// machine does not support that instruction set, capabilityOf returns the machine's default.
func capabilityOf(numerics string) string {
	_, rest, _ := strings.Cut(numerics, " cpu ")
	if capability, _, _ := strings.Cut(rest, " "); plugin.HasCapability(capability) {
		return capability
	}
	return plugin.Capability()
}

// Probe returns the measured numerics class of a module that trains, and nil for other programs. It must follow Describe
// or Join.
func (p *Program) Probe() (*probe.Result, error) {
	if p.cfg.Program.Class == "" {
		return nil, nil
	}
	var reply struct {
		plugin.Reply
		Probe *probe.Result `json:"probe"`
	}
	err := p.call(map[string]string{"verb": "probe"}, &reply)
	return reply.Probe, err
}

// SetTimeout changes Config.Timeout for subsequent requests.
func (p *Program) SetTimeout(timeout time.Duration) { p.cfg.Timeout = timeout }

// PID returns the process ID.
func (p *Program) PID() int { return p.process.PID() }

// Close stops the program and releases its memory.
func (p *Program) Close() (err error) {
	if p.process != nil {
		err = p.process.Stop()
	}
	return errors.Join(err, p.unmapBase(), p.memory.Close(), p.source.Close())
}
