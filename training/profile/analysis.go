package profile

import (
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/timing"
)

// phases holds seconds by timing.Phase.
type phases [timing.NumPhases]float64

// The phases in which a worker produces its gradients, and those in which a server applies them.
var (
	gradientPhases = []timing.Phase{timing.Compute, timing.Copy, timing.Sum}
	updatePhases   = []timing.Phase{timing.Update, timing.Replicate, timing.Copy, timing.Sum}
)

func phasesOf(t *weirv1.Timing) (p phases) {
	copy(p[:], t.Seconds)
	return p
}

// steady returns the time outside phase Start.
func (p *phases) steady() (seconds float64) {
	for _, s := range p {
		seconds += s
	}
	return max(seconds-p[timing.Start], 0)
}

// sample is the timing of one process in the period of an analysis. Fractions refer to its steady time.
type sample struct {
	*weirv1.Timing
	process *process
	phases  phases
	seconds float64
	// own is the fraction of the time spent on the process's own work and pauses, which other processes may have to wait
	// for. pace is the duration of that work and those pauses, in seconds per unit of work.
	own, pace float64
	// slowdown is pace divided by the best pace that the process has had; 0 if unknown.
	slowdown float64
	// lag is how far this process's messages trailed the first process of its role, and lead is how far they preceded the
	// last. Both are fractions of the time.
	lag, lead float64
}

func newSample(p *process, t *weirv1.Timing) *sample {
	s := &sample{Timing: t, process: p, phases: phasesOf(t)}
	s.seconds = s.phases.steady()
	s.own = s.share(timing.Paused, timing.Data, timing.Compute, timing.Copy, timing.Sum, timing.Update, timing.Replicate)
	s.pace = ratio(s.own*s.seconds, float64(t.Units))
	if p.bestUnits == s.unitsPerStep() {
		s.slowdown = ratio(s.pace, p.bestPace)
	}
	s.lag, s.lead = ratio(t.LagSeconds, t.ObservedSeconds), ratio(t.LeadSeconds, t.ObservedSeconds)
	return s
}

// ratio returns a divided by b, or 0 if b is not positive.
func ratio(a, b float64) float64 {
	if b <= 0 {
		return 0
	}
	return a / b
}

func (s *sample) share(phases ...timing.Phase) (fraction float64) {
	for _, p := range phases {
		fraction += ratio(s.phases[p], s.seconds)
	}
	return fraction
}

func (s *sample) unitsPerStep() float64 { return math.Round(ratio(float64(s.Units), float64(s.Steps))) }

func (s *sample) name() string { return s.process.slot().String() + " on " + s.process.Node }

// Analysis describes a period of a training job.
type Analysis struct {
	job      Job
	record   *weirv1.ProfileRecord
	isRecent bool
	// all holds every sample. workers and servers hold only the samples that took part in a training step.
	all, workers, servers []*sample
	links                 []*link
	// stages sums the stage times of all workers. schedule is zero unless they cover a pipeline of several shards.
	stages   []*weirv1.StageTiming
	schedule schedule
}

func newAnalysis(job Job, record *weirv1.ProfileRecord, all []*sample) *Analysis {
	a := &Analysis{job: job, record: record, all: all}
	for _, s := range all {
		switch {
		case s.Units == 0 || s.seconds == 0:
		case s.process.Server:
			a.servers = append(a.servers, s)
		default:
			a.workers = append(a.workers, s)
		}
	}
	a.stages = sumStages(a.workers)
	a.schedule = a.newSchedule()
	a.divideWaits()
	a.links = a.measureLinks()
	return a
}

