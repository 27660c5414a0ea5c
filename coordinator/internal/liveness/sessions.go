package liveness

import (
	"maps"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
)

// Sessions knows which tasks are in touch with this leader.
type Sessions struct {
	mu sync.Mutex // guards the fields below
	// streams counts the open ones by task; a task that joins again may have two for a moment.
	streams map[string]int
	// left is when the last stream of a task ended.
	left map[string]time.Time
}

func newSessions() *Sessions {
	return &Sessions{streams: make(map[string]int), left: make(map[string]time.Time)}
}

// Open records that a task has opened a stream.
func (p *Sessions) Open(taskID string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.streams[taskID]++
	delete(p.left, taskID)
}

// Close records that a stream of a task has ended.
func (p *Sessions) Close(taskID string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.streams[taskID]--; p.streams[taskID] == 0 {
		delete(p.streams, taskID)
		p.left[taskID] = time.Now()
	}
}

// absentSince returns when a task was last in touch, and false if it is now. One that this leader never heard of counts from
// the start given.
func (p *Sessions) absentSince(taskID string, started time.Time) (time.Time, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.streams[taskID] > 0 {
		return time.Time{}, false
	}
	if left, ok := p.left[taskID]; ok {
		return left, true
	}
	return started, true
}

// isConnected reports whether a task speaks to this leader.
func (p *Sessions) isConnected(taskID string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.streams[taskID] > 0
}

// isUnreachable reports whether a task has left this leader and stays away, as one does that hangs or was cut off. Most come back at once.
func (p *Sessions) isUnreachable(taskID string) bool {
	left, absent := p.absentSince(taskID, time.Now())
	return absent && time.Since(left) > ShortSilence
}

// MarkUnreachable takes replicas that are mute out of those that answer, though the state has them until they are replaced.
func (p *Sessions) MarkUnreachable(deployment *weirv1.Deployment) {
	for i, task := range deployment.Tasks {
		if p.isUnreachable(task.Id) {
			deployment.ReadyVersions[i] = 0
		}
	}
}

// keepOnly forgets all other tasks.
func (p *Sessions) keepOnly(tasks map[string]state.Speaker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.left, func(id string, _ time.Time) bool { _, kept := tasks[id]; return !kept })
}
