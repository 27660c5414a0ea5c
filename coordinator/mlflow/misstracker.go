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

func (a *missTracker) record(name string, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.misses == nil {
		a.misses = make(map[string][]time.Time)
	}
	maps.DeleteFunc(a.misses, func(_ string, times []time.Time) bool { return now.Sub(times[len(times)-1]) > missTTL })
	a.misses[name] = append(a.misses[name], now)
}

// consume removes one recent miss for name, and reports whether there was one.
func (a *missTracker) consume(name string, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	times := a.misses[name]
	for len(times) > 0 && now.Sub(times[0]) > missTTL {
		times = times[1:]
	}
	if len(times) == 0 {
		delete(a.misses, name)
		return false
	}
	if times = times[1:]; len(times) == 0 {
		delete(a.misses, name)
	} else {
		a.misses[name] = times
	}
	return true
}
