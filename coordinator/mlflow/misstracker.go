package mlflow

import (
	"maps"
	"sync"
	"time"
)

// missTracker works around a race in mlflow.set_experiment, which looks up a name and creates the experiment if it is
// missing. If another client creates it first, MLflow's client ignores the error and silently logs to the default
// experiment. Each recent lookup miss therefore allows one create call to succeed with the existing experiment.
type missTracker struct {
	mu     sync.Mutex // guards misses
	misses map[string][]time.Time
}

// missTTL is how long a client may take between the lookup and the create call.
const missTTL = time.Minute

func (t *missTracker) record(name string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.misses == nil {
		t.misses = make(map[string][]time.Time)
	}
	maps.DeleteFunc(t.misses, func(_ string, times []time.Time) bool { return now.Sub(times[len(times)-1]) > missTTL })
	t.misses[name] = append(t.misses[name], now)
}

// consume removes one recent miss for name, and reports whether there was one.
func (t *missTracker) consume(name string, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	times := t.misses[name]
	for len(times) > 0 && now.Sub(times[0]) > missTTL {
		times = times[1:]
	}
	if len(times) > 1 {
		t.misses[name] = times[1:]
	} else {
		delete(t.misses, name)
	}
	return len(times) > 0
}
