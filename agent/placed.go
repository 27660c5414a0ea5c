package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/telemetry"
)

// Place is a part of a machine that an engine has given to tasks.
type Place struct {
	// Host is where other machines reach it.
	Host string
	// Directory is for the files of the tasks alone. Default: a new one that goes with them.
	Directory string
	// Cache is for what tasks on this machine share, and outlives them.
	Cache string
	// Environment is that of the machine.
	Environment []string
	Version     string
	// Letters reach the tasks while they run; nil if none do. Then places are given back with the end of their tasks.
	Letters *engine.Letters
	Logger  *slog.Logger
}

// handedOn are variables by which an engine tells processes what they have of a machine, and people theirs which libraries there are.
var handedOn = []string{
	"CUDA_VISIBLE_DEVICES", "GPU_DEVICE_ORDINAL", "HIP_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", "ZE_AFFINITY_MASK", "NVIDIA_VISIBLE_DEVICES",
	"LD_LIBRARY_PATH", "TMPDIR",
}

// gpusIn returns the GPUs that Slurm gives to a place, which tasks with and without a need for them may share.
func gpusIn(environment []string) (found []Device) {
	for _, variable := range environment {
		name, ids, _ := strings.Cut(variable, "=")
		if name != gpuVariables[0] && name != gpuVariables[1] || ids == "" {
			continue
		}
		found = nil // a place has one kind, and Slurm sets the variables of both for AMD's
		for id := range strings.SplitSeq(ids, ",") {
			found = append(found, Device{Kind: KindGPU, ID: id, AMD: name == gpuVariables[1]})
		}
	}
	return found
}

// errTaken ends tasks whose engine takes their machine away.
var errTaken = errors.New("the engine reclaimed its node")

// errReplaced ends tasks whose place goes to others.
var errReplaced = errors.New("a replacement task is taking its slot")

// RunOrders does for tasks what the agent of a node does for its own, and leaves their statuses in the store. It returns the exit of one
// that was lost and had no successor, or nil. The end of ctx ends the tasks.
func RunOrders(ctx context.Context, orders []Order, store blob.Store, place Place) (*weirv1.Exit, error) {
	if len(orders) == 0 {
		return nil, errors.New("no task spec was provided")
	}
	directory, remove, err := openDirectory(place.Directory)
	if err != nil {
		return nil, fmt.Errorf("create the task directory: %w", err)
	}
	defer remove()
	settings := orders[0].Settings // all are of one agent
	r := &runner{
		cfg: Config{
			Node: settings.Node, Host: place.Host, Storage: settings.Storage, TaskPorts: settings.TaskPorts, Directory: directory, Cache: place.Cache, Version: place.Version,
			Environment: append(slices.Clone(place.Environment), settings.Environment...), TaskLogLevel: settings.LogLevel, TaskLogFormat: settings.LogFormat,
			Given: handedOn, LogLimitBytes: settings.LogLimitBytes,
		},
		addresses: func() []string { return settings.Coordinators },
		authority: func() string { return settings.Authority },
		store:     store, launcher: Processes{}, logger: place.Logger, records: telemetry.NewTasks(),
		copies:  &copies{folder: filepath.Join(place.Cache, "files"), objects: cas.In(store)},
		devices: newDevices(gpusIn(place.Environment)),
	}
	if r.ports, err = newPorts(PortRange{}, "", nil); err != nil {
		return nil, err
	}
	defer r.keepParent()()

	ending, end := context.WithCancelCause(context.WithoutCancel(ctx))
	defer end(nil)
	defer context.AfterFunc(ctx, func() { end(errTaken) })()
	var tasks sync.WaitGroup
	exits, failures := make([]*weirv1.Exit, len(orders)), make([]error, len(orders))
	for i, order := range orders {
		tasks.Go(func() {
			for next := &order; next != nil && failures[i] == nil; {
				exits[i], next, failures[i] = r.occupy(ending, *next, place.Letters)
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

// RefuseOrders says in the store why tasks cannot run on this machine.
func RefuseOrders(orders []Order, store blob.Store, reason error, logger *slog.Logger) {
	r := &runner{logger: logger}
	for _, order := range orders {
		spec := new(weirv1.TaskSpec)
		if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(order.Spec, spec); err != nil {
			continue // nobody knows whose it is
		}
		status := r.refused(spec, reason)
		status.Exit.Permanent = false // another machine may do
		openReports(store, reportsOf(order.Settings.Reports, spec.GetTaskId()), logger).tell(status)
	}
}

const (
	// letterPause is the time between two looks for letters while a task runs, and successorPause while its place is free.
	letterPause    = 5 * time.Second
	successorPause = 500 * time.Millisecond
	// successorPatience is how long a place stays free. The rest of its gang waits for the successor, and usually gets it within a second.
	successorPatience = 2 * time.Minute
)

// occupy carries one task. It returns its exit if it was lost, and the order of its successor if its place goes to one.
func (r *runner) occupy(ctx context.Context, order Order, letters *engine.Letters) (lost *weirv1.Exit, next *Order, err error) {
	spec := new(weirv1.TaskSpec)
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(order.Spec, spec); err != nil {
		return nil, nil, fmt.Errorf("read the task spec: %w", err)
	}
	said := openReports(r.store, reportsOf(order.Settings.Reports, spec.GetTaskId()), r.logger)
	tell := func(status *weirv1.TaskStatus) {
		if status.GetState() == weirv1.TaskState_TASK_STATE_LOST {
			lost = status.GetExit()
		}
		said.tell(status)
	}
	if letters == nil {
		r.run(ctx, spec, tell, said.keep)
		return lost, nil, nil
	}
	running, end := context.WithCancelCause(ctx)
	box := letters.Box(spec.GetTaskId())
	var successor []byte
	var reading sync.WaitGroup
	reading.Go(func() { successor = r.awaitLetter(running, box, letterPause, func() { end(errReplaced) }) })
	r.run(running, spec, tell, said.keep)
	replaced := context.Cause(running) == errReplaced
	end(nil)
	reading.Wait()
	if successor == nil && (lost != nil || replaced) {
		waiting, stop := context.WithTimeout(ctx, successorPatience)
		defer stop()
		successor = r.awaitLetter(waiting, box, successorPause, func() {})
	}
	if ctx.Err() != nil {
		return lost, nil, nil
	}
	if successor == nil {
		if successor, err = box.Close(ctx); err != nil {
			r.logger.Warn("cannot release the task's slot", "task", spec.GetTaskId(), "error", err)
		}
	}
	if successor == nil {
		return lost, nil, nil
	}
	values, err := ReadOrders(bytes.NewReader(successor))
	if err == nil && (len(values) != 1 || len(values[0]) != 1) {
		err = errors.New("expected exactly one task spec")
	}
	if err != nil {
		return lost, nil, fmt.Errorf("read the spec of the task that replaces task %s: %w", spec.GetTaskId(), err)
	}
	return nil, &values[0][0], nil
}

// awaitLetter returns the order of a successor, or nil when ctx ends. stop is called when the task shall end.
func (r *runner) awaitLetter(ctx context.Context, box *engine.Box, pause time.Duration, stop func()) []byte {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
		end, successor, err := box.Look(ctx)
		if err != nil && ctx.Err() == nil {
			r.logger.Debug("cannot read messages from the agent", "error", err)
		}
		if end {
			stop()
		}
		if successor != nil {
			return successor
		}
	}
}
