package agent

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/agent/internal/rendezvous"
	"github.com/weir-ml/weir/agent/internal/script"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/plugin"
)

// Breakpoint is where a local step enters the debugger. python/weir/_task/debugging.py is the other side.
type Breakpoint struct {
	// Step is the training step before which the process of Rank stops. Steps count from 1.
	Step uint64 `json:"step"`
	Rank uint32 `json:"rank"`
	// Snapshot has the inputs of that step for a module or a custom loop. A reproducible command needs none.
	Snapshot cas.Ref `json:"-"`
	// Replicas is the number of replicas of a module or a custom loop.
	Replicas uint32 `json:"-"`
}

// HasStopped reports whether the step's command has reached its breakpoint.
func (s *LocalStep) HasStopped() bool {
	_, err := os.Stat(filepath.Join(s.debugger, "stopped"))
	return err == nil
}

// prepareBreakpoint creates $WEIR_DEBUGGER. For a module or a custom loop, it also gives spec the command and the variables
// that a worker would use.
func (s *LocalStep) prepareBreakpoint(spec *weirv1.TaskSpec, dir string, from StepSource, variables map[string]string) error {
	at := from.Breakpoint
	s.debugger = filepath.Join(dir, "debugger")
	variables["WEIR_DEBUGGER"] = s.debugger
	if err := os.Mkdir(s.debugger, 0o700); err != nil {
		return err
	}
	content, _ := json.Marshal(at) // It has only integers.
	if err := os.WriteFile(filepath.Join(s.debugger, "breakpoint.json"), content, 0o600); err != nil {
		return err
	}
	if spec.Role == weirv1.Role_ROLE_COMMAND {
		s.notef("this machine repeats the steps before step %d without verifying them; other hardware or packages may give other weights", at.Step)
		return nil
	}
	spec.Saved = nil // The snapshot has the weights.
	if len(spec.Command) == 0 {
		spec.Command = []string{"python3", "-m", "weir.training.debugger"}
	} else {
		variables["WEIR_RANK"] = fmt.Sprint(at.Rank)
		variables["WEIR_WORLD_SIZE"] = fmt.Sprint(at.Replicas)
		variables["WEIR_SEED"] = fmt.Sprint(spec.Seed)
		variables["WEIR_EDITION"] = fmt.Sprint(spec.Edition)
		s.notef("the script resumes as it does after a failure, but without its output files")
	}
	if spec.Command[0] == "python3" {
		spec.Command[0] = plugin.Interpreter()
	}
	host := []string{kernelsVariable(pinnedKernels)}
	for _, variable := range plugin.CommandEnvironment(host, "", cmp.Or(s.capability(spec), plugin.Capability())) {
		name, value, _ := strings.Cut(variable, "=")
		if _, isSet := spec.Environment[name]; !isSet {
			variables[name] = value
		}
	}
	snapshot := cas.File{Name: "snapshot", Folder: true, Digest: at.Snapshot.Digest, Bytes: at.Snapshot.Bytes}
	return from.Fetch(snapshot, filepath.Join(s.debugger, snapshot.Name))
}

// capability is like capabilityOf, but a step can be debugged on any CPU.
func (s *LocalStep) capability(spec *weirv1.TaskSpec) string {
	capability, err := capabilityOf(spec)
	if err != nil {
		s.notef("this machine lacks the step's instruction set, so its results may differ by rounding")
	}
	return capability
}

// makeReproducible applies the plan of a reproducible command. at may be nil.
func (s *LocalStep) makeReproducible(spec *weirv1.TaskSpec, dir, library string, at *Breakpoint) (err error) {
	plan := script.PlanOf(spec)
	if plan == nil {
		return nil
	}
	if at == nil && spec.Gang.GetSize() > 1 {
		s.notef("'reproducible' is off, because one process cannot resume a gang; use --at to run all ranks up to a training step")
		return nil
	}
	if capability := s.capability(spec); capability != "" {
		s.Environment = append(s.Environment, commandKernels(spec, capability)...)
	}
	plan.Local = true
	if at != nil {
		plan.DebugAt = at.Step
	}
	s.Environment = taskenv.WithThreads(s.Environment, spec.Resources.GetCpuMillis())
	s.Environment, err = plan.Install(filepath.Join(dir, "journal"), library, s.Environment)
	if err != nil || at == nil || spec.Gang == nil {
		return err
	}
	return s.placeGang(spec, at)
}

// placeGang gives each process of a gang its rank on this machine.
func (s *LocalStep) placeGang(spec *weirv1.TaskSpec, at *Breakpoint) error {
	size := spec.Gang.Size
	if size > 1 && at.Rank >= size {
		return fmt.Errorf("there is no rank %d, because the step has %d processes", at.Rank, size)
	}
	port, err := freeMasterPort()
	if err != nil {
		return err
	}
	s.Peers = make(map[uint32][]string)
	for rank := range size {
		s.Peers[rank] = slices.Concat(s.Environment, rendezvous.LocalEnvironment(spec, rank, port, s.Environment))
	}
	own := min(at.Rank, size-1) // A single process may start all ranks, as torchrun does.
	s.Environment = s.Peers[own]
	delete(s.Peers, own)
	return nil
}
