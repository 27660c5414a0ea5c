package coordinator

import (
	"maps"
	"strings"
	"sync"

	"github.com/weir-ml/weir/coordinator/state"
)

// obstacles keeps why work does not get on, in memory only: gangs without room, as the scheduler found last, and tasks that say
// what they wait for. state.Machine.Explain makes reasons of it.
type obstacles struct {
	queue *queueBoard

	mu    sync.Mutex        // guards tasks
	tasks map[string]string // by task id
}

func newObstacles() *obstacles {
	return &obstacles{queue: newQueueBoard(), tasks: make(map[string]string)}
}

func (o *obstacles) now() state.Obstacles {
	o.mu.Lock()
	defer o.mu.Unlock()
	return state.Obstacles{Room: o.queue.now().reason, Tasks: maps.Clone(o.tasks)}
}

// noteTask takes what a task says of its obstacle; empty means that there is none any more.
func (t *term) noteTask(taskID, reason string) {
	t.obstacles.mu.Lock()
	before := t.obstacles.tasks[taskID]
	if reason == "" {
		delete(t.obstacles.tasks, taskID)
	} else {
		t.obstacles.tasks[taskID] = reason
	}
	t.obstacles.mu.Unlock()
	if reason != before {
		t.wakeWatchers(taskID)
	}
}

// wakeWatchers wakes those who show the run of a gang or task. Any run may wait for a deployment.
func (t *term) wakeWatchers(name string) {
	t.store.bulletins.queue()
	if state.OfDeployment(name) {
		t.progress.notifyAll()
		return
	}
	run, _, _ := strings.Cut(name, "/")
	t.progress.notify(run)
}
