// Package profile explains the speed of a training job from the timing of its processes, and decides how to relieve
// stragglers. It does no I/O. Start with Profile; DESIGN.md has the rules.
package profile

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/timing"
)

const (
	format = 1
	// maxPeriods bounds the timeline. Beyond it, the length of a period doubles.
	maxPeriods = 120
	// A window lasts at least minWindow and minWindowSteps training steps. The latest recentWindows describe a running job.
	minWindow      = 3 * time.Second
	minWindowSteps = 4
	recentWindows  = 5
	// keptSteps is the number of traced steps per process.
	keptSteps = 4 * timing.BlockSteps
)

// Slot identifies a process of a training job.
type Slot struct {
	IsServer bool
	Index    uint32
}

func (s Slot) String() string {
	if s.IsServer {
		return fmt.Sprint("server ", s.Index)
	}
	return fmt.Sprint("worker ", s.Index)
}

// Job holds the settings that a verdict depends on.
type Job struct {
	// Copies is 0 if the setting is absent.
	Replicas, Partitions, Copies, CheckpointEvery                   int
	IsStream, IsScript, HasTrees, IsAsync, IsLocal, IsModelParallel bool
	// CheckpointInterval is 0 if the setting is absent.
	CheckpointInterval time.Duration
	// Codec and TransferPrecision are the values of the settings with those names. ClipsNorm, SkipsNonFinite and
	// Speculates are set by 'clip_norm', 'non_finite: skip' and 'speculate_after'.
	Codec, TransferPrecision              string
	ClipsNorm, SkipsNonFinite, Speculates bool
	// Shards and MicroBatches describe a pipeline. MicroBatches is the number in a training step, so it includes 'accumulate'.
	Shards, MicroBatches int
	// KeepsReplicas is set by 'rebalance: false'.
	KeepsReplicas bool
	// IsHosted means that the only worker also updates the partitions.
	IsHosted bool
}

// process is the timing of a slot on one node.
type process struct {
	*weirv1.ProcessRecord
	// windows holds the latest windows, the last of which is open.
	windows []*weirv1.Timing
	// bestPace is the lowest sample.pace in any window with bestUnits units per step.
	bestPace, bestUnits float64
}

func (p *process) slot() Slot { return Slot{p.Server, p.Index} }

// Profile accumulates the timing of one training job. It is not safe for concurrent use.
type Profile struct {
	record    *weirv1.ProfileRecord
	processes []*process
	// current holds, for each slot, the process that reported last.
	current     map[Slot]*process
	windowStart time.Time
}

// Open continues a stored profile, or starts one if content is nil.
func Open(content []byte, now time.Time) (*Profile, error) {
	record := &weirv1.ProfileRecord{Format: format, Start: timestamppb.New(now), PeriodSeconds: 2}
	if content != nil {
		if err := proto.Unmarshal(content, record); err != nil {
			return nil, fmt.Errorf("profile: %w", err)
		}
	}
	if record.Format != format || record.PeriodSeconds == 0 {
		return nil, fmt.Errorf("profile: unsupported format %d: this release supports format %d", record.Format, format)
	}
	p := &Profile{record: record, current: make(map[Slot]*process), windowStart: now}
	for _, r := range record.Processes {
		if r.Total == nil || len(r.Busy) != len(r.Elapsed) {
			return nil, fmt.Errorf("profile: damaged data")
		}
		p.processes = append(p.processes, &process{ProcessRecord: r, windows: []*weirv1.Timing{{}}})
	}
	return p, nil
}

// Encode returns the input of Open.
func (p *Profile) Encode() ([]byte, error) { return proto.Marshal(p.record) }

func (p *Profile) find(slot Slot, node string) *process {
	if c := p.current[slot]; c != nil && c.Node == node {
		return c
	}
	i := slices.IndexFunc(p.processes, func(other *process) bool { return other.slot() == slot && other.Node == node })
	if i < 0 {
		r := &weirv1.ProcessRecord{Server: slot.IsServer, Index: slot.Index, Node: node, Total: &weirv1.Timing{}}
		i = len(p.processes)
		p.record.Processes = append(p.record.Processes, r)
		p.processes = append(p.processes, &process{ProcessRecord: r, windows: []*weirv1.Timing{{}}})
	}
	p.current[slot] = p.processes[i]
	return p.processes[i]
}

// Add records a report that has arrived at now.
func (p *Profile) Add(slot Slot, node string, report *weirv1.TimingReport, now time.Time) {
	from, t := p.find(slot, node), report.GetTiming()
	if t == nil {
		return
	}
	if report.Transfer != nil {
		p.record.Transfer = report.Transfer
	}
	if c, sum := report.Checkpoints, p.record.Checkpoints; c != nil {
		p.record.Checkpoints = &weirv1.CheckpointRequests{BySteps: sum.GetBySteps() + c.BySteps, ByTime: sum.GetByTime() + c.ByTime}
	}
	from.add(t)
	from.Traced = append(from.Traced, report.Traced...)
	from.Traced = from.Traced[max(len(from.Traced)-keptSteps, 0):]
	phases := phasesOf(t)
	for index, lag := range report.Lags {
		if peer := p.current[Slot{!slot.IsServer, index}]; peer != nil {
			peer.add(&weirv1.Timing{ObservedSeconds: phases.steady(), LagSeconds: lag, LeadSeconds: report.Spread - lag})
		}
	}
	period := p.periodAt(now)
	for len(from.Busy) <= period {
		from.Busy = append(from.Busy, 0)
		from.Elapsed = append(from.Elapsed, 0)
	}
	from.Busy[period] += float32(phases.steady() - phases[timing.WaitServers] - phases[timing.WaitWorkers] - phases[timing.Other])
	from.Elapsed[period] += float32(phases.steady())
}

