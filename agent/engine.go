package agent

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/internal/dispatch"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/wait"
)

// newDispatcher returns a dispatcher that runs this agent's tasks on an engine.
func (a *Agent) newDispatcher(e engine.Engine) *dispatch.Dispatcher {
	root := dispatch.StatusRoot(a.cfg.Node)
	return dispatch.New(dispatch.Config{
		Engine: e, Store: a.store, Logger: a.logger, StatusRoot: root,
		NewTask: func(spec *weirv1.TaskSpec) (engine.Task, error) {
			return a.newEngineTask(spec, root, e.Isolation().Proxy)
		},
		OnStatus: a.setEngineStatus, OnWait: a.setWaitReason, HasLeader: a.connected.Load,
	})
}

// setEngineStatus records the status of a task that runs on the engine.
func (a *Agent) setEngineStatus(status *weirv1.TaskStatus) {
	a.mu.Lock()
	t := a.tasks[status.GetTaskId()]
	if t != nil && status.GetSaved() != nil {
		t.checkpoint = status.Saved
	}
	a.mu.Unlock()
	if t != nil {
		a.setStatus(t, status)
	}
}

// setWaitReason queues a report of why a task is waiting in the engine. An empty reason clears it.
func (a *Agent) setWaitReason(taskID, reason string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.waitReasons[taskID], a.unreportedWaits[taskID] = reason, true
	if reason == "" {
		delete(a.waitReasons, taskID)
	}
	wait.Notify(a.reportPending)
}

// capacityInterval is how often the engine's capacity is polled.
const capacityInterval = 30 * time.Second

// runEngine implements Run for a node that represents an engine. It stops no task when it returns; the next agent
// adopts them all.
func (a *Agent) runEngine(ctx context.Context) error {
	connCtx, disconnect := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer disconnect()
	wg.Go(func() { a.dispatcher.Watch(connCtx) })
	found, err := a.dispatcher.Discover(ctx)
	if ctx.Err() != nil {
		return nil
	} else if err != nil {
		return err
	}
	a.mu.Lock()
	for _, id := range found {
		a.adoptEngineTask(id)
	}
	a.mu.Unlock()
	if !a.refreshCapacity(ctx) {
		return nil
	}
	wg.Go(func() { a.dispatcher.Run(connCtx) })
	wg.Go(func() { a.maintainStream(connCtx) })
	for a.refreshCapacity(ctx) {
		wait.Sleep(ctx, capacityInterval)
	}
	return nil
}

// adoptEngineTask adopts a task that an earlier agent submitted. The caller holds a.mu.
func (a *Agent) adoptEngineTask(id string) {
	spec := &weirv1.TaskSpec{TaskId: id}
	if parts := strings.Split(id, "/"); len(parts) == 6 {
		spec.Role = weirv1.Role(weirv1.Role_value["ROLE_"+strings.ToUpper(parts[3])])
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	a.tasks[id] = &task{spec: spec, cancel: cancel, done: make(chan struct{})}
	a.dispatcher.Adopt(ctx, spec)
	a.logger.Info("reattached to task", "task", id)
}

// refreshCapacity fetches the engine's capacity, with retries, and returns false if ctx is canceled. A change makes the
// node register again.
func (a *Agent) refreshCapacity(ctx context.Context) bool {
	for warned := false; ; {
		capacity, err := a.cfg.Engine.Capacity(ctx)
		if ctx.Err() != nil {
			return false
		}
		if err == nil {
			a.mu.Lock()
			defer a.mu.Unlock()
			if a.engineCapacity == nil || !proto.Equal(a.engineCapacity.Total, capacity.Total) || !proto.Equal(a.engineCapacity.Largest, capacity.Largest) {
				a.engineCapacity = &capacity
				wait.Notify(a.reportPending)
			}
			return true
		}
		if !warned {
			warned = true
			a.logger.Warn("cannot get the engine's capacity", "engine", a.cfg.Engine.Name(), "error", err)
		}
		if !wait.Sleep(ctx, dispatch.RetryInterval) {
			return false
		}
	}
}

// addEngineInfo adds the engine's capacity and labels to hello. The caller holds a.mu.
func (a *Agent) addEngineInfo(hello *weirv1.NodeHello) {
	hello.Node.Capacity = a.engineCapacity.Total
	hello.LooksForFiles = false // the engine's machines may have other files than this one
	hello.Node.Engine = a.cfg.Engine.Name()
	hello.Node.Largest = a.engineCapacity.Largest
	hello.Node.Labels = make(map[string]string)
	maps.Copy(hello.Node.Labels, a.engineCapacity.Labels)
	maps.Copy(hello.Node.Labels, a.cfg.Labels) // configured labels take precedence
	if a.engineCapacity.RunsImages {
		hello.Node.Labels[edition.ImagesLabel] = "yes"
	}
	a.reportedCapacity = a.engineCapacity
	for id := range a.waitReasons {
		a.unreportedWaits[id] = true
	}
}

// isolatesRuns reports whether user code is kept from the store's credentials, by user ids or by the engine.
func (a *Agent) isolatesRuns() bool {
	if a.cfg.Engine != nil {
		return a.cfg.Engine.Isolation().Gap == ""
	}
	return a.users != nil
}

// checkEngine returns the finding for 'weir doctor --cluster' that describes what user code on the engine can access.
func (a *Agent) checkEngine() *weirv1.Examined {
	finding := &weirv1.Examined{Check: "sandbox", State: enroll.Warning}
	if gap := a.cfg.Engine.Isolation().Gap; gap != "" {
		finding.Text = "runs are not isolated: " + gap
		return finding
	}
	finding.State = enroll.OK
	finding.Text = "a step's container has no credentials, and reaches only the data of its run"
	return finding
}

// errCapacityChanged ends a stream whose hello has an outdated capacity.
var errCapacityChanged = errors.New("the engine's capacity changed")

// checkCapacity returns errCapacityChanged if the node must register again.
func (a *Agent) checkCapacity() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.engineCapacity != a.reportedCapacity {
		return errCapacityChanged
	}
	return nil
}

// capacity returns the resources that this node offers to tasks.
func (a *Agent) capacity() *weirv1.Resources {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.engineCapacity != nil {
		return a.engineCapacity.Total
	}
	return a.cfg.Resources
}
