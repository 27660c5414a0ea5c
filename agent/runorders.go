package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/internal/device"
	"github.com/weir-ml/weir/agent/internal/dispatch"
	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/telemetry"
	"github.com/weir-ml/weir/internal/wait"
)

// Allocation describes the part of a machine that an engine has allocated to tasks.
type Allocation struct {
	// Host is the address at which other machines reach this one.
	Host string
	// Directory holds the files of these tasks only. Default: a temporary directory.
	Directory string
	// Cache is a persistent directory that the tasks on this machine share.
	Cache string
	// Environment is the machine's environment.
	Environment []string
	Version     string
	// Messages carries the agent's messages to the running tasks. If it is nil, a slot is released when its task exits.
	Messages *engine.Messages
	Logger   *slog.Logger
}

// engineVariables are passed on to commands. Engines use them to assign devices and scratch space, and users to locate
// libraries.
var engineVariables = []string{
	"CUDA_VISIBLE_DEVICES", "GPU_DEVICE_ORDINAL", "HIP_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", "ZE_AFFINITY_MASK", "NVIDIA_VISIBLE_DEVICES",
	"LD_LIBRARY_PATH", "TMPDIR",
}

// slurmGPUs returns the GPUs that Slurm has assigned to the allocation, even if no task requested them.
func slurmGPUs(environment []string) (found []device.Device) {
	for _, variable := range environment {
		name, ids, _ := strings.Cut(variable, "=")
		if (name != device.GPUVariables[0] && name != device.GPUVariables[1]) || ids == "" {
			continue
		}
		found = nil // an allocation has GPUs of one vendor, but Slurm sets both variables for AMD
		for id := range strings.SplitSeq(ids, ",") {
			found = append(found, device.Device{Kind: device.KindGPU, ID: id, AMD: name == device.GPUVariables[1]})
		}
	}
	return found
}

// errReclaimed stops tasks whose machine the engine is reclaiming.
var errReclaimed = errors.New("the engine reclaimed its node")

// errReplaced stops a task whose slot is needed for its replacement.
var errReplaced = errors.New("a replacement task is taking its slot")

// RunOrders supervises tasks on an engine's machine as an agent would, and writes their statuses to the blob store
// (EN2). It returns the exit of a task that failed and was not replaced, or nil. Canceling ctx stops the tasks.
func RunOrders(ctx context.Context, orders []Order, store blob.Store, allocation Allocation) (*weirv1.Exit, error) {
	if len(orders) == 0 {
		return nil, errors.New("no task spec was provided")
	}
	directory, remove, err := openDirectory(allocation.Directory)
	if err != nil {
		return nil, fmt.Errorf("create the task directory: %w", err)
	}
	defer remove()
	settings := orders[0].Settings // all orders come from one agent
	r := &runner{
		cfg: Config{
			Node: settings.Node, Host: allocation.Host, Storage: settings.Storage, TaskPorts: settings.TaskPorts,
			Directory: directory, Cache: allocation.Cache, Version: allocation.Version,
			Environment:  append(slices.Clone(allocation.Environment), settings.Environment...),
			TaskLogLevel: settings.LogLevel, TaskLogFormat: settings.LogFormat,
			PassVariables: engineVariables, LogLimitBytes: settings.LogLimitBytes,
			ClusterID: func() string { return settings.ClusterID },
		},
		addresses: func() []string { return settings.Coordinators },
		authority: func() string { return settings.Authority },
		store:     store, launcher: process.Local{Contained: true}, logger: allocation.Logger, telemetry: telemetry.NewTasks(),
		devices: device.NewAllocator(slurmGPUs(allocation.Environment)),
	}
	r.openWorkdirs(allocation.Cache)
	if r.ports, err = newPortTable(PortRange{}, "", nil); err != nil {
		return nil, err
	}
	defer r.startForkServer()()

	runCtx, cancelRun := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancelRun(nil)
	defer context.AfterFunc(ctx, func() { cancelRun(errReclaimed) })()
	var tasks sync.WaitGroup
	exits := make([]*weirv1.Exit, len(orders))
	failures := make([]error, len(orders))
	for i, order := range orders {
		tasks.Go(func() {
			for next := &order; next != nil && failures[i] == nil; {
				exits[i], next, failures[i] = r.runSlot(runCtx, *next, allocation.Messages)
			}
		})
	}
	tasks.Wait()
	for _, exit := range exits {
		if exit != nil {
			return exit, errors.Join(failures...)
		}
	}
	return nil, errors.Join(failures...)
}

