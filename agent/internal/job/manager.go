package job

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// receivedOrder is an order and its arrival time. The remaining time in the order is relative to the arrival time.
type receivedOrder struct {
	*weirv1.JobOrder
	receivedAt time.Time
}

// Manager holds the state that the jobs of a node share. It routes the leader's orders to them, and keeps the orders of
// jobs that have not started yet. The zero value is ready for concurrent use.
type Manager struct {
	tools slurmTools
	// numTasks counts the step tasks of all jobs.
	numTasks atomic.Int32

	mu      sync.Mutex // guards the fields below, and serializes the delivery of orders
	orders  map[string]receivedOrder
	running map[string]*Job
}

// Apply records and delivers the job orders for the tasks for which known returns true. In a full update, a job without
// an order gets an empty one.
func (m *Manager) Apply(order *weirv1.NodeOrder, known func(taskID string) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	updates := make(map[string]*weirv1.JobOrder)
	if !order.GetOnlyChanges() {
		for id := range m.orders {
			updates[id] = nil
		}
	}
	for _, o := range order.GetJobs() {
		if known(o.GetTaskId()) {
			updates[o.TaskId] = o
		}
	}
	for id, o := range updates {
		if m.orders == nil {
			m.orders = make(map[string]receivedOrder)
		}
		m.orders[id] = receivedOrder{cmp.Or(o, new(weirv1.JobOrder)), time.Now()}
		if j := m.running[id]; j != nil {
			j.applyOrder(m.orders[id])
		}
	}
}

// register adds a started job and delivers its pending order.
func (m *Manager) register(j *Job) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running == nil {
		m.running = make(map[string]*Job)
	}
	m.running[j.spec.TaskId] = j
	if order, ok := m.orders[j.spec.TaskId]; ok {
		j.applyOrder(order)
	}
}

func (m *Manager) unregister(j *Job) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.running, j.spec.TaskId)
}

// Forget drops the order of a task whose exit the leader has recorded.
func (m *Manager) Forget(taskID string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.orders, taskID)
}
