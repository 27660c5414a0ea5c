// Package engine defines how an agent submits tasks to an external scheduler, such as Kubernetes or Slurm.
//
// Weir's scheduler sees an engine as one large node. That node's agent (agent.Config.Engine) talks to the leader like
// any other, submits whole gangs, and reports the status of their tasks. On the engine's machines, `weir task run`
// supervises each process as an agent would: it creates the work directory, fetches files, uploads the log, outputs and
// checkpoints, and writes the TaskStatus to the blob store for the agent. An engine therefore only submits, stops and
// watches tasks, and supplies reasons.
//
// Jobs keep running without the agent, and the next agent discovers them with Watch. Start with Engine.
package engine

import (
	"context"
	"errors"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// ErrRefused is wrapped by the errors of Submit that a retry cannot fix, such as an unknown account.
var ErrRefused = errors.New("refused")

// StorageVariable passes `weir task run` the bytes that its checkpoint directory may hold. An engine sets it if it evicts a task
// that exceeds them, instead of failing the write.
const StorageVariable = "WEIR_STORAGE_LIMIT_BYTES"

// Engine is an external scheduler that runs tasks. Its methods are safe for concurrent use.
type Engine interface {
	// Name returns the kind of engine: "slurm" or "kubernetes".
	Name() string
	// Isolation describes how the engine separates user code from the cluster's credentials. It does not change.
	Isolation() Isolation
	// Capacity returns the resources that the engine could allocate to this node's tasks, whether or not they are free,
	// since gangs can wait in its queue. It is polled periodically.
	Capacity(ctx context.Context) (Capacity, error)
	// Submit requests resources for all tasks of a gang, or for none. It returns when the engine has accepted the
	// request; the tasks may start much later. It is idempotent. The replacement for a lost task is submitted as a
	// separate gang.
	Submit(ctx context.Context, gang Gang) error
	// Remove stops tasks, with the grace periods in their specs, and deletes the engine's records of finished ones. It
	// ignores unknown ids, and does not wait for the tasks to exit.
	Remove(ctx context.Context, taskIDs ...string) error
	// Watch calls update with all of this node's tasks that the engine knows: immediately, after each change, and every
	// few seconds. It may report less often while no task is waiting or running. It returns when ctx is canceled or the
	// engine does not respond. If a task is missing from the list long after it was submitted, it is considered gone.
	Watch(ctx context.Context, update func([]TaskInfo)) error
}

// Isolation describes what user code on an engine can reach.
type Isolation struct {
	// Proxy is the store URL at which a task finds `weir task proxy`. The engine runs the proxy beside the task, but
	// isolated from it (EN5). If Proxy is empty, each task holds the store's credentials.
	Proxy string
	// Gap explains why user code can reach the data of other teams, and how to prevent that. It is empty if user code has
	// no such access.
	Gap string
}

// Capacity describes the resources that an engine can allocate.
type Capacity struct {
	// Total is the sum over all machines, within this user's limits.
	Total *weirv1.Resources
	// Largest is the most that one task can request, or nil if that is unknown.
	Largest *weirv1.Resources
	// Labels are matched against a step's "where" selector.
	Labels map[string]string
	// RunsImages is set if Submit honors TaskSpec.image.
	RunsImages bool
}

// Gang is a set of tasks that start together.
type Gang struct {
	// Name is a display name such as "digits-7-train", of at most 40 lower-case letters, digits and dashes. It is not
	// unique.
	Name  string
	Tasks []Task
}

// Task is one process of a gang.
type Task struct {
	// Spec has the task's id, resource request and grace period.
	Spec *weirv1.TaskSpec
	// Order is the input of `weir task run`, as one JSON value. It contains secrets. The command reads it from the
	// --order file or from standard input, and runs several tasks if it gets several values.
	Order []byte
	// ProxySettings is the content of the --settings file of `weir task proxy`, if the engine runs a proxy. In that case,
	// the store's credentials are in ProxySettings instead of Order.
	ProxySettings []byte
}

// State is the state of a task in the engine.
type State int

const (
	// Waiting tasks have not started on a machine yet.
	Waiting State = iota
	// Running tasks have started on a machine.
	Running
	// Gone tasks have finished or lost their machine.
	Gone
)

// TaskInfo is the engine's view of a task.
type TaskInfo struct {
	TaskID string
	State  State
	// Reason is the engine's reason why the task is waiting or gone, such as "Priority" or "Preempted". It may be
	// empty.
	Reason string
	// Exit is set if the task is gone. It is used when the task could not store a final status. WithNode means that the
	// engine reclaimed the machine, which is not the task's fault.
	Exit *weirv1.Exit
	// Machine names the machine that runs the task, for display.
	Machine string
}
