package worker

import (
	"sync"

	"github.com/weir-ml/weir/internal/fault"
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
	ranges     [][2]int // the bounds of the partitions
	active     bool     // between begin and end
	step       uint64
	freeze     bool

	mu            sync.Mutex // guards the fields below
	unfinished    []int      // by partition, the values that are not final, summed over the replicas
	holdsBack     bool       // a part of the gradient is withheld because it is not finite
	totals        map[int]shard.Totals
	contributions []paramserver.Contribution // empty before the step's first push
}

func (g gradientLoop) newOverlap() *overlap {
	size := g.model.NumParameters()
	partitions := int(g.assignment.GetPartitions())
	o := &overlap{client: g.client, set: g.set, parameters: g.parameters, faults: g.cfg.Faults, totals: make(map[int]shard.Totals)}
	for p := range partitions {
		first, end := shard.Range(size, partitions, p)
		o.ranges = append(o.ranges, [2]int{first, end})
	}
	return o
}

// pays reports whether overlap is worthwhile, which requires a network transfer to hide. Shared memory involves no
// transfer.
func (o *overlap) pays() bool { return o != nil && o.client.IsRemote() }

// begin makes the replicas report their progress in a training step, until end.
func (o *overlap) begin(step uint64, freeze bool) {
	o.active, o.step, o.freeze, o.holdsBack = true, step, freeze, false
	o.unfinished, o.contributions = o.unfinished[:0], o.contributions[:0]
	for _, r := range o.ranges {
		o.unfinished = append(o.unfinished, (r[1]-r[0])*len(o.set.replicas))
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

// finish records that the values [first, end) of a replica's gradient are final, and pushes the partitions that they
// complete.
func (o *overlap) finish(r *replica, first, end int, loss float64) {
	isRejected := loss*0 != 0 || shard.Rejects(r.gradient[first:end], 0, 1, nil)
	o.mu.Lock()
	defer o.mu.Unlock()
	if isRejected { // The worker first looks for the records that are to blame; see checkFinite.
		o.holdsBack = true
		return
	}
	o.totals[r.index] = shard.Totals{Records: r.count, Loss: loss}
	for p, span := range o.ranges {
		if n := min(end, span[1]) - max(first, span[0]); n > 0 {
			o.unfinished[p] -= n
			if o.unfinished[p] == 0 {
				o.push(p)
			}
		}
	}
}

// push adds the replicas' gradients for one partition, and starts to send them.
func (o *overlap) push(partition int) {
	first := o.ranges[partition][0]
	end := o.ranges[partition][1]
	isFirst := len(o.contributions) == 0
	for _, subtree := range o.set.cover {
		sum := o.set.fold(subtree, func(left, right *replica) *replica {
			o.set.objective.addPartition(left.gradient, right.gradient, first, end)
			if isFirst {
				l, r := o.totals[left.index], o.totals[right.index]
				o.totals[left.index] = shard.Totals{Records: l.Records + r.Records, Loss: l.Loss + r.Loss}
			}
			return left
		})
		totals := o.totals[sum.index]
		if isFirst {
			o.contributions = append(o.contributions, paramserver.Contribution{
				Subtree: subtree.Subtree, Records: totals.Records, Loss: totals.Loss, Gradient: sum.gradient,
			})
		}
	}
	o.faults.Spoil(fault.Pushing, o.step, o.contributions[0].Gradient[first:end])
	o.client.PushEarly(partition, o.step, o.contributions, o.freeze, o.parameters)
	o.faults.At(fault.PushedEarly, o.step)
}

// hasAdded reports whether push has added the gradients of a partition in this step.
func (o *overlap) hasAdded(partition int) bool {
	return o != nil && o.active && o.unfinished[partition] == 0
}
