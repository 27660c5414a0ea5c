package gateway

import (
	"encoding/json"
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

// load counts what deployments have to do, from one report to the next.
type load struct {
	mu          sync.Mutex // guards all fields, and those of demands
	since       time.Time
	deployments map[string]*demand
}

// demand is what one deployment has to do.
type demand struct {
	load             *load
	arrived          uint64
	waiting, working int
	// worked is the time that its requests were with processes until changed, all together, and busy the part that was computed.
	worked, busy time.Duration
	changed      time.Time
	versions     map[counted]*weirv1.VersionLoad
}

type counted struct {
	version uint64
	digest  string
	shadow  bool
}

func (l *load) begin(now time.Time) {
	l.since, l.deployments = now, make(map[string]*demand)
}

// demand returns that of a deployment. The caller holds mu.
func (l *load) demand(name string) *demand {
	d := l.deployments[name]
	if d == nil {
		d = &demand{load: l, changed: l.since, versions: make(map[counted]*weirv1.VersionLoad)}
		l.deployments[name] = d
	}
	return d
}

// pass adds the time since the last change. The caller holds mu.
func (d *demand) pass(now time.Time) {
	d.worked += time.Duration(d.working) * now.Sub(d.changed)
	d.changed = now
}

// enter counts a request that goes to a process, until leave.
func (l *load) enter(name string) *demand {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.demand(name)
	d.pass(now)
	d.working++
	d.arrived++
	return d
}

func (d *demand) move(working, waiting int) {
	now := time.Now()
	d.load.mu.Lock()
	defer d.load.mu.Unlock()
	d.pass(now)
	d.working += working
	d.waiting += waiting
}

func (d *demand) leave() { d.move(-1, 0) }

// wait notes that a request waits for a process, until work.
func (d *demand) wait() { d.move(-1, 1) }
func (d *demand) work() { d.move(1, -1) }

// waiting returns how many requests wait for a process.
func (l *load) waiting() float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	sum := 0
	for _, d := range l.deployments {
		sum += d.waiting
	}
	return float64(sum)
}

// computed adds what a process has computed.
func (d *demand) computed(took time.Duration) {
	d.load.mu.Lock()
	defer d.load.mu.Unlock()
	d.busy += took
}

// answered counts an answer.
func (l *load) answered(name string, r *mux.Request, a *mux.Answer, took time.Duration) {
	message := ""
	if blamesCaller(a) {
		message = errorOf(a)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	v := l.version(name, r)
	switch {
	case blamesCaller(a):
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

// errorOf returns the error message of a response.
func errorOf(a *mux.Answer) string {
	var body struct{ Error string }
	if json.Unmarshal(a.Body, &body) != nil || body.Error == "" {
		return http.StatusText(a.Code)
	}
	return body.Error
}

// dropped counts a copy that nobody had time for.
func (l *load) dropped(name string, r *mux.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.version(name, r).Refused++
}

func (l *load) version(name string, r *mux.Request) *weirv1.VersionLoad {
	d := l.demand(name)
	key := counted{r.Version.GetVersion(), r.Version.GetDigest(), r.Shadow}
	v := d.versions[key]
	if v == nil {
		v = &weirv1.VersionLoad{Version: key.version, Digest: key.digest, Shadow: key.shadow}
		d.versions[key] = v
	}
	return v
}

// report returns what there was since the last report.
func (l *load) report(now time.Time) *weirv1.ServingLoad {
	l.mu.Lock()
	defer l.mu.Unlock()
	period := max(now.Sub(l.since), time.Millisecond)
	report := &weirv1.ServingLoad{Milliseconds: uint64(period.Milliseconds())}
	for _, name := range slices.Sorted(maps.Keys(l.deployments)) {
		d := l.deployments[name]
		d.pass(now)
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
