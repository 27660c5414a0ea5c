package worker

import (
	"sync"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// overlap pushes each partition as soon as all of a worker's replicas have finished that partition's gradient, while
// their backward passes continue (C8). A nil overlap never pushes early.
type overlap struct {
	client     *paramserver.Client
	set        *replicaSet
	parameters []float32
	faults     *fault.Plan
	active     bool // between begin and end
	step       uint64
	freeze     bool

	mu            sync.Mutex // guards the fields below
	unfinished    []int      // by partition, the values that are not final, summed over the replicas
	holdsBack     bool       // a part of the gradient is withheld because it is not finite
	summer        summer
	totals        map[int]shard.Totals
	contributions []paramserver.Contribution // empty before the step's first push
}

func (g gradientLoop) newOverlap() *overlap {
	return &overlap{client: g.client, set: g.set, parameters: g.parameters, faults: g.cfg.Faults, totals: make(map[int]shard.Totals)}
}

// pays reports whether overlap is worthwhile, which requires a network transfer to hide. Shared memory involves no
// transfer.
func (o *overlap) pays() bool { return o != nil && o.client.IsRemote() }

// begin makes the replicas report their progress in a training step, until end.
func (o *overlap) begin(step uint64, freeze bool) {
	o.active, o.step, o.freeze, o.holdsBack = true, step, freeze, false
	o.unfinished, o.contributions = o.unfinished[:0], o.contributions[:0]
	for _, span := range o.set.spans {
		o.unfinished = append(o.unfinished, (span.end-span.first)*len(o.set.replicas))
	}
	for _, r := range o.set.replicas {
		r.onFinal = func(first, end int, loss float64) { o.finish(r, first, end, loss) }
	}
}

func (o *overlap) end() {
	o.active = false
	for _, r := range o.set.replicas {
		r.onFinal = nil
	}
}

// hasPushed reports whether the servers have received a part of the step that was just computed.
func (o *overlap) hasPushed() bool { return o != nil && o.active && len(o.contributions) > 0 }

// isHoldingBack reports whether a part of that step was withheld because it is not finite.
func (o *overlap) isHoldingBack() bool { return o != nil && o.active && o.holdsBack }

// finish records that the values [first, end) of a replica's gradient are final, and pushes the partitions that they
// complete.
func (o *overlap) finish(r *replica, first, end int, loss float64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if loss*0 != 0 { // The worker first looks for the records that are to blame; see checkFinite.
		o.holdsBack = true
		return
	}
	o.totals[r.index] = shard.Totals{Records: r.count, Loss: loss}
	for p, span := range o.set.spans {
		if n := min(end, span.end) - max(first, span.first); n > 0 {
			o.unfinished[p] -= n
			if o.unfinished[p] == 0 {
				o.push(p)
			}
		}
	}
}

// push adds the replicas' gradients for one partition, and starts to send them if they are finite.
func (o *overlap) push(partition int) {
	if !o.add(partition) {
		o.holdsBack = true
		return
	}
	if len(o.contributions) == 0 {
		o.describeContributions()
	}
	c, span := &o.contributions[0], o.set.spans[partition]
	if o.faults.Spoil(fault.Pushing, o.step, c.Gradient[span.first:span.end]) {
		c.Scans[partition] = shard.Scan{}
	}
	o.client.PushEarly(partition, o.step, o.contributions, o.freeze, o.parameters)
	o.faults.At(fault.PushedEarly, o.step)
}

func (o *overlap) add(partition int) (isFinite bool) {
	meter := o.set.objective.meter
	defer meter.End(meter.Begin(timing.Sum))
	isFinite = true
	for _, subtree := range o.set.cover {
		members := o.set.members(subtree)
		o.set.addPartition(&o.summer, members, partition)
		isFinite = isFinite && members[0].scans[partition].IsFinite
	}
	return isFinite
}

// describeContributions sets o.contributions, once every replica has reported its totals.
func (o *overlap) describeContributions() {
	for _, subtree := range o.set.cover {
		sum := o.set.fold(subtree, func(left, right *replica) *replica {
			l, r := o.totals[left.index], o.totals[right.index]
			o.totals[left.index] = shard.Totals{Records: l.Records + r.Records, Loss: l.Loss + r.Loss}
			return left
		})
		totals := o.totals[sum.index]
		o.contributions = append(o.contributions, paramserver.Contribution{
			Subtree: subtree.Subtree, Records: totals.Records, Loss: totals.Loss, Gradient: sum.total, Scans: sum.scans,
		})
	}
}

// hasAdded reports whether push has added the gradients of a partition in this step.
func (o *overlap) hasAdded(partition int) bool {
	return o != nil && o.active && o.unfinished[partition] == 0
}
