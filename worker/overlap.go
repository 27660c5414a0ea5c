package worker

import (
	"sync"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// minLargeValues is the model size from which a transfer takes longer than waking the goroutines that hide or share it.
const minLargeValues = 1 << 16

// isLargeAndDense reports whether each step exchanges one large vector, which is the same for all workers. Embedding
// rows differ between workers, travel with every partition, and are final last.
func (o *objective) isLargeAndDense() bool {
	return o.model.NumParameters() >= minLargeValues && len(o.model.Tables()) == 0 && !o.isSharded() && !o.async
}

// spareVectors is how many times the model's size a worker must have besides its gradients, before it spends three of
// them on overlap and a relay. A job that has less keeps the memory use of earlier releases.
const spareVectors = 7

// canBufferTransfers reports whether the job's transfers are worth extra buffers, and the worker has room for them.
func (t *trainer) canBufferTransfers() bool {
	return t.isLargeAndDense() && t.missingBufferBytes() == 0
}

// missingBufferBytes returns by how much the worker's memory limit is too low for overlap and a relay.
func (t *trainer) missingBufferBytes() uint64 {
	workers := max(t.config.Workers, 1)
	vectors := spareVectors + (t.config.Replicas+workers-1)/workers
	limit, needed := t.step.Spec.GetResources().GetMemoryBytes(), 4*uint64(t.model.NumParameters())*uint64(vectors)
	if limit == 0 || limit >= needed {
		return 0
	}
	return needed - limit
}

// overlap pushes each partition as soon as all of a worker's replicas have finished its gradient, while their backward
// passes continue (C8). A nil overlap never does.
type overlap struct {
	client     *paramserver.Client
	set        *replicaSet
	parameters []float32
	faults     *fault.Plan
	ranges     [][2]int // of the partitions
	active     bool     // between begin and end
	step       uint64
	freeze     bool

	mu            sync.Mutex // guards the fields below
	unfinished    []int      // by partition, the values that are not final, summed over the replicas
	totals        map[int]shard.Totals
	contributions []paramserver.Contribution // empty before the step's first push
}

// newOverlap returns nil unless the job's gradients become final in parts.
func (t *trainer) newOverlap(client *paramserver.Client, s *replicaSet) *overlap {
	size, partitions := t.model.NumParameters(), int(t.assignment.GetPartitions())
	if !t.canBufferTransfers() || t.local != nil || t.scripts != nil || t.sampler != nil || t.feed != nil || partitions == 1 {
		return nil
	}
	o := &overlap{client: client, set: s, parameters: t.parameters, faults: t.cfg.Faults, totals: make(map[int]shard.Totals)}
	for p := range partitions {
		first, end := shard.Range(size, partitions, p)
		o.ranges = append(o.ranges, [2]int{first, end})
	}
	return o
}

// pays reports whether there is a transfer to hide. Through shared memory there is none.
func (o *overlap) pays() bool { return o != nil && o.client.IsRemote() }

// begin makes the replicas report their progress in a training step, until end.
func (o *overlap) begin(step uint64, freeze bool) {
	o.active, o.step, o.freeze = true, step, freeze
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

// finish records that the values [first, end) of a replica's gradient are final, and pushes the partitions that they
// complete.
func (o *overlap) finish(r *replica, first, end int, loss float64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.totals[r.index] = shard.Totals{Records: r.current.batch.Rows, Loss: loss}
	for p, span := range o.ranges {
		if n := min(end, span[1]) - max(first, span[0]); n > 0 {
			if o.unfinished[p] -= n; o.unfinished[p] == 0 {
				o.push(p)
			}
		}
	}
}

// push adds the replicas' gradients for one partition, and starts to send them.
func (o *overlap) push(partition int) {
	first, end, isFirst := o.ranges[partition][0], o.ranges[partition][1], len(o.contributions) == 0
	for _, subtree := range o.set.cover {
		sum := o.set.fold(subtree, func(left, right *replica) *replica {
			kernel.Add(left.gradient[first:end], right.gradient[first:end])
			if isFirst {
				l, r := o.totals[left.index], o.totals[right.index]
				o.totals[left.index] = shard.Totals{Records: l.Records + r.Records, Loss: l.Loss + r.Loss}
			}
			return left
		})
		if totals := o.totals[sum.index]; isFirst {
			o.contributions = append(o.contributions, paramserver.Contribution{
				Subtree: subtree.Subtree, Records: totals.Records, Loss: totals.Loss, Gradient: sum.gradient,
			})
		}
	}
	o.faults.Spoil(fault.Pushing, o.step, o.contributions[0].Gradient[first:end])
	o.client.PushEarly(partition, o.step, o.contributions, o.freeze, o.parameters)
	o.faults.At(fault.PushedEarly, o.step)
}

// addRest adds the gradient right to left, except in the partitions that push has added.
func (o *overlap) addRest(left, right []float32) {
	if o == nil || !o.active {
		kernel.Add(left, right)
		return
	}
	for p, span := range o.ranges {
		if o.unfinished[p] > 0 {
			kernel.Add(left[span[0]:span[1]], right[span[0]:span[1]])
		}
	}
}
