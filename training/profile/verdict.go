package profile

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/telemetry/timing"
)

// The values of Verdict.cause.
const (
	CauseNone           = "none"
	CauseSlowWorker     = "slow_worker"
	CauseSlowServer     = "slow_server"
	CauseSlowLink       = "slow_link"
	CauseUnevenReplicas = "uneven_replicas"
	CauseUnevenStages   = "uneven_stages"
	CausePipelineBubble = "pipeline_bubble"
	CauseOverload       = "overload"
	CauseData           = "data"
	CauseCheckpoints    = "checkpoints"
	CauseValidation     = "validation"
	CauseServers        = "servers"
	CauseNetwork        = "network"
	CauseLatency        = "latency"
	CauseJitter         = "jitter"
	CauseShortSteps     = "short_steps"
	CauseHostCPU        = "host_cpu"
)

const (
	// Notable is the smallest fraction of lost time that is reported.
	Notable = 0.2
	// A process is slow if it needs slowFactor times as long for a unit as the median of its role.
	slowFactor = 1.5
	// Servers that write checkpoints for more than busyWriting of their time compete with training.
	busyWriting = 0.3
	// Checkpoints slow down a job of one process if 'checkpoint_every' has caused manyCheckpoints, and starting them takes
	// notableCheckpointStarts of the time. One job lost 58% to them while their starts took 4%.
	manyCheckpoints, notableCheckpointStarts = 20, 0.02
	// minLagSteps is the minimum number of steps over which a node must lag. Even on equal links, some node lags for
	// several steps in a row if the links are saturated.
	minLagSteps = 8
	// notableLoss is the smallest fraction of retransmitted segments that is reported.
	notableLoss = 0.01
)

// finding is a cause of lost time.
type finding struct {
	cause string
	// cost estimates the fraction of the time that is lost to this cause.
	cost    float64
	culprit *sample // nil if no single process is at fault
	// The sentence of a verdict is "problem; remedy".
	problem, remedy string
	// isForecast is set if the forecast covers the cause. Its advice, if there is any, then replaces remedy.
	isForecast bool
}

func percent(fraction float64) string { return fmt.Sprintf("%.0f%%", 100*fraction) }

func worst(findings ...finding) finding {
	return slices.MaxFunc(append(findings, finding{}), func(a, b finding) int { return cmp.Compare(a.cost, b.cost) })
}

// diagnose returns the main cause of lost time, and the fraction that is lost in all (TM4).
func (a *Analysis) diagnose() (f finding, lost float64) {
	pipeline := a.pipeline()
	useful := mean(a.workers, timing.Compute, timing.Update) // Only a hosting worker updates.
	lost = max(1-useful, pipeline.cost)                      // A worker with several shards computes while some are idle.
	// These causes also make the workers wait for each other and for the servers, so they come first.
	f = worst(slices.Concat(a.stragglers(), []finding{a.unevenReplicas(), a.overload(), a.data(), a.checkpoints(), a.validation()})...)
	switch {
	case f.cost >= Notable:
	case a.job.IsHosted:
		f = a.hosted(lost)
	case lost > Notable:
		f = worst(f, pipeline, a.copiesAndSums(), a.busyServers(), a.exchange(a.newForecast()), a.jitter())
	default:
		f = finding{
			cause: CauseNone, problem: "Workers compute " + percent(1-lost) + " of the time", remedy: "to go faster, raise 'workers' or 'resources.cpu'",
		}
	}
	return f, min(max(lost, f.cost), 1)
}

// hosted describes a job that runs as one process. Its checkpoints are written in the background on its own cores, which counts as
// slower computation. Only the much shorter time to start them is measured.
func (a *Analysis) hosted(lost float64) finding {
	problem := "One process computes and applies gradients " + percent(1-lost) + " of the time"
	if a.record.Checkpoints.GetBySteps() >= manyCheckpoints && mean(a.workers, timing.Checkpoint) >= notableCheckpointStarts {
		return finding{cause: CauseCheckpoints, problem: problem + ", but shares its cores with frequent checkpoints", remedy: a.checkpointRemedy()}
	}
	return finding{cause: CauseNone, problem: problem, remedy: "to go faster, give it more cores, or add nodes and set 'workers' and 'servers'"}
}

