package worker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/inference/probe"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// script is the process that runs one replica of a custom training loop; see scriptPool. It is not safe for concurrent
// use.
type script struct {
	replica   int
	process   *plugin.Process
	gpu       int // index of its GPU, if the worker has any
	memory    *shm.Memory
	request   scriptRequest // latest request, which awaits a response
	joined    bool
	startedAt time.Time
	gradients uint64 // number of gradients that the script has submitted
	// isRenumbered means that the script is starting with other indexes for its GPUs than the worker has, and keepsGPUOrder
	// that it was started after restoreGPUOrder. scriptPool.mu guards both.
	isRenumbered, keepsGPUOrder bool
	// If hasVersion is set, version is the version sent in the latest response.
	version    uint64
	hasVersion bool
	// lent locates the worker's buffers that the script uses, and is zero while it uses its own memory.
	lent lentBuffers
	// If hasGradient is set, the script has submitted the gradient of this training step.
	step        uint64
	hasGradient bool
	consumed    bool        // The worker may have added other gradients to the lent buffer.
	hasLoss     atomic.Bool // The latest gradient came with a loss.
	done        bool        // The script has left its last training loop.
}

// scriptRequest is one JSON line sent by a script.
type scriptRequest struct {
	Verb string `json:"verb"`
	// For "join": the model and optimizer, and the location of values and gradients in the shared memory. Steps is the
	// version at which the script's current loop ends; "extend" raises it.
	Tensors   []model.TensorShape `json:"tensors"`
	Optimizer optim.Spec          `json:"optimizer"`
	Steps     int                 `json:"steps"`
	Values    plugin.Region       `json:"values"`
	Gradient  plugin.Region       `json:"gradient"`
	// Averages and Reserved are as in model.Layout.
	Averages int `json:"averages"`
	Reserved int `json:"reserved"`
	// Numerics is the numerics class of a script that computes on a GPU.
	Numerics string `json:"numerics"`
	// Probe is the measured numerics class. It is not part of the public protocol.
	Probe *probe.Result `json:"probe"`
	// Shares means that the script can use the worker's buffers; see scriptResponse. It is not part of the public protocol.
	Shares bool `json:"shares"`
	// ChoosesGPU means that the script trains on another GPU than its default one. It is not part of the public protocol.
	ChoosesGPU bool `json:"chooses_gpu"`
	// Restores means that the script sends "restore" whenever it resumes.
	Restores bool `json:"restores"`
	// For "restore": the output files that the script has open for writing, and the subset of these files that must not change.
	Open []string `json:"open"`
	Busy []string `json:"busy"`
	// For "step": sums over the gradient's records. The loss is optional.
	Records int      `json:"records"`
	Loss    *float64 `json:"loss"`
	// The values that Control writes are in the shared memory at Values.
	Control *optim.Control `json:"control"`
	// Loading is the time in seconds that the script waited for this step's data, if it knows that.
	Loading float64 `json:"loading"`
	// Indices are the positions of the step's records in the script's dataset. A script may send them for the step in $WEIR_INSPECT.
	Indices []int64 `json:"indices"`
	// Nondeterministic means that the script cannot repeat its steps exactly.
	Nondeterministic bool `json:"nondeterministic"`
	// GPUUsage is the fraction of the memory of the script's GPU that all processes use, or 0 if it is unknown. It keeps its
	// value until the script sends another. It is not part of the public protocol.
	GPUUsage float64 `json:"gpu_usage"`
	// Notes are new warnings for the run.
	Notes []string `json:"notes"`
}

// scriptResponse is one JSON line sent to a script.
type scriptResponse struct {
	Version uint64 `json:"version"`
	Stop    uint64 `json:"stop,omitempty"`
	// Shared replaces the regions of "join" until the next response. The values that Control writes stay in the script's memory.
	Shared lentBuffers `json:"shared,omitzero"`
	// Again asks for the pending "step" once more, because the worker has used up the buffer that held its gradient.
	Again bool `json:"again,omitempty"`
}

// lentBuffers locates the parameters and one replica's gradient in the memory that the worker shares with local servers.
type lentBuffers struct {
	Path     string `json:"path"`
	File     uint64 `json:"file"` // distinguishes files that have had the same path
	Values   int    `json:"values"`
	Gradient int    `json:"gradient"`
}

// scriptMemory is the size of the memory that a script shares with its worker. Pages are allocated only when written.
const scriptMemory = 64 << 30

