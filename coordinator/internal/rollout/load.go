package rollout

import (
	"maps"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/traffic"
)

const (
	// figuresPeriod is the time over which figures are shown, at least once that long has passed.
	figuresPeriod = time.Minute
	// loadLife is how long what a gateway has said of its load counts. It tells each second.
	loadLife = 5 * time.Second
)

// loads sums up what the gateways of all nodes see. Deployments that nobody asks take no room.
type loads struct {
	mu      sync.Mutex // guards all below
	byName  map[string]*load
	cleared time.Time
	// reported is when each node has told last. It leaves out what is idle, so older gauges of it are no longer true.
	reported map[string]time.Time
}

// load is that of one deployment.
type load struct {
	// now and before are the figures of this period and of the one before, by version.
	now, before period
	// gauges are the last words of each node about what goes on, and the counts since the last decision about replicas.
	gauges            map[string]gauge
	arrived, answered uint64
	decided           time.Time
	scaler            traffic.Scaler
	// trial is what is known of a trial since it got its share, as far as this leader has seen.
	trial *trialLoad
}

type period struct {
	began  time.Time
	counts map[versionKey]*counts
}

type counts struct {
	traffic.Observed
	refused, rejected uint64
	// rejections has the most frequent error messages of the rejected requests.
	rejections []*weirv1.Rejection
}

// record adds what one gateway reports.
func (c *counts) record(v *weirv1.VersionLoad) {
	c.Add(v)
	c.refused, c.rejected = c.refused+v.GetRefused(), c.rejected+v.GetRejected()
	c.rejections = traffic.MergeRejections(c.rejections, v.GetRejections())
}

func (c *counts) requests() uint64 { return c.Answered + c.Failed + c.refused + c.rejected }

// versionKey tells versions apart, also when one is tried in the shadow of itself.
type versionKey struct {
	digest  string
	version uint64
	shadow  bool
}

type gauge struct {
	at                     time.Time
	waiting, working, busy float64
}

type trialLoad struct {
	id                 string
	share              uint32
	since              time.Time
	inPlace, new       versionKey
	control, treatment traffic.Observed
}

func newLoads() *loads {
	return &loads{byName: make(map[string]*load), reported: make(map[string]time.Time)}
}

// record notes what the gateway of a node has seen since its last report.
func (l *loads) record(node string, report *weirv1.ServingLoad, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reported[node] = now
	for _, d := range report.GetDeployments() {
		of := l.byName[d.GetName()]
		if of == nil {
			of = newLoad(now)
			l.byName[d.GetName()] = of
		}
		of.record(node, d, now)
	}
	if now.Sub(l.cleared) < figuresPeriod {
		return
	}
	l.cleared = now
	maps.DeleteFunc(l.reported, func(_ string, at time.Time) bool { return now.Sub(at) > loadLife })
	for name, of := range l.byName {
		if now.Sub(of.now.began) > 3*figuresPeriod && now.Sub(of.decided) > figuresPeriod && of.trial == nil {
			delete(l.byName, name)
		}
	}
}

func newPeriod(began time.Time) period {
	return period{began: began, counts: make(map[versionKey]*counts)}
}

func (of *load) record(node string, d *weirv1.DeploymentLoad, now time.Time) {
	of.gauges[node] = gauge{now, float64(d.GetWaiting()), d.GetWorking(), d.GetBusy()}
	if now.Sub(of.now.began) > figuresPeriod {
		of.before, of.now = of.now, newPeriod(now)
	}
	of.arrived += d.GetArrived()
	for _, v := range d.GetVersions() {
		key := versionKey{v.GetDigest(), v.GetVersion(), v.GetShadow()}
		c := of.now.counts[key]
		if c == nil {
			c = new(counts)
			of.now.counts[key] = c
		}
		c.record(v)
		if t := of.trial; t != nil && key == t.inPlace {
			t.control.Add(v)
		} else if t != nil && key == t.new {
			t.treatment.Add(v)
		}
		if !v.GetShadow() {
			of.answered += v.GetAnswered()
		}
	}
}