// Verdict names the main cause of lost time. It returns nil if no worker has reported a training step.
func (a *Analysis) Verdict() *weirv1.Verdict {
	if len(a.workers) == 0 {
		return nil
	}
	f, lost := a.diagnose()
	v := &weirv1.Verdict{Cause: f.cause, Lost: lost, StepSeconds: a.stepSeconds()}
	if f.isForecast {
		if advice := a.advise(a.newForecast()); len(advice.changes) > 0 {
			f.remedy, v.Advice, v.Speedup = advice.String(), advice.response(), math.Round(100*advice.speedup)/100
			if f.cause == CauseNetwork && advice.changes[0].setting == "servers" {
				v.Cause = CauseServers
			}
		}
	}
	v.Text = strings.ToUpper(f.problem[:1]) + f.problem[1:] + "; " + f.remedy + "."
	if f.culprit != nil {
		v.Process = f.culprit.process.slot().String()
		v.Node = f.culprit.process.Node
	}
	return v
}

// Waiting returns the fraction of the time that the workers have lost beyond a normal exchange, and the main reason.
func (a *Analysis) Waiting() (waiting float64, reason string) {
	if len(a.workers) == 0 {
		return 0, ""
	}
	waiting = mean(a.workers, timing.WaitWorkers, timing.Paused)
	reason = "workers waited for each other"
	if a.job.IsHosted {
		reason = "the process waited for data or for a CPU"
	}
	if !a.job.IsStream {
		waiting += mean(a.workers, timing.Data)
	}
	waiting = max(waiting-a.validation().cost, 0)
	switch f, _ := a.diagnose(); {
	case f.culprit != nil, f.cause == CauseOverload, f.cause == CauseData && !a.job.IsStream, f.cause == CauseUnevenStages, f.cause == CausePipelineBubble:
		waiting, reason = max(waiting, f.cost), f.problem
	}
	return waiting, reason
}

// stragglers returns a finding for each slow process and each slow link.
func (a *Analysis) stragglers() (found []finding) {
	for _, role := range [][]*sample{a.workers, a.servers} {
		usual := a.usualWork(role)
		for _, s := range role {
			own, pace := usual(s)
			f := finding{cause: CauseSlowWorker, culprit: s, cost: (s.own - own) * s.seconds / max(a.Seconds(), s.seconds), remedy: s.drainAdvice()}
			if s.pace < slowFactor*pace || f.cost < Notable {
				continue
			}
			f.problem = s.name() + " " + s.symptom(pace)
			if s.process.Server {
				f.cause = CauseSlowServer
			} else if a.job.KeepsReplicas {
				f.remedy = "remove 'rebalance: false', or " + f.remedy
			}
			found = append(found, f)
		}
	}
	if len(found) > 0 {
		return found
	}
	return a.slowLink()
}

// usualWork returns a function that gives the values of own and pace that a process of a role would have on a healthy node.
func (a *Analysis) usualWork(role []*sample) func(*sample) (own, pace float64) {
	if a.isPipeline() && len(role) > 0 && !role[0].process.Server {
		return a.usualShardWork()
	}
	own, pace := median(role, ownOf), median(role, paceOf)
	return func(*sample) (float64, float64) { return own, pace }
}

func (s *sample) drainAdvice() string {
	return fmt.Sprintf("check the node and run 'weir node drain %s' if it is faulty", s.process.Node)
}

