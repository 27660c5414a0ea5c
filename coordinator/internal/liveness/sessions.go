package liveness

import (
	"maps"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

// Sessions tracks which tasks are connected to this leader.
type Sessions struct {
	mu sync.Mutex // guards the fields below
	// streams counts the open streams of each task. A reconnecting task may briefly have two.
	streams map[string]int
	// disconnectedAt holds the time at which each task's last stream ended.
	disconnectedAt map[string]time.Time
}

func newSessions() *Sessions {
	return &Sessions{streams: make(map[string]int), disconnectedAt: make(map[string]time.Time)}
}

// Open records that a task has opened a stream.
func (s *Sessions) Open(taskID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streams[taskID]++
	delete(s.disconnectedAt, taskID)
}

// Close records that a stream of a task has ended.
func (s *Sessions) Close(taskID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streams[taskID]--
	if s.streams[taskID] == 0 {
		delete(s.streams, taskID)
		s.disconnectedAt[taskID] = time.Now()
	}
}

// absentSince returns when a task disconnected, and false if it is connected. For a task that never connected to this
// leader, it returns started.
func (s *Sessions) absentSince(taskID string, started time.Time) (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.streams[taskID] > 0 {
		return time.Time{}, false
	}
	if disconnectedAt, ok := s.disconnectedAt[taskID]; ok {
		return disconnectedAt, true
	}
	return started, true
}

// isConnected reports whether a task has an open stream.
func (s *Sessions) isConnected(taskID string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.streams[taskID] > 0
}

// isUnreachable reports whether a task has been disconnected for longer than ShortSilence, which suggests a hang or a
// partition. Most tasks reconnect immediately.
func (s *Sessions) isUnreachable(taskID string) bool {
	disconnectedAt, absent := s.absentSince(taskID, time.Now())
	return absent && time.Since(disconnectedAt) > ShortSilence
}

// MarkUnreachable clears the ready version of each unreachable replica in deployment. The state lists such replicas as
// ready until they are replaced.
func (s *Sessions) MarkUnreachable(deployment *weirv1.Deployment) {
	for i, task := range deployment.Tasks {
		if s.isUnreachable(task.Id) {
			deployment.ReadyVersions[i] = 0
		}
	}
}

// keepOnly drops all disconnect times except those of the given tasks.
func (s *Sessions) keepOnly(tasks map[string]stateview.SessionTask) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.disconnectedAt, func(id string, _ time.Time) bool { _, ok := tasks[id]; return !ok })
}
