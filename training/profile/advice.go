package profile

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/training/capacity"
)

const (
	// A change is advised if it gives minSpeedup on its own, and minFurtherSpeedup on top of the better changes (TM8).
	minSpeedup, minFurtherSpeedup = 1.15, 1.05
	// If the busiest link carries less than minModeled times the predicted bytes, the model does not describe the job.
	minModeled = 0.7
)

// codecRatios has the size of a gradient with each codec or transfer precision of a synchronous job.
var codecRatios = map[string]float64{"fp16": 0.5, "bf16": 0.5, "int8": 0.25}

// forecast breaks down the measured time of a step, and predicts the step time for another layout (TM8).
type forecast struct {
	layout   capacity.Layout
	exchange capacity.Exchange
	// isModeled is set if layout describes the job. Otherwise nothing is predicted.
	isModeled bool
	// busiest is nil if the job uses no network. isMeasured is set if all links are measured.
	busiest    *link
	isMeasured bool
	roundTrip  float64
	// A step's time consists of round trips (latency), sending bytes (transfer), the computation of the busiest worker,
	// and a remainder.
	step, latency, transfer float64
	// secondsPerByte is the cost of a further byte on the busiest link.
	secondsPerByte float64
	// computeSeconds has the time of a worker for a step, by its number of replicas.
	computeSeconds map[int]float64
}

func nodesOf(role []*sample) (nodes []string) {
	for _, s := range principals(role) {
		nodes = append(nodes, s.process.Node)
	}
	return nodes
}

func (a *Analysis) newForecast() *forecast {
	job, plan := a.job, a.record.Transfer
	f := &forecast{step: a.stepSeconds(), isMeasured: len(a.links) > 0, computeSeconds: make(map[int]float64)}
	f.layout = capacity.Layout{
		Workers: nodesOf(a.workers), Servers: nodesOf(a.servers), Replicas: job.Replicas, Partitions: job.Partitions, Copies: job.Copies,
		ModelBytes: median(a.workers, func(s *sample) float64 { return ratio(float64(s.ReceivedBytes), float64(s.Steps)) }),
		CodecRatio: codecRatios[job.Codec], Overlaps: plan.GetOverlap().GetOn(), NeedsNorm: job.ClipsNorm || job.SkipsNonFinite,
		TransferRatio: codecRatios[job.TransferPrecision],
		// A job that can overlap can also aggregate locally once the codec is removed, unless the job speculates.
		Aggregates: plan.GetLocalAggregation().GetOn() || (plan.GetOverlap().GetOn() && !job.Speculates),
	}
	byReplicas, busy, delivery := make(map[int][]*sample), 0.0, 0.0
	for _, w := range principals(a.workers) {
		byReplicas[int(w.unitsPerStep())] = append(byReplicas[int(w.unitsPerStep())], w)
	}
	for n, workers := range byReplicas {
		f.computeSeconds[n] = f.step * mean(workers, timing.Compute, timing.Copy, timing.Sum, timing.Data)
		busy = max(busy, mean(workers, timing.Compute, timing.Copy, timing.Sum, timing.Data, timing.Paused, timing.Validate, timing.Checkpoint))
	}
	for _, l := range a.links {
		if f.busiest == nil || l.load() > f.busiest.load() {
			f.busiest = l
		}
		f.isMeasured = f.isMeasured && l.isMeasured
		f.roundTrip = max(f.roundTrip, l.roundTrip)
		delivery = max(delivery, l.deliverySeconds)
	}
	l := f.layout
	isPlain := !job.HasTrees && !job.IsAsync && !job.IsModelParallel && !job.IsLocal
	if !isPlain || len(l.Servers) == 0 || len(l.Servers) > l.Partitions || len(l.Workers) > l.Replicas {
		f.exchange = capacity.Exchange{LinkBytes: 1} // It has at least one round trip.
	} else {
		f.exchange = l.Exchange()
		f.isModeled = !f.isMeasured || f.busiest.load() >= minModeled*f.exchange.LinkBytes
	}
	if f.busiest == nil {
		return f
	}
	waiting := f.step * max(1-busy-a.schedule.leastIdle-a.updateShare(), 0)
	f.latency = min(float64(f.exchange.RoundTrips())*f.roundTrip, waiting)
	f.transfer = waiting - f.latency
	bytes := f.exchange.SerialBytes
	if f.isMeasured {
		f.transfer = min(f.transfer, 2*delivery) // Pushes and pulls may take turns. Any further time is not due to the links.
		bytes = max(bytes, f.busiest.load())
	}
	f.secondsPerByte = ratio(f.transfer, bytes)
	return f
}

// compute returns the computation time of a worker with the given number of replicas. Replicas may run in parallel, so
// the time is extrapolated only if workers with different replica counts were measured.
func (f *forecast) compute(replicas int) float64 {
	counts := slices.Sorted(maps.Keys(f.computeSeconds))
	least, most := counts[0], counts[len(counts)-1]
	if least == most {
		return f.computeSeconds[most]
	}
	perReplica := max(f.computeSeconds[most]-f.computeSeconds[least], 0) / float64(most-least)
	return max(f.computeSeconds[most]-float64(most-replicas)*perReplica, f.computeSeconds[most]*float64(replicas)/float64(most))
}

