package gateway

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/mux"
	"github.com/weir-ml/weir/serve/traffic"
)

// load accumulates the load of each deployment between two reports to the agent.
type load struct {
	mu          sync.Mutex // guards all fields, including the fields of each deploymentLoad
	periodStart time.Time
	deployments map[string]*deploymentLoad
}

// deploymentLoad is the load of one deployment in the current period.
type deploymentLoad struct {
	load              *load
	arrivals          uint64
	waiting, inFlight int
	// inFlightTime is the total time that requests spent at processes, up to changedAt. computeTime is the part spent
	// computing.
	inFlightTime, computeTime time.Duration
	changedAt                 time.Time
	versions                  map[versionKey]*weirv1.VersionLoad
}

type versionKey struct {
	version uint64
	digest  string
	shadow  bool
}

func (l *load) reset(now time.Time) {
	l.periodStart, l.deployments = now, make(map[string]*deploymentLoad)
}

// deployment returns the load of a deployment, creating it if necessary. The caller holds mu.
func (l *load) deployment(name string) *deploymentLoad {
	d := l.deployments[name]
	if d == nil {
		d = &deploymentLoad{load: l, changedAt: l.periodStart, versions: make(map[versionKey]*weirv1.VersionLoad)}
		l.deployments[name] = d
	}
	return d
}

// advance integrates the number of in-flight requests up to now. The caller holds mu.
func (d *deploymentLoad) advance(now time.Time) {
	d.inFlightTime += time.Duration(d.inFlight) * now.Sub(d.changedAt)
	d.changedAt = now
}

// enter counts a request as in flight until leave is called.
func (l *load) enter(name string) *deploymentLoad {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.deployment(name)
	d.advance(now)
	d.inFlight++
	d.arrivals++
	return d
}

func (d *deploymentLoad) adjust(inFlight, waiting int) {
	now := time.Now()
	d.load.mu.Lock()
	defer d.load.mu.Unlock()
	d.advance(now)
	d.inFlight += inFlight
	d.waiting += waiting
}

func (d *deploymentLoad) leave() { d.adjust(-1, 0) }

// beginWait marks a request as waiting for a process, until endWait is called.
func (d *deploymentLoad) beginWait() { d.adjust(-1, 1) }
func (d *deploymentLoad) endWait()   { d.adjust(1, -1) }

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
func (d *deploymentLoad) addComputeTime(elapsed time.Duration) {
	d.load.mu.Lock()
	defer d.load.mu.Unlock()
	d.computeTime += elapsed
}

// recordResponse counts a response by version and outcome.
func (l *load) recordResponse(name string, r *protocol.Request, a *protocol.Answer, elapsed time.Duration) {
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
		i := traffic.TimesIndex(elapsed)
		if i >= len(v.Times) {
			v.Times = append(v.Times, make([]uint64, i+1-len(v.Times))...)
		}
		v.Times[i]++
	}
}

// recordDropped counts a shadow request that was dropped under load.
func (l *load) recordDropped(name string, r *protocol.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.version(name, r).Refused++
}

func (l *load) version(name string, r *protocol.Request) *weirv1.VersionLoad {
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
	period := max(now.Sub(l.periodStart), time.Millisecond)
	report := &weirv1.ServingLoad{Milliseconds: uint64(period.Milliseconds())}
	for _, name := range slices.Sorted(maps.Keys(l.deployments)) {
		d := l.deployments[name]
		d.advance(now)
		entry := &weirv1.DeploymentLoad{
			Name: name, Arrived: d.arrivals, Waiting: uint32(d.waiting),
			Working: d.inFlightTime.Seconds() / period.Seconds(), Busy: d.computeTime.Seconds() / period.Seconds(),
			Versions: slices.SortedFunc(maps.Values(d.versions), func(a, b *weirv1.VersionLoad) int { return strings.Compare(a.Digest, b.Digest) }),
		}
		if entry.Working > 0 || entry.Waiting > 0 || len(entry.Versions) > 0 {
			report.Deployments = append(report.Deployments, entry)
		}
		d.inFlightTime, d.computeTime, d.arrivals = 0, 0, 0
		if d.waiting+d.inFlight == 0 {
			delete(l.deployments, name)
		}
		clear(d.versions)
	}
	l.periodStart = now
	return report
}
