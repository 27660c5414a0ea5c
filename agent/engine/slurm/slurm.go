// Package slurm runs a node's tasks as jobs of a Slurm cluster, as an unprivileged user.
//
// A gang is one job, so Slurm allocates resources to all of its tasks or to none. Slurm tasks are equal in size and
// Weir's are not, so small tasks share a unit; see pack. One job step starts `weir task run` in every unit. A job's
// comment lists its tasks, so the next agent needs no other state to find them.
//
// Start with New. The package runs Slurm's commands (sbatch, squeue, scancel, sinfo, scontrol), which are more stable
// than its APIs.
package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// Config specifies how jobs are submitted. An empty field leaves the choice to Slurm.
type Config struct {
	// Node is the name of the Weir node that represents Slurm. Jobs of other nodes are ignored.
	Node string
	// Program is the path of the Weir binary on Slurm's machines.
	Program string
	// Partition, Account and QOS apply to all jobs.
	Partition, Account, QOS string
	// Options are added to every sbatch, such as "--time=2-0".
	Options []string
	// Store carries the messages that start a replacement task inside an existing job. Default: each replacement is a
	// new job.
	Store blob.Store
	// Limit bounds the total resources of all jobs.
	Limit *weirv1.Resources
	// Logger receives the engine's log. Default: none.
	Logger *slog.Logger
}

// Engine implements engine.Engine for Slurm.
type Engine struct {
	cfg Config
	// run runs a Slurm command. Tests replace it.
	run func(ctx context.Context, input, name string, arguments ...string) (string, error)

	mu sync.Mutex // guards the fields below
	// removed is the set of tasks that must stop, by job id.
	removed map[string]map[string]bool
	// machine is the size of the largest machine, as of the last call to Capacity.
	machine size
	// keys caches the message keys of running jobs, by job id.
	keys map[string][]byte
	// refresh is closed and replaced to make Watch poll immediately.
	refresh chan struct{}
}

// New returns an engine. It fails if Slurm's commands are not on the PATH.
func New(cfg Config) (*Engine, error) {
	if cfg.Node == "" || cfg.Program == "" {
		return nil, errors.New("slurm: the node name and the path of the task executable are required")
	}
	for _, program := range []string{"sbatch", "squeue", "scancel", "sinfo", "scontrol"} {
		if _, err := exec.LookPath(program); err != nil {
			return nil, fmt.Errorf("slurm: %s not found on this machine; start the agent on a login node", program)
		}
	}
	cfg.Node = strings.Map(func(c rune) rune { // it must be a single word in comments and scripts
		if strings.ContainsRune("-_.", c) || ('0' <= c && c <= '9') || ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') {
			return c
		}
		return '-'
	}, cfg.Node)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	// The partition also determines the node's capacity, so it is not enough that sbatch reads the variable.
	cfg.Partition = cmp.Or(cfg.Partition, os.Getenv("SBATCH_PARTITION"))
	if names := ignoredVariables(os.Environ()); len(names) > 0 {
		cfg.Logger.Warn("ignoring sbatch variables that conflict with the jobs of this agent", "variables", names)
	}
	return &Engine{cfg: cfg, run: runCommand, removed: make(map[string]map[string]bool), keys: make(map[string][]byte), refresh: make(chan struct{})}, nil
}

// Name returns "slurm".
func (*Engine) Name() string { return "slurm" }

// Isolation implements engine.Engine. All jobs belong to one Unix user, so nothing can be hidden from a job.
func (*Engine) Isolation() engine.Isolation {
	return engine.Isolation{Gap: "all jobs run as the agent's user, so their code can read the store's credentials and the data of all teams; " +
		"let only teams that trust each other submit runs"}
}

// commandTimeout bounds a Slurm command. A busy controller responds slowly.
const commandTimeout = time.Minute

// runCommand runs a Slurm command and returns its standard output. An error includes the command's message.
func runCommand(ctx context.Context, input, name string, arguments ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	command := exec.CommandContext(ctx, name, arguments...)
	command.Stdin = strings.NewReader(input)
	command.Env = environment(os.Environ())
	var stderr strings.Builder
	command.Stderr = &stderr
	output, err := command.Output()
	if err == nil {
		return string(output), nil
	}
	if ctx.Err() == context.DeadlineExceeded {
		return "", fmt.Errorf("%s is not responding", name)
	}
	return "", fmt.Errorf("%s: %s", name, summarizeStderr(stderr.String(), err))
}

// Remove stops tasks. A job is canceled once all of its tasks have been removed.
func (e *Engine) Remove(ctx context.Context, taskIDs ...string) error {
	jobs, err := e.listJobs(ctx)
	if err != nil {
		return err
	}
	requested := make(map[string]bool, len(taskIDs))
	for _, id := range taskIDs {
		requested[id] = true
	}
	var cancelled []string
	stopped := make(map[string]job) // tasks whose jobs keep running
	e.mu.Lock()
	for _, job := range jobs {
		removed := e.removed[job.id]
		if removed == nil {
			removed = make(map[string]bool)
		}
		allRemoved := true
		for _, id := range job.tasks {
			removed[id] = removed[id] || requested[id]
			allRemoved = allRemoved && removed[id]
		}
		e.removed[job.id] = removed
		if allRemoved && !job.hasEnded() {
			cancelled = append(cancelled, job.id)
		} else if !allRemoved && job.state == "RUNNING" {
			for _, id := range job.tasks {
				if requested[id] {
					stopped[id] = job
				}
			}
		}
	}
	e.mu.Unlock()
	for id, job := range stopped {
		if messages := e.messagesOf(ctx, job); messages != nil {
			err = errors.Join(err, messages.Stop(ctx, id))
		}
	}
	if len(cancelled) == 0 {
		return err
	}
	defer e.triggerPoll()
	_, cancelErr := e.run(ctx, "", "scancel", cancelled...)
	return errors.Join(err, cancelErr)
}

// triggerPoll makes Watch poll Slurm immediately.
func (e *Engine) triggerPoll() {
	e.mu.Lock()
	defer e.mu.Unlock()
	close(e.refresh)
	e.refresh = make(chan struct{})
}