// figures returns those of one version.
func (l *loads) figures(deployment string, version *weirv1.ServedVersion, shadow bool, now time.Time) *weirv1.VersionFigures {
	f := &weirv1.VersionFigures{Model: version.GetModel(), Version: version.GetVersion(), Digest: version.GetDigest(), Shadow: shadow}
	l.mu.Lock()
	defer l.mu.Unlock()
	of := l.byName[deployment]
	if of == nil {
		return f
	}
	var all counts
	began := of.now.began
	for _, p := range []period{of.before, of.now} {
		if p.counts == nil || now.Sub(p.began) > 3*figuresPeriod {
			continue
		}
		if p.began.Before(began) {
			began = p.began
		}
		if c := p.counts[versionKey{version.GetDigest(), version.GetVersion(), shadow}]; c != nil {
			all.record(&weirv1.VersionLoad{
				Answered: c.Answered, Failed: c.Failed, Refused: c.refused, Rejected: c.rejected, Rejections: c.rejections, Times: c.Times[:],
			})
		}
	}
	f.Requests = all.requests()
	if f.Requests == 0 {
		return f
	}
	f.RequestsPerSecond = float64(f.Requests) / max(now.Sub(began).Seconds(), 1)
	f.Failed, f.Refused = float64(all.Failed)/float64(f.Requests), float64(all.refused)/float64(f.Requests)
	f.Rejected, f.TopRejection = float64(all.rejected)/float64(f.Requests), traffic.TopRejection(all.rejections)
	f.MedianSeconds, f.P99Seconds = all.Times.Quantile(0.5).Seconds(), all.Times.Quantile(0.99).Seconds()
	return f
}

// trial returns what was seen of both versions of a trial since it got its share, as far as this leader was there. It is called again and
// again for as long as the trial goes on; a nil trial ends that.
func (l *loads) trial(deployment string, inPlace *weirv1.ServedVersion, trial *weirv1.Trial, now time.Time) (since time.Time, control, treatment traffic.Observed) {
	l.mu.Lock()
	defer l.mu.Unlock()
	of := l.byName[deployment]
	if trial == nil {
		if of != nil {
			of.trial = nil
		}
		return now, control, treatment
	}
	if of == nil {
		of = newLoad(now)
		l.byName[deployment] = of
	}
	if t := of.trial; t == nil || t.id != trial.Id || t.share != trial.Share {
		of.trial = &trialLoad{
			id: trial.Id, share: trial.Share, since: now,
			inPlace: versionKey{inPlace.GetDigest(), inPlace.GetVersion(), false},
			new:     versionKey{trial.GetVersion().GetDigest(), trial.GetVersion().GetVersion(), trial.Shadow},
		}
	}
	return of.trial.since, of.trial.control, of.trial.treatment
}

func newLoad(now time.Time) *load {
	return &load{gauges: make(map[string]gauge), now: newPeriod(now), decided: now}
}

// scale says how many replicas a deployment should have. It is called once a second or so.
func (l *loads) scale(deployment string, r traffic.Range, replicas uint32, now time.Time) (wanted uint32, why string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	of := l.byName[deployment]
	if of == nil && replicas == r.Min {
		return replicas, "" // Nobody asks, and nothing can be saved.
	}
	if of == nil {
		of = newLoad(now)
		l.byName[deployment] = of
	}
	d := traffic.Demand{Period: now.Sub(of.decided), Arrived: of.arrived, Answered: of.answered}
	for node, g := range of.gauges {
		if now.Sub(g.at) > loadLife || g.at.Before(l.reported[node]) {
			delete(of.gauges, node)
			continue
		}
		d.Waiting, d.Working, d.Busy = d.Waiting+g.waiting, d.Working+g.working, d.Busy+g.busy
	}
	of.arrived, of.answered, of.decided = 0, 0, now
	return of.scaler.Decide(r, replicas, d, now)
}