func (s *scriptPool) start(replica int) (*script, error) {
	memory, err := shm.NewInherited(scriptMemory)
	if err != nil {
		return nil, fmt.Errorf("allocate shared memory for the script: %w", err)
	}
	environment := append(slices.Clone(s.environment), "WEIR_RANK="+strconv.Itoa(replica), "WEIR_INTERRUPTED="+s.interruptedFile(replica))
	// A script that can open this path can open the worker's buffers too.
	environment = append(environment, "WEIR_MEMORY="+memory.Path())
	_ = s.user.Do(func() error { return os.Remove(s.interruptedFile(replica)) }) // It exists only if the previous script was interrupted.
	if replica == 0 {
		environment = append(environment, "WEIR_OUTPUTS="+s.outputsFile(), "WEIR_NOTES="+s.notesFile())
	}
	if replica == 0 && s.files != nil {
		variable, err := s.prepareFiles()
		if err != nil {
			return nil, errors.Join(err, memory.Close())
		}
		environment = append(environment, variable)
	}
	if fork := s.config.Fork; fork != nil && fork.Inspect > 0 {
		environment = append(environment, "WEIR_INSPECT="+strconv.FormatUint(fork.Inspect, 10))
	}
	command := slices.Clone(s.config.Command)
	if command[0] == "python3" { // Use the same interpreter as for user classes and functions.
		command[0] = plugin.Interpreter()
	}
	p := &script{replica: replica, memory: memory, startedAt: time.Now(), keepsGPUOrder: s.keepsGPUOrder}
	if s.gpus > 0 {
		p.gpu = s.leastUsedGPU(replica)
		environment, p.isRenumbered = s.withGPU(environment, p.gpu)
	}
	if p.process, err = plugin.Start(plugin.Config{
		Command: command, Dir: s.dir, Environment: environment, Output: os.Stderr, Memory: memory.File(),
	}); err != nil {
		return nil, errors.Join(Permanent(fmt.Errorf("start %s: %w", strings.Join(s.config.Command, " "), err)), memory.Close())
	}
	return p, nil
}

// omitsLoss reports whether the script of replica 0 has sent its latest gradient without a loss. s may be nil.
func (s *scriptPool) omitsLoss() bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running[0] != nil && !s.running[0].hasLoss.Load()
}

// respond sends the script of replica r the parameters of a version. They must not change until its next request.
func (s *scriptPool) respond(p *script, r *replica, response scriptResponse, parameters []float32) error {
	response.Stop = s.stop
	if p.request.Shares {
		response.Shared = buffersOf(r, parameters)
	}
	if response.Shared == (lentBuffers{}) {
		raw.Copy(p.values(), parameters)
	} else if p.lent == (lentBuffers{}) {
		p.memory.Discard()
	}
	p.lent, p.hasGradient, p.consumed = response.Shared, false, false
	resumes := !p.hasVersion || (response.Version != p.version+1 && !response.Again)
	p.version, p.hasVersion = response.Version, true
	if resumes && !p.request.Restores {
		if err := s.restoreFiles(p); err != nil {
			return err
		}
	}
	if err := p.process.Send(response); err != nil {
		return s.scriptError(p, err)
	}
	return nil
}

// buffersOf returns where a script finds the parameters and a replica's gradient. The result is zero if the buffers are
// private, as a speculator's buffers are.
func buffersOf(r *replica, parameters []float32) lentBuffers {
	valuesAt, hasValues := r.memory.Offset(raw.Bytes(parameters))
	gradientAt, hasGradient := r.memory.Offset(raw.Bytes(r.gradient))
	if !hasValues || !hasGradient {
		return lentBuffers{}
	}
	return lentBuffers{Path: r.memory.Path(), File: r.memory.FileID(), Values: valuesAt, Gradient: gradientAt}
}

// exitSuccess is the exit description of a process that succeeded.
const exitSuccess = "exit status 0"

// hasFinished reports whether a script that has exited did so successfully and without being interrupted.
func (s *scriptPool) hasFinished(p *script) bool {
	return p.process.ExitStatus() == exitSuccess && !s.isInterrupted(p)
}

func (s *scriptPool) isInterrupted(p *script) bool {
	_, err := os.Lstat(s.interruptedFile(p.replica))
	return err == nil
}

// errScriptExited is wrapped by the error for a script that has exited successfully after joining.
var errScriptExited = errors.New("exited")