// slowLink finds the node whose pushes and responses are late although its processes are not the cause. Some lag is
// normal, because connections share a link, and the backward pass finishes one partition after another. With two nodes,
// there is only one path to measure. Lag that the job's placement explains is no fault of a node (TM9), and the shards of
// a pipeline push at different times by design (TM10).
func (a *Analysis) slowLink() []finding {
	if a.isCrowded() || a.isPipeline() || median(a.workers, func(s *sample) float64 { return float64(s.Steps) }) < minLagSteps {
		return nil
	}
	lags, culprits, usual := make(map[string]float64), make(map[string]*sample), 0.0 // by node
	for _, role := range [][]*sample{a.workers, a.servers} {
		own, upperMedian := median(role, ownOf), -median(role, func(s *sample) float64 { return -s.lag })
		usual += upperMedian
		worstOn := make(map[string]float64)
		for _, s := range role {
			node, excess := s.process.Node, s.lag-upperMedian-max(s.own-own, 0)-s.share(timing.Validate, timing.Checkpoint)
			worstOn[node] = max(worstOn[node], excess)
			if s.NetworkBytes > 0 && (culprits[node] == nil || s.lag > culprits[node].lag) {
				culprits[node] = s
			}
		}
		for node, excess := range worstOn {
			lags[node] += excess
		}
	}
	for _, l := range a.links {
		if node, s := l.node, culprits[l.node]; s != nil && len(lags) > 2 && lags[node] >= max(Notable, usual) && a.excessLoad(l) < unevenFactor {
			problem := fmt.Sprintf("the link of node %s is slow, so the others wait for it %s of the time", node, percent(min(lags[node], 1)))
			if l.retransmitted() >= notableLoss {
				problem += ", and it retransmits " + percent(l.retransmitted()) + " of its segments"
			}
			return []finding{{cause: CauseSlowLink, cost: lags[node], culprit: s, problem: problem, remedy: s.drainAdvice()}}
		}
	}
	return nil
}

// symptom describes a slow process, given the usual pace of its role.
func (s *sample) symptom(usual float64) string {
	activity := "to compute a gradient"
	switch {
	case s.share(timing.Paused) > s.own/2:
		return "is paused or short of CPU " + percent(s.share(timing.Paused)) + " of the time"
	case s.process.Server:
		activity = "to update a partition"
	case s.share(timing.Data) > s.own/2:
		activity = "for a gradient, mostly to load data"
	}
	return fmt.Sprintf("takes %.1f times as long as the others %s", ratio(s.pace, usual), activity)
}

func (a *Analysis) unevenReplicas() finding {
	least, most, slots := math.Inf(1), 0.0, make(map[uint32]bool)
	for _, w := range a.workers {
		least, most, slots[w.process.Index] = min(least, w.unitsPerStep()), max(most, w.unitsPerStep()), true
	}
	units := a.job.Replicas
	if a.isPipeline() {
		units *= a.job.Shards
	}
	if units%len(slots) == 0 || most != least+1 {
		return finding{}
	}
	// A worker with fewer replicas waits at most as long as one replica takes.
	idle := median(a.workers, paceOf) / a.stepSeconds() * (most - float64(units)/float64(len(slots)))
	f := finding{
		cause: CauseUnevenReplicas, cost: min(a.unscheduledWait(), idle),
		problem: fmt.Sprintf("some workers compute %.0f replicas and the others %.0f", most, least),
		remedy:  "no other number of 'workers' is predicted to be faster", isForecast: true,
	}
	if a.isPipeline() {
		f.problem = fmt.Sprintf("some workers compute %.0f shards and the others %.0f", most, least)
		f.remedy = fmt.Sprintf("make 'workers' a divisor of %d", units)
	}
	return f
}

func (a *Analysis) overload() finding {
	f := finding{cause: CauseOverload, remedy: "raise 'resources.cpu' so that fewer processes share a node, or stop other work on the nodes"}
	if paused := median(a.workers, func(s *sample) float64 { return s.share(timing.Paused) }); paused >= Notable/2 {
		f.cost, f.problem = mean(a.workers, timing.Paused, timing.WaitWorkers), "most workers are paused or short of CPU "+percent(paused)+" of the time"
	} else if slowdown := median(a.workers, func(s *sample) float64 { return s.slowdown }); slowdown >= 2 && !a.job.HasTrees && !a.job.IsStream {
		f.cost = mean(a.workers, gradientPhases...) * (1 - 1/slowdown)
		f.problem = fmt.Sprintf("most workers take %.1f times as long for a gradient as they did earlier", slowdown)
	}
	return f
}

