package tasklog

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

// fakeStore is an in-memory blob store that fails while failure is set.
type fakeStore struct {
	blob.Store // nil: a shipper calls only Put

	mu      sync.Mutex // guards the fields below
	objects map[string][]byte
	failure error
}

func newFakeStore() *fakeStore {
	return &fakeStore{objects: make(map[string][]byte)}
}

func (s *fakeStore) Put(_ context.Context, key string, content []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure != nil {
		return s.failure
	}
	s.objects[key] = append([]byte(nil), content...)
	return nil
}

func (s *fakeStore) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failure = err
}

// logLines returns a task's log, with each line as "stream: text".
func (s *fakeStore) logLines(id string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var lines []string
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		if !strings.HasPrefix(key, "logs/"+id+"/") {
			continue
		}
		for line := range strings.Lines(string(s.objects[key])) {
			var l struct {
				T    time.Time
				S, M string
			}
			if err := json.Unmarshal([]byte(line), &l); err != nil || l.T.IsZero() {
				panic(fmt.Sprintf("%s: invalid log line %q: %v", key, line, err))
			}
			lines = append(lines, l.S+": "+l.M)
		}
	}
	return lines
}