// receive waits until a script sends a request that needs a response.
func (s *scriptPool) receive(p *script) error {
	defer context.AfterFunc(s.ctx, p.process.Kill)()
	for {
		end := p.request.Steps
		p.request.Verb = ""
		p.request.Records = 0
		p.request.Loss = nil
		p.request.Control = nil
		p.request.Loading = 0
		p.request.Indices = nil
		p.request.Notes = nil
		p.request.Open = nil
		p.request.Busy = nil
		if err := p.process.Receive(&p.request, 0); err != nil {
			return s.scriptError(p, err)
		}
		if err := s.addNotes(p.request.Notes); err != nil {
			return err
		}
		if p.request.Verb == "restore" && p.hasVersion {
			if err := s.restoreFiles(p); err != nil {
				return err
			}
			if err := p.process.Send(scriptResponse{Version: p.version}); err != nil {
				return s.scriptError(p, err)
			}
			continue
		}
		if p.request.Verb != "extend" || !p.joined || !s.isExtensible() {
			return nil
		}
		if p.request.Steps < end || p.request.Steps > workflow.MaxLoopSteps {
			return Permanent(fmt.Errorf("%s extends its %d training steps to %d; the total cannot shrink or exceed 2^40", p.title(), end, p.request.Steps))
		}
	}
}

// scriptError explains why communication with a script failed. A protocol violation or a voluntary exit is permanent,
// because a restarted script would repeat it; death or interruption by a signal is not.
func (s *scriptPool) scriptError(p *script, err error) error {
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	if broken := (*plugin.BrokenError)(nil); errors.As(err, &broken) && broken.Running { // The script is blocked on a response, so it would never exit.
		return Permanent(fmt.Errorf("%s %w", p.title(), err))
	}
	select {
	case <-p.process.Exited():
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
	switch exitStatus := p.process.ExitStatus(); {
	case exitStatus == exitSuccess && s.isInterrupted(p):
		return fmt.Errorf("%s stopped before it had finished, after a signal", p.title())
	case exitStatus == exitSuccess && !p.joined:
		return Permanent(fmt.Errorf("%s exited without training; it needs a loop such as 'for step in opt.steps(1000)' (see docs/guides/custom-loops.md)",
			p.title()))
	case exitStatus == exitSuccess:
		return Permanent(fmt.Errorf("%s %w before its last step (%d); a loop cannot end early, even in all replicas, "+
			"so stop between two loops instead (see 'Run one loop per epoch' in docs/guides/custom-loops.md)",
			p.title(), errScriptExited, p.request.Steps))
	case strings.HasPrefix(exitStatus, "exit status"):
		return Permanent(fmt.Errorf("%s failed (%s): %s", p.title(), exitStatus, p.process.LastOutput()))
	}
	return fmt.Errorf("%s: %w", p.title(), err)
}

func (s *script) title() string { return fmt.Sprintf("the script of replica %d", s.replica) }

func (s *script) region(index plugin.Region) []float32 {
	if index.Offset < 0 || index.Bytes < 0 || index.Offset > scriptMemory-index.Bytes || index.Offset%4 != 0 {
		return nil // The caller reports the wrong length.
	}
	return raw.Floats(s.memory.Bytes()[index.Offset:][:index.Bytes])
}

func (s *script) values() []float32   { return s.region(s.request.Values) }
func (s *script) gradient() []float32 { return s.region(s.request.Gradient) }

// layout returns what the script declared when it joined.
func (s *script) layout() model.Layout {
	return model.Layout{Tensors: s.request.Tensors, Averages: s.request.Averages, Reserved: s.request.Reserved, Numerics: s.request.Numerics}
}

// takeControl validates the control of a step and copies its writes out of the script's memory.
func (s *scriptPool) takeControl(p *script) error {
	c := p.request.Control
	if p.replica == 0 && s.loop.Optimizer.IsTorch() && (c == nil || len(c.GroupOf) == 0) {
		return fmt.Errorf("the optimizer %s requires the 'groups' and 'group_of' fields", s.loop.Optimizer.Name)
	}
	if c == nil {
		return nil
	}
	if p.replica != 0 {
		*c = optim.Control{Absent: c.Absent, Summed: c.Summed}
	}
	if c.Summed.Count > 0 && c.Summed.First < len(p.values())-p.request.Reserved {
		return errors.New("'summed' must be within the reserved values")
	}
	if len(c.GroupOf) > 0 && len(c.GroupOf) != s.numTrainable {
		return fmt.Errorf("'group_of' has %d entries, expected one per trained tensor (%d)", len(c.GroupOf), s.numTrainable)
	}
	if err := c.Validate(len(p.values())); err != nil {
		return err
	}
	for i := range c.Writes {
		w := &c.Writes[i]
		w.Values = raw.Clone(p.values()[w.First:][:w.Count])
	}
	return nil
}

func (s *script) stop() {
	_ = errors.Join(s.process.Stop(), s.memory.Close()) // The script's state is no longer needed.
}