func (a *Analysis) data() finding {
	f := finding{cause: CauseData, cost: mean(a.workers, timing.Data)}
	f.problem = "workers wait for data " + percent(f.cost) + " of the time"
	switch {
	case a.job.IsStream:
		f.remedy = "the stream has caught up with its source, so fewer 'workers' would do"
	case a.job.IsScript:
		f.remedy = "raise 'num_workers' in the script's DataLoader and 'resources.cpu' with it, or prepare the data in an earlier step"
	default:
		f.remedy = "raise 'resources.memory' so that the dataset stays in memory, or raise 'workers'"
	}
	return f
}

func (a *Analysis) checkpoints() finding {
	// A server's other phases hide a background write, so compare the write time only with the time outside those phases.
	writing := ratio(mean(a.servers, timing.Checkpoint), mean(a.servers, timing.Checkpoint, timing.WaitWorkers))
	f := finding{
		cause: CauseCheckpoints, cost: mean(a.workers, timing.Checkpoint), remedy: a.checkpointRemedy(),
		problem: "servers write checkpoints " + percent(writing) + " of the time",
	}
	if writing > busyWriting {
		f.cost += writing * (1 - mean(a.workers, gradientPhases...))
	}
	return f
}

// checkpointRemedy names the setting that has caused most checkpoints. A stored profile may lack the causes.
func (a *Analysis) checkpointRemedy() string {
	switch requests := a.record.Checkpoints; {
	case requests == nil || requests.BySteps > requests.ByTime:
		return fmt.Sprintf("raise 'checkpoint_every' from %d", a.job.CheckpointEvery)
	case requests.ByTime == 0:
		return "none of them was periodic, but the last step, a new best validation score and a preemption always write one"
	case a.job.CheckpointInterval > 0:
		return fmt.Sprintf("raise 'checkpoint_interval' from %s", humanize.Duration(a.job.CheckpointInterval))
	}
	return "they were due by time, so set a longer 'checkpoint_interval', such as 30m"
}

func (a *Analysis) validation() finding {
	f := finding{cause: CauseValidation, remedy: "raise 'validate_every', or use fewer validation records"}
	for _, w := range a.workers {
		f.cost = max(f.cost, w.share(timing.Validate))
	}
	f.problem = "validation takes " + percent(f.cost) + " of the time"
	return f
}

// copiesAndSums does not advise more workers: that would leave the same sums to a relay or to the servers.
func (a *Analysis) copiesAndSums() finding {
	cost := mean(a.workers, timing.Copy, timing.Sum)
	return finding{
		cause: CauseHostCPU, cost: cost, problem: "workers copy and add gradients and parameters " + percent(cost) + " of the time",
		remedy: "raise 'resources.cpu', or compute more per gradient with a larger batch, which changes the result",
	}
}

// updateShare returns the fraction of the time in which workers wait for the servers' computation.
func (a *Analysis) updateShare() float64 {
	return min(mean(a.servers, updatePhases...), mean(a.workers, timing.WaitServers, timing.Send))
}

func (a *Analysis) busyServers() finding {
	return finding{
		cause: CauseServers, cost: a.updateShare(), remedy: a.moreServers(2 * len(a.servers)),
		problem: "servers add and apply gradients " + percent(mean(a.servers, updatePhases...)) + " of the time",
	}
}

func (a *Analysis) moreServers(n int) string {
	if n > a.job.Partitions {
		return fmt.Sprintf("raise 'servers' and 'partitions' to %d", n)
	}
	return fmt.Sprintf("raise 'servers' to %d", n)
}