// speedup returns the predicted speed with a layout, divided by the measured one.
func (f *forecast) speedup(l capacity.Layout) float64 {
	most := func(l capacity.Layout) int { return (l.Replicas + len(l.Workers) - 1) / len(l.Workers) }
	step := f.step + f.compute(most(l)) - f.compute(most(f.layout))
	if f.busiest != nil {
		e := l.Exchange()
		step += float64(e.RoundTrips()-f.exchange.RoundTrips()) * ratio(f.latency, float64(f.exchange.RoundTrips()))
		step += (e.SerialBytes - f.exchange.SerialBytes) * f.secondsPerByte
	}
	return ratio(f.step, step)
}

// change is a new value for one setting.
type change struct {
	setting, value string
	// action states the change as an instruction, and caveat describes its side effects.
	action, caveat string
	apply          func(*capacity.Layout)
	speedup        float64
}

// merit orders the changes. Of two that help about equally, the one without side effects comes first.
func (c change) merit() float64 {
	const caveatDiscount = 0.95
	if c.caveat != "" {
		return caveatDiscount * c.speedup
	}
	return c.speedup
}

// changes returns the changes that might help. If several change the same setting, the first one that helps is preferred.
func (a *Analysis) changes(f *forecast) (all []change) {
	const changesResult = "changes the result"
	l := f.layout
	if workers := nextDivisor(l.Replicas, len(l.Workers)); workers > len(l.Workers) && len(f.computeSeconds) > 1 {
		all = append(all, change{
			setting: "workers", value: strconv.Itoa(workers), action: fmt.Sprintf("raise 'workers' to %d", workers),
			apply: func(l *capacity.Layout) { l.Workers = spread(l.Workers, workers) },
		})
	}
	if nodes := slices.Compact(slices.Sorted(slices.Values(l.Workers))); len(nodes) > len(l.Servers) {
		c := change{setting: "servers", value: strconv.Itoa(len(nodes)), action: a.moreServers(len(nodes))}
		c.apply = func(l *capacity.Layout) { l.Servers, l.Partitions = nodes, max(l.Partitions, len(nodes)) }
		all = append(all, c)
	}
	if !f.isMeasured { // The other changes depend on whether round trips or bytes take the time.
		return all
	}
	if f.exchange.CopyTrips > 0 {
		all = append(all, change{
			setting: "copies", value: "1", action: "set 'copies' to 1", caveat: "a lost server then rolls back to a checkpoint",
			apply: func(l *capacity.Layout) { l.Copies = 1 },
		})
	}
	if a.job.ClipsNorm && !a.job.SkipsNonFinite {
		all = append(all, change{
			setting: "clip_norm", action: "remove 'clip_norm'", caveat: changesResult,
			apply: func(l *capacity.Layout) { l.NeedsNorm = false },
		})
	}
	if l.CodecRatio > 0 {
		return append(all, change{setting: "codec", action: "remove 'codec'", caveat: changesResult, apply: func(l *capacity.Layout) { l.CodecRatio = 0 }})
	}
	for _, precision := range []string{"bf16", "int8"} {
		all = append(all, change{
			setting: "transfer_precision", value: precision, action: "set 'transfer_precision' to " + precision, caveat: changesResult,
			apply: func(l *capacity.Layout) { l.TransferRatio = codecRatios[precision] },
		})
	}
	return all
}

// nextDivisor returns the smallest divisor d of n with d >= least. least must not exceed n.
func nextDivisor(n, least int) int {
	for n%least != 0 {
		least++
	}
	return least
}

// spread returns the nodes of n workers. It keeps the given nodes, and places each additional worker on the node with the
// fewest workers.
func spread(nodes []string, n int) []string {
	counts := make(map[string]int)
	for _, node := range nodes {
		counts[node]++
	}
	for nodes = slices.Clone(nodes); len(nodes) < n; {
		node := slices.MinFunc(nodes, func(a, b string) int { return cmp.Compare(counts[a], counts[b]) })
		nodes, counts[node] = append(nodes, node), counts[node]+1
	}
	return nodes
}

// advice is the changes that are predicted to help, the best first, and the speedup with all of them.
type advice struct {
	changes []change
	speedup float64
}

func (a *Analysis) advise(f *forecast) (chosen advice) {
	if !f.isModeled {
		return chosen
	}
	var helpful []change
	for _, c := range a.changes(f) {
		l := f.layout
		c.apply(&l)
		c.speedup = f.speedup(l)
		if c.speedup >= minSpeedup && !slices.ContainsFunc(helpful, func(other change) bool { return other.setting == c.setting }) {
			helpful = append(helpful, c)
		}
	}
	slices.SortStableFunc(helpful, func(a, b change) int { return cmp.Compare(b.merit(), a.merit()) })
	combined := f.layout
	for _, c := range helpful {
		l := combined
		c.apply(&l)
		if speedup := f.speedup(l); speedup >= minFurtherSpeedup*chosen.speedup {
			combined, chosen = l, advice{append(chosen.changes, c), speedup}
		}
	}
	return chosen
}

// String returns the remedy of a verdict.
func (v advice) String() string {
	var clauses []string
	for i, c := range v.changes {
		clause := fmt.Sprintf("%s for about %.1f times", c.action, c.speedup)
		if i == 0 {
			clause += " the speed"
		}
		if c.caveat != "" {
			clause += " (" + c.caveat + ")"
		}
		clauses = append(clauses, clause)
	}
	if len(clauses) > 1 {
		clauses = append(clauses, fmt.Sprintf("or combine them for about %.1f times", v.speedup))
	}
	return strings.Join(clauses, ", ")
}

func (v advice) response() (changes []*weirv1.SettingChange) {
	for _, c := range v.changes {
		changes = append(changes, &weirv1.SettingChange{Setting: c.setting, Value: c.value, Speedup: math.Round(100*c.speedup) / 100})
	}
	return changes
}
