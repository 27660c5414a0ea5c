package gateway

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/traffic"
)

// load accumulates the load of each deployment between two reports to the agent.
type load struct {
	mu          sync.Mutex // guards all fields, including those of each deploymentLoad
	since       time.Time
	deployments map[string]*deploymentLoad
}

// deploymentLoad is the load of one deployment in the current period.
type deploymentLoad struct {
	load             *load
	arrived          uint64
	waiting, working int
	// worked is the total time that requests spent at processes, up to the time in changed. busy is the part spent
	// computing.
	worked, busy time.Duration
	changed      time.Time
	versions     map[versionKey]*weirv1.VersionLoad
}

type versionKey struct {
	version uint64
	digest  string
	shadow  bool
}

func (l *load) reset(now time.Time) {
	l.since, l.deployments = now, make(map[string]*deploymentLoad)
}

// deployment returns the load of a deployment, creating it if necessary. The caller holds mu.
func (l *load) deployment(name string) *deploymentLoad {
	d := l.deployments[name]
	if d == nil {
		d = &deploymentLoad{load: l, changed: l.since, versions: make(map[versionKey]*weirv1.VersionLoad)}
		l.deployments[name] = d
	}
	return d
}

// advance integrates the number of in-flight requests up to now. The caller holds mu.
func (d *deploymentLoad) advance(now time.Time) {
	d.worked += time.Duration(d.working) * now.Sub(d.changed)
	d.changed = now
}

// enter counts a request as in flight until leave is called.
func (l *load) enter(name string) *deploymentLoad {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.deployment(name)
	d.advance(now)
	d.working++
	d.arrived++
	return d
}

func (d *deploymentLoad) adjust(working, waiting int) {
	now := time.Now()
	d.load.mu.Lock()
	defer d.load.mu.Unlock()
	d.advance(now)
	d.working += working
	d.waiting += waiting
}

func (d *deploymentLoad) leave() { d.adjust(-1, 0) }

// wait marks a request as waiting for a process, until work is called.
func (d *deploymentLoad) wait() { d.adjust(-1, 1) }
func (d *deploymentLoad) work() { d.adjust(1, -1) }

// waiting returns the number of requests that are waiting for a process.
func (l *load) waiting() float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	sum := 0
	for _, d := range l.deployments {
		sum += d.waiting
	}
	return float64(sum)
}

// addComputeTime adds the computation time that a process reported.
func (d *deploymentLoad) addComputeTime(took time.Duration) {
	d.load.mu.Lock()
	defer d.load.mu.Unlock()
	d.busy += took
}

// recordResponse counts a response by version and outcome.
func (l *load) recordResponse(name string, r *mux.Request, a *mux.Answer, took time.Duration) {
	message := ""
	if isClientError(a) {
		message = mux.ErrorMessage(a)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	v := l.version(name, r)
	switch {
	case isClientError(a):
		v.Rejected++
		v.Rejections = traffic.AddRejection(v.Rejections, uint32(a.Code), message, 1)
	case a.Code == http.StatusTooManyRequests || a.Code == http.StatusServiceUnavailable:
		v.Refused++
	case a.Code >= http.StatusInternalServerError:
		v.Failed++
	case a.Code < http.StatusBadRequest:
		v.Answered++
		i := traffic.TimesIndex(took)
		if i >= len(v.Times) {
			v.Times = append(v.Times, make([]uint64, i+1-len(v.Times))...)
		}
		v.Times[i]++
	}
}

// recordDropped counts a shadow request that was dropped under load.
func (l *load) recordDropped(name string, r *mux.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.version(name, r).Refused++
}

func (l *load) version(name string, r *mux.Request) *weirv1.VersionLoad {
	d := l.deployment(name)
	key := versionKey{r.Version.GetVersion(), r.Version.GetDigest(), r.Shadow}
	v := d.versions[key]
	if v == nil {
		v = &weirv1.VersionLoad{Version: key.version, Digest: key.digest, Shadow: key.shadow}
		d.versions[key] = v
	}
	return v
}

// report returns the load since the last report and starts a new period.
func (l *load) report(now time.Time) *weirv1.ServingLoad {
	l.mu.Lock()
	defer l.mu.Unlock()
	period := max(now.Sub(l.since), time.Millisecond)
	report := &weirv1.ServingLoad{Milliseconds: uint64(period.Milliseconds())}
	for _, name := range slices.Sorted(maps.Keys(l.deployments)) {
		d := l.deployments[name]
		d.advance(now)
		one := &weirv1.DeploymentLoad{
			Name: name, Arrived: d.arrived, Waiting: uint32(d.waiting), Working: d.worked.Seconds() / period.Seconds(), Busy: d.busy.Seconds() / period.Seconds(),
			Versions: slices.SortedFunc(maps.Values(d.versions), func(a, b *weirv1.VersionLoad) int { return strings.Compare(a.Digest, b.Digest) }),
		}
		if one.Working > 0 || one.Waiting > 0 || len(one.Versions) > 0 {
			report.Deployments = append(report.Deployments, one)
		}
		if d.worked, d.busy, d.arrived = 0, 0, 0; d.waiting+d.working == 0 {
			delete(l.deployments, name)
		}
		clear(d.versions)
	}
	l.since = now
	return report
}