func (p *process) add(t *weirv1.Timing) {
	add(p.Total, t)
	add(p.windows[len(p.windows)-1], t)
}

func add(sum, t *weirv1.Timing) {
	if missing := int(timing.NumPhases) - len(sum.Seconds); missing > 0 { // A stored profile of an earlier release has fewer phases.
		sum.Seconds = append(sum.Seconds, make([]float64, missing)...)
	}
	for i := range min(len(sum.Seconds), len(t.Seconds)) {
		sum.Seconds[i] += t.Seconds[i]
	}
	sum.Steps, sum.Units = sum.Steps+t.Steps, sum.Units+t.Units
	sum.SentBytes = sum.SentBytes + t.SentBytes
	sum.ReceivedBytes = sum.ReceivedBytes + t.ReceivedBytes
	sum.NetworkBytes = sum.NetworkBytes + t.NetworkBytes
	sum.ObservedSeconds = sum.ObservedSeconds + t.ObservedSeconds
	sum.LagSeconds = sum.LagSeconds + t.LagSeconds
	sum.LeadSeconds = sum.LeadSeconds + t.LeadSeconds
	addTraffic(sum, t.Traffic)
	addStages(sum, t.Stages)
}

// periodAt returns the index of a time in the timeline, and makes the periods longer if necessary.
func (p *Profile) periodAt(now time.Time) int {
	for {
		period := max(int(now.Sub(p.record.Start.AsTime()).Seconds())/int(p.record.PeriodSeconds), 0)
		if period < maxPeriods {
			return period
		}
		p.record.PeriodSeconds *= 2
		for _, r := range p.processes {
			r.Busy, r.Elapsed = addPairs(r.Busy), addPairs(r.Elapsed)
		}
	}
}

func addPairs(values []float32) []float32 {
	sums := make([]float32, (len(values)+1)/2)
	for i, v := range values {
		sums[i/2] += v
	}
	return sums
}

// CloseWindow ends the open window if it is long enough, and returns it. Otherwise it returns nil.
func (p *Profile) CloseWindow(job Job, now time.Time) *Analysis {
	hasSteps := func(r *process) bool { return r.windows[len(r.windows)-1].Steps >= minWindowSteps }
	if now.Sub(p.windowStart) < minWindow || !slices.ContainsFunc(p.processes, hasSteps) {
		return nil
	}
	a := p.analyze(job, func(r *process) []*weirv1.Timing { return r.windows[len(r.windows)-1:] })
	for _, s := range a.all {
		if s.pace > 0 && s.Steps >= minWindowSteps && (s.process.bestUnits != s.unitsPerStep() || s.pace < s.process.bestPace) {
			s.process.bestPace, s.process.bestUnits = s.pace, s.unitsPerStep()
		}
	}
	for _, r := range p.processes {
		r.windows = append(r.windows[max(len(r.windows)-recentWindows+1, 0):], &weirv1.Timing{})
	}
	p.windowStart = now
	return a
}

// ForgetWindows discards the recent timing, which does not apply to a new assignment.
func (p *Profile) ForgetWindows(now time.Time) {
	for _, r := range p.processes {
		r.windows = []*weirv1.Timing{{}}
	}
	p.windowStart = now
}

// Recent analyzes the latest windows, or everything if they have no training step yet.
func (p *Profile) Recent(job Job) *Analysis {
	if a := p.analyze(job, func(r *process) []*weirv1.Timing { return r.windows }); len(a.workers) > 0 {
		a.isRecent = true
		return a
	}
	return p.Whole(job)
}

// Whole analyzes all the job's time.
func (p *Profile) Whole(job Job) *Analysis {
	a := p.analyze(job, func(r *process) []*weirv1.Timing { return []*weirv1.Timing{r.Total} })
	for _, s := range a.all {
		s.slowdown = 0 // The best pace is known only in memory, so the verdict would change with the leader.
	}
	return a
}

func (p *Profile) analyze(job Job, periods func(*process) []*weirv1.Timing) *Analysis {
	var all []*sample
	for _, r := range p.processes {
		sum := &weirv1.Timing{}
		for _, t := range periods(r) {
			add(sum, t)
		}
		all = append(all, newSample(r, sum))
	}
	slices.SortStableFunc(all, func(a, b *sample) int {
		if a.process.Server != b.process.Server {
			return map[bool]int{true: 1, false: -1}[a.process.Server]
		}
		return cmp.Compare(a.process.Index, b.process.Index)
	})
	return newAnalysis(job, p.record, all)
}