// divideWaits reassigns to WaitWorkers the time in which a worker's gradient waited for the gradients of other workers
// (TM3).
func (a *Analysis) divideWaits() {
	// The servers see only one sender for a node with a relay, and none in the asynchronous modes. Workers are therefore
	// grouped by node, or all together in those modes. If the servers cannot distinguish a group's workers, the worker
	// that waits least is the one that the others wait for.
	type group struct {
		lead, leastWait float64
		isShared        bool
	}
	groups, leastWait := make(map[string]*group), 1.0
	keyOf := func(w *sample) string {
		if a.job.IsAsync {
			return ""
		}
		return w.process.Node
	}
	for _, w := range a.workers {
		if groups[keyOf(w)] == nil {
			groups[keyOf(w)] = &group{leastWait: 1}
		}
		g := groups[keyOf(w)]
		g.lead, g.leastWait, g.isShared = max(g.lead, w.lead), min(g.leastWait, w.share(timing.WaitServers)), g.isShared || w.ObservedSeconds == 0
		leastWait = min(leastWait, g.leastWait)
	}
	for _, w := range a.workers {
		forWorkers := w.lead
		if g := groups[keyOf(w)]; g.isShared {
			forWorkers = g.lead + w.share(timing.WaitServers) - g.leastWait
		}
		if a.schedule.span > 0 { // The later shards of a pipeline finish first, and spend a part of the bubble waiting for the servers.
			occupied := w.share(timing.Compute, timing.Copy, timing.Sum, timing.WaitWorkers)
			forWorkers = max(forWorkers, min(a.schedule.span-occupied, w.share(timing.WaitServers)-leastWait))
		}
		moved := min(forWorkers*w.seconds, w.phases[timing.WaitServers])
		w.phases[timing.WaitServers], w.phases[timing.WaitWorkers] = w.phases[timing.WaitServers]-moved, w.phases[timing.WaitWorkers]+moved
	}
}

// mean returns the fraction of their time that the samples spent in the phases.
func mean(samples []*sample, phases ...timing.Phase) float64 {
	var spent, seconds float64
	for _, s := range samples {
		spent, seconds = spent+s.share(phases...)*s.seconds, seconds+s.seconds
	}
	return ratio(spent, seconds)
}

// median returns the lower median of value(s) over the samples, or 0 if there are none. With two samples, it thus returns
// the smaller value, which is the better one.
func median[T any](samples []T, value func(T) float64) float64 {
	values := make([]float64, len(samples))
	for i, s := range samples {
		values[i] = value(s)
	}
	slices.Sort(values)
	if len(values) == 0 {
		return 0
	}
	return values[(len(values)-1)/2]
}

func ownOf(s *sample) float64  { return s.own }
func paceOf(s *sample) float64 { return s.pace }

// Seconds returns the length of the period.
func (a *Analysis) Seconds() (seconds float64) {
	for _, w := range a.workers {
		seconds = max(seconds, w.seconds)
	}
	return seconds
}

func (a *Analysis) stepSeconds() float64 {
	return median(a.workers, func(s *sample) float64 { return ratio(s.seconds, float64(s.Steps)) })
}

// Response returns the analysis in its API form.
func (a *Analysis) Response() *weirv1.GetProfileResponse {
	r := &weirv1.GetProfileResponse{Verdict: a.Verdict(), Recent: a.isRecent, Start: a.record.Start, PeriodSeconds: a.record.PeriodSeconds}
	if !a.job.IsHosted {
		r.Transfer = a.record.Transfer
	}
	for _, l := range a.links {
		r.Links = append(r.Links, l.response())
	}
	for _, s := range a.stages {
		r.Stages = append(r.Stages, &weirv1.StageProfile{Stage: s.Stage, Shard: s.Shard, SecondsPerStep: meanSeconds(s)})
	}
	fastest, periods := make(map[bool]float64), 0 // by ProcessRecord.Server
	for _, s := range a.all {
		periods = max(periods, len(s.process.Busy))
		if s.pace > 0 && (fastest[s.process.Server] == 0 || s.pace < fastest[s.process.Server]) {
			fastest[s.process.Server] = s.pace
		}
	}
	for _, s := range a.all {
		p := &weirv1.ProcessProfile{
			Name: s.process.slot().String(), Node: s.process.Node, Seconds: make(map[string]float64), Steps: s.Steps,
			SentBytes: s.SentBytes, ReceivedBytes: s.ReceivedBytes, Lag: s.lag,
			VersusFastest: ratio(s.pace, fastest[s.process.Server]), VersusOwnBest: s.slowdown, Busy: slices.Repeat([]float64{-1}, periods),
		}
		for phase, seconds := range s.phases {
			if seconds > 0 {
				p.Seconds[timing.Phase(phase).String()] = seconds
			}
		}
		for i, elapsed := range s.process.Elapsed {
			if elapsed > 0 {
				p.Busy[i] = max(math.Round(100*float64(s.process.Busy[i]/elapsed))/100, 0)
			}
		}
		r.Processes = append(r.Processes, p)
	}
	return r
}