// exchange explains the part of the exchange time that is not due to the servers' computation.
func (a *Analysis) exchange(fc *forecast) finding {
	f := finding{cause: CauseNetwork, cost: mean(a.workers, timing.WaitServers, timing.Send, timing.Other) - a.updateShare(), isForecast: true}
	if fc.busiest != nil {
		// Workers also wait for each other because some pushes share links, while others cross no link.
		f.cost = max(f.cost, ratio(fc.latency+fc.transfer, fc.step))
	}
	switch {
	case fc.busiest == nil || fc.latency+fc.transfer < f.cost*fc.step/2:
		f.cause = CauseShortSteps
		f.problem = fmt.Sprintf("exchanging gradients and parameters takes %s of each step of %s", percent(f.cost), humanize.Seconds(fc.step))
		f.remedy = fmt.Sprintf("raise 'batch', which changes the result: twice the size gives about %.1f times the records per second", 2/(2-f.cost))
	case !fc.isMeasured:
		f.problem = fmt.Sprintf("the network takes %s of the time, and its links are not measured", percent(f.cost))
		f.remedy = "check their rate and round trip"
	case fc.latency > fc.transfer:
		f.cause = CauseLatency
		f.remedy = "no setting is predicted to help, so use nodes that are closer to each other"
		f.problem = fmt.Sprintf("latency takes %s of the time: %s", percent(fc.latency/fc.step), a.describeRoundTrips(fc))
	default:
		f.remedy = "no setting is predicted to help, so use faster links"
		f.problem = fmt.Sprintf("bandwidth takes %s of the time: %s", percent(fc.transfer/fc.step), a.describeLoad(fc.busiest))
	}
	// Name the second of two causes too.
	if f.cause == CauseLatency && fc.transfer >= Notable*fc.step {
		f.problem += fmt.Sprintf(", and bandwidth takes %s: %s", percent(fc.transfer/fc.step), a.describeLoad(fc.busiest))
	} else if f.cause == CauseNetwork && fc.isMeasured && fc.latency >= Notable*fc.step {
		f.problem += fmt.Sprintf(", and latency takes %s: %s", percent(fc.latency/fc.step), a.describeRoundTrips(fc))
	}
	return f
}

// describeRoundTrips names the causes of a step's round trips.
func (a *Analysis) describeRoundTrips(fc *forecast) string {
	e := fc.exchange
	if !fc.isModeled {
		return "a round trip takes " + humanize.Seconds(fc.roundTrip)
	}
	var reasons []string
	if e.CopyTrips > 0 {
		reasons = append(reasons, "1 for 'copies'")
	}
	if e.NormTrips > 0 {
		reasons = append(reasons, map[bool]string{true: "1 for 'clip_norm'", false: "1 for 'non_finite'"}[a.job.ClipsNorm])
	}
	if e.GrantTrips > 0 {
		reasons = append(reasons, fmt.Sprint(e.GrantTrips, " for the admission of many pushes"))
	}
	text := fmt.Sprintf("a step waits for %s of %s", humanize.Amount(e.RoundTrips(), "round trip"), humanize.Seconds(fc.roundTrip))
	if len(reasons) > 0 {
		text += " (" + strings.Join(reasons, ", ") + ")"
	}
	return text
}

// describeLoad describes the busiest link.
func (a *Analysis) describeLoad(l *link) string {
	text := fmt.Sprintf("the busiest link carries %s per step", humanize.Bytes(uint64(l.load())))
	var notes []string
	if excess := a.excessLoad(l); excess >= unevenFactor {
		notes = append(notes, fmt.Sprintf("%.1f times the median, because of the job's placement", excess))
	}
	if l.retransmitted() >= notableLoss {
		notes = append(notes, percent(l.retransmitted())+" of its segments are retransmitted")
	}
	if len(notes) > 0 {
		text += " (" + strings.Join(notes, ", and ") + ")"
	}
	return text
}

func (a *Analysis) jitter() finding {
	cost := a.unscheduledWait()
	f := finding{
		cause: CauseJitter, cost: cost, problem: "workers wait for each other " + percent(cost) + " of the time, although none is steadily slow",
		remedy: "if they share CPUs, lower 'workers' or raise 'resources.cpu'",
	}
	if a.schedule.span > 0 {
		f.problem = "workers wait for each other or for activations " + percent(cost) + " of the time, in addition to the pipeline bubble"
	}
	// On a network, speculation disables local aggregation and sends gradients twice.
	if !a.job.Speculates && len(a.links) == 0 && !a.job.IsScript && !a.job.HasTrees && !a.job.IsAsync && !a.job.IsModelParallel {
		f.remedy += ", and otherwise set 'speculate_after'"
	}
	return f
}
