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
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// newDispatcher returns a dispatcher that runs this agent's tasks on an engine.
func (a *Agent) newDispatcher(e engine.Engine) *dispatcher {
	root := reportsRoot(a.cfg.Node)
	return &dispatcher{
		engine: e, store: a.store, logger: a.logger, reports: root,
		order:   func(spec *weirv1.TaskSpec) ([]byte, error) { return a.runner.order(spec, root) },
		tell:    a.tellDistant,
		waits:   a.tellWaiting,
		led:     a.connected.Load,
		news:    make(chan struct{}, 1),
		charges: make(map[string]*charge),
		leaving: make(map[string]time.Time),
	}
}

// setEngineStatus records the status of a task that runs on the engine.
func (a *Agent) tellDistant(status *weirv1.TaskStatus) {
	a.mu.Lock()
	t := a.tasks[status.GetTaskId()]
	if t != nil && status.GetSaved() != nil {
		t.saved = status.Saved
	}
	a.mu.Unlock()
	if t != nil {
		a.tell(t, status)
	}
}

// setWaitReason queues a report of why a task is waiting in the engine. An empty reason clears it.
func (a *Agent) tellWaiting(taskID, reason string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.reasons[taskID], a.waiting[taskID] = reason, true
	if reason == "" {
		delete(a.reasons, taskID)
	}
	wake(a.news)
}

// capacityInterval is how often the engine's capacity is polled.
const roomEvery = 30 * time.Second

// runEngine implements Run for a node that represents an engine. It stops no task when it returns; the next agent
// adopts them all.
func (a *Agent) runEngine(ctx context.Context) error {
	connected, disconnect := context.WithCancel(ctx)
	defer disconnect()
	var work sync.WaitGroup
	defer work.Wait()
	defer disconnect()
	work.Go(func() { a.dispatcher.watch(connected) })
	found, err := a.dispatcher.find(ctx)
	if ctx.Err() != nil {
		return nil
	} else if err != nil {
		return err
	}
	a.mu.Lock()
	for _, id := range found {
		a.findAgain(id)
	}
	a.mu.Unlock()
	if !a.askRoom(ctx) {
		return nil
	}
	work.Go(func() { a.dispatcher.run(connected) })
	work.Go(func() { a.keepConnected(connected) })
	for a.askRoom(ctx) {
		select {
		case <-ctx.Done():
		case <-time.After(roomEvery):
		}
	}
	return nil
}

// adoptEngineTask adopts a task that an earlier agent submitted. The caller holds a.mu.
func (a *Agent) findAgain(id string) {
	spec := &weirv1.TaskSpec{TaskId: id}
	if parts := strings.Split(id, "/"); len(parts) == 6 {
		spec.Role = weirv1.Role(weirv1.Role_value["ROLE_"+strings.ToUpper(parts[3])])
	}
	ctx, end := context.WithCancelCause(context.Background())
	a.tasks[id] = &task{spec: spec, end: end, gone: make(chan struct{})}
	a.dispatcher.resume(ctx, spec)
	a.logger.Info("reattached to task", "task", id)
}

// refreshCapacity fetches the engine's capacity, with retries, and returns false if ctx is canceled. A change makes the
// node register again.
func (a *Agent) askRoom(ctx context.Context) bool {
	for said := false; ; {
		room, err := a.dispatcher.engine.Room(ctx)
		if ctx.Err() != nil {
			return false
		}
		if err == nil {
			a.mu.Lock()
			defer a.mu.Unlock()
			if a.room == nil || !proto.Equal(a.room.Capacity, room.Capacity) || !proto.Equal(a.room.Largest, room.Largest) {
				a.room = &room
				wake(a.news)
			}
			return true
		}
		if !said {
			said = true
			a.logger.Warn("cannot get the engine's capacity", "engine", a.dispatcher.engine.Name(), "error", err)
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(enginePause):
		}
	}
}

// addEngineInfo adds the engine's capacity and labels to hello. The caller holds a.mu.
func (a *Agent) introduceEngine(hello *weirv1.NodeHello) {
	hello.Node.Capacity = a.room.Capacity
	hello.LooksForFiles = false // the engine's machines may have other files than this one
	hello.Node.Engine, hello.Node.Largest = a.dispatcher.engine.Name(), a.room.Largest
	hello.Node.Labels = make(map[string]string)
	maps.Copy(hello.Node.Labels, a.room.Labels)
	maps.Copy(hello.Node.Labels, a.cfg.Labels) // configured labels take precedence
	a.toldRoom = a.room
	for id := range a.reasons {
		a.waiting[id] = true
	}
}

// errCapacityChanged ends a stream whose hello has an outdated capacity.
var errNewRoom = errors.New("the engine's capacity changed")

// checkCapacity returns errCapacityChanged if the node must register again.
func (a *Agent) checkRoom() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.room != a.toldRoom {
		return errNewRoom
	}
	return nil
}

// capacity returns the resources that this node offers to tasks.
func (a *Agent) capacity() *weirv1.Resources {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.room != nil {
		return a.room.Capacity
	}
	return a.cfg.Resources
}