// RejectOrders stores a failed status for each task, with the reason why it cannot run on this machine.
func RejectOrders(orders []Order, store blob.Store, reason error, logger *slog.Logger) {
	r := &runner{logger: logger}
	for _, order := range orders {
		spec, err := order.TaskSpec()
		if err != nil {
			continue // its task id is unknown
		}
		status := r.startFailure(spec, reason)
		status.Exit.Permanent = false // another machine may work
		dispatch.NewStatusWriter(store, order.Settings.Reports, spec.GetTaskId(), logger).SetStatus(status)
	}
}

const (
	// The inbox is polled every messageInterval while a task runs, and every replacementInterval while its slot is
	// empty.
	messageInterval     = 5 * time.Second
	replacementInterval = 500 * time.Millisecond
	// replacementTimeout is how long an empty slot is kept. The rest of the gang waits for the replacement, which
	// usually arrives within a second.
	replacementTimeout = 2 * time.Minute
)

// runSlot runs one task in a slot. It returns the order of the task that replaces this task, if any. Otherwise it returns
// the task's exit if the task ended in TASK_STATE_LOST, which covers every abnormal termination.
func (r *runner) runSlot(ctx context.Context, order Order, messages *engine.Messages) (lostExit *weirv1.Exit, next *Order, err error) {
	spec, err := order.TaskSpec()
	if err != nil {
		return nil, nil, err
	}
	statusWriter := dispatch.NewStatusWriter(r.store, order.Settings.Reports, spec.GetTaskId(), r.logger)
	onStatus := func(status *weirv1.TaskStatus) {
		if status.GetState() == weirv1.TaskState_TASK_STATE_LOST {
			lostExit = status.GetExit()
		}
		statusWriter.SetStatus(status)
	}
	if messages == nil {
		r.run(ctx, spec, onStatus, statusWriter.SetCheckpoint)
		return lostExit, nil, nil
	}
	taskCtx, end := context.WithCancelCause(ctx)
	inbox := messages.Inbox(spec.GetTaskId())
	var replacement []byte
	var wg sync.WaitGroup
	wg.Go(func() { replacement = r.awaitReplacement(taskCtx, inbox, messageInterval, func() { end(errReplaced) }) })
	r.run(taskCtx, spec, onStatus, statusWriter.SetCheckpoint)
	replaced := context.Cause(taskCtx) == errReplaced
	end(nil)
	wg.Wait()
	if replacement == nil && (lostExit != nil || replaced) {
		waitCtx, stop := context.WithTimeout(ctx, replacementTimeout)
		defer stop()
		replacement = r.awaitReplacement(waitCtx, inbox, replacementInterval, func() {})
	}
	if ctx.Err() != nil {
		return lostExit, nil, nil
	}
	if replacement == nil {
		if replacement, err = inbox.Close(ctx); err != nil {
			r.logger.Warn("cannot release the task's slot", "task", spec.GetTaskId(), "error", err)
		}
	}
	if replacement == nil {
		return lostExit, nil, nil
	}
	orders, err := ReadOrders(bytes.NewReader(replacement))
	if err == nil && (len(orders) != 1 || len(orders[0]) != 1) {
		err = errors.New("expected exactly one task spec")
	}
	if err != nil {
		return lostExit, nil, fmt.Errorf("read the spec of the task that replaces task %s: %w", spec.GetTaskId(), err)
	}
	return nil, &orders[0][0], nil
}

// awaitReplacement polls an inbox and returns the order of a replacement task, or nil if ctx is canceled. It calls stop
// when the current task must stop.
func (r *runner) awaitReplacement(ctx context.Context, inbox *engine.Inbox, interval time.Duration, stop func()) []byte {
	for wait.Sleep(ctx, interval) {
		end, replacement, err := inbox.Poll(ctx)
		if err != nil && ctx.Err() == nil {
			r.logger.Debug("cannot read messages from the agent", "error", err)
		}
		if end {
			stop()
		}
		if replacement != nil {
			return replacement
		}
	}
	return nil
}
