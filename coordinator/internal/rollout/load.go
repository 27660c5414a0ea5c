package rollout

import (
	"maps"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/traffic"
)

const (
	// statsPeriod is the length of a statistics window. The statistics cover the current window and the previous one.
	statsPeriod = time.Minute
	// loadTTL is how long a gateway's gauges stay valid. Gateways report every second.
	loadTTL = 5 * time.Second
	// rolloutTTL is how long the observations of a rollout outlast their last read. The controller reads those of an active
	// rollout every second.
	rolloutTTL = time.Hour
)

// loadTracker aggregates the load reports of all gateways. Idle deployments are evicted.
type loadTracker struct {
	mu        sync.Mutex // guards the fields below
	byName    map[string]*deploymentLoad
	clearedAt time.Time
	// reportedAt is the time of each node's last report. Reports omit idle deployments, so older gauges of the node are
	// stale.
	reportedAt map[string]time.Time
}

// deploymentLoad is the load of one deployment.
type deploymentLoad struct {
	// current and previous hold the counts of the last two windows, by version.
	current, previous period
	// gauges holds the latest in-flight load by node. The arrived and answered fields count requests since the last
	// autoscaling decision.
	gauges             map[string]gauge
	arrived, completed uint64
	decidedAt          time.Time
	scaler             traffic.Scaler
	// rollout holds this leader's observations of the rollout at its current traffic share.
	rollout *rolloutLoad
}

type period struct {
	start  time.Time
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

// versionKey identifies a served version, and distinguishes it from a shadow of the same version.
type versionKey struct {
	digest   string
	version  uint64
	isShadow bool
}

type gauge struct {
	reportedAt             time.Time
	waiting, working, busy float64
}

type rolloutLoad struct {
	id                 string
	share              uint32
	since, readAt      time.Time
	current, candidate versionKey
	control, treatment traffic.Observed
}

func newLoadTracker() *loadTracker {
	return &loadTracker{byName: make(map[string]*deploymentLoad), reportedAt: make(map[string]time.Time)}
}

// record adds the load that a node's gateway has seen since its last report.
func (l *loadTracker) record(node string, report *weirv1.ServingLoad, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reportedAt[node] = now
	for _, d := range report.GetDeployments() {
		l.loadOf(d.GetName(), now).record(node, d, now)
	}
	if now.Sub(l.clearedAt) < statsPeriod {
		return
	}
	l.clearedAt = now
	maps.DeleteFunc(l.reportedAt, func(_ string, reportedAt time.Time) bool { return now.Sub(reportedAt) > loadTTL })
	for name, dl := range l.byName {
		inRollout := dl.rollout != nil && now.Sub(dl.rollout.readAt) < rolloutTTL
		if now.Sub(dl.current.start) > 3*statsPeriod && now.Sub(dl.decidedAt) > statsPeriod && !inRollout {
			delete(l.byName, name)
		}
	}
}

func newPeriod(start time.Time) period {
	return period{start: start, counts: make(map[versionKey]*counts)}
}

func (dl *deploymentLoad) record(node string, d *weirv1.DeploymentLoad, now time.Time) {
	dl.gauges[node] = gauge{now, float64(d.GetWaiting()), d.GetWorking(), d.GetBusy()}
	if now.Sub(dl.current.start) > statsPeriod {
		dl.previous, dl.current = dl.current, newPeriod(now)
	}
	dl.arrived += d.GetArrived()
	for _, v := range d.GetVersions() {
		key := versionKey{v.GetDigest(), v.GetVersion(), v.GetShadow()}
		c := dl.current.counts[key]
		if c == nil {
			c = new(counts)
			dl.current.counts[key] = c
		}
		c.record(v)
		if t := dl.rollout; t != nil && key == t.current {
			t.control.Add(v)
		} else if t != nil && key == t.candidate {
			t.treatment.Add(v)
		}
		if !v.GetShadow() {
			dl.completed += v.GetAnswered()
		}
	}
}

// stats returns the recent request statistics of one version.
func (l *loadTracker) stats(deployment string, version *weirv1.ServedVersion, shadow bool, now time.Time) *weirv1.VersionFigures {
	f := &weirv1.VersionFigures{Model: version.GetModel(), Version: version.GetVersion(), Digest: version.GetDigest(), Shadow: shadow}
	l.mu.Lock()
	defer l.mu.Unlock()
	dl := l.byName[deployment]
	if dl == nil {
		return f
	}
	var all counts
	start := dl.current.start
	for _, p := range []period{dl.previous, dl.current} {
		if p.counts == nil || now.Sub(p.start) > 3*statsPeriod {
			continue
		}
		if p.start.Before(start) {
			start = p.start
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
	f.RequestsPerSecond = float64(f.Requests) / max(now.Sub(start).Seconds(), 1)
	f.Failed = float64(all.Failed) / float64(f.Requests)
	f.Refused = float64(all.refused) / float64(f.Requests)
	f.Rejected, f.TopRejection = float64(all.rejected)/float64(f.Requests), traffic.TopRejection(all.rejections)
	f.MedianSeconds, f.P99Seconds = all.Times.Quantile(0.5).Seconds(), all.Times.Quantile(0.99).Seconds()
	return f
}

// rolloutStats returns this leader's observations of both versions of a rollout since its share last changed. Counting
// starts with the first call.
func (l *loadTracker) rolloutStats(
	deployment string, current *weirv1.ServedVersion, rollout *weirv1.Trial, now time.Time,
) (since time.Time, control, treatment traffic.Observed) {
	l.mu.Lock()
	defer l.mu.Unlock()
	dl := l.loadOf(deployment, now)
	if t := dl.rollout; t == nil || t.id != rollout.Id || t.share != rollout.Share {
		dl.rollout = &rolloutLoad{
			id: rollout.Id, share: rollout.Share, since: now,
			current: versionKey{current.GetDigest(), current.GetVersion(), false},
		}
	}
	dl.rollout.readAt = now
	// A candidate that follows a training job changes during its rollout.
	dl.rollout.candidate = versionKey{rollout.GetVersion().GetDigest(), rollout.GetVersion().GetVersion(), rollout.Shadow}
	return dl.rollout.since, dl.rollout.control, dl.rollout.treatment
}

// loadOf returns the load of a deployment, which it creates if necessary. The caller holds mu.
func (l *loadTracker) loadOf(deployment string, now time.Time) *deploymentLoad {
	if l.byName[deployment] == nil {
		l.byName[deployment] = &deploymentLoad{gauges: make(map[string]gauge), current: newPeriod(now), decidedAt: now}
	}
	return l.byName[deployment]
}

// scale returns the desired number of replicas of a deployment. It is called about once a second.
func (l *loadTracker) scale(deployment string, r traffic.Range, replicas uint32, now time.Time) (desired uint32, reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byName[deployment] == nil && replicas == r.Min {
		return replicas, "" // idle and already at the minimum
	}
	dl := l.loadOf(deployment, now)
	d := traffic.Demand{Period: now.Sub(dl.decidedAt), Arrived: dl.arrived, Answered: dl.completed}
	for node, g := range dl.gauges {
		if now.Sub(g.reportedAt) > loadTTL || g.reportedAt.Before(l.reportedAt[node]) {
			delete(dl.gauges, node)
			continue
		}
		d.Waiting = d.Waiting + g.waiting
		d.Working = d.Working + g.working
		d.Busy = d.Busy + g.busy
	}
	dl.arrived, dl.completed, dl.decidedAt = 0, 0, now
	return dl.scaler.Decide(r, replicas, d, now)
}
