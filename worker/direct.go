package worker

import (
	"math"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/cores"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// directSteps trains with the partitions in this process (HP3). A step has two phases on the same threads, and nothing
// between them that grows with the model or the batch. First each replica computes its gradient, and numbers the rows of
// its next batch. Then each partition adds the gradients, updates, and reads those rows.
//
// Any step can still take the ordinary path after its first phase. A nil directSteps always does.
type directSteps struct {
	gradientLoop
	step      paramserver.DirectStep
	isBounded []bool        // by replica; see maxSquares
	indexers  []*prefetcher // by thread; nil until it has a use
	// resident is nil unless the table can be resident. It then is, from the end of a direct step until an ordinary one.
	resident   *residentTable
	isResident bool
}

// maxSquares, divided by the square of the number of replicas, bounds the squared norm of a replica's gradient. The squares of
// any sum of such gradients are finite in float32, so no check of the ordinary path would object.
const maxSquares = 1e37

// newDirectSteps returns nil unless this worker hosts a server and runs all replicas.
func (g gradientLoop) newDirectSteps() *directSteps {
	replicas := g.set.replicas
	if g.cfg.hosted == nil || len(replicas) < g.plan.Replicas {
		return nil
	}
	d := &directSteps{gradientLoop: g, isBounded: make([]bool, len(replicas)), indexers: make([]*prefetcher, g.set.team.Size())}
	d.step = paramserver.DirectStep{Parameters: g.parameters, Team: g.set.team}
	d.resident = g.newResidentTable()
	if d.resident != nil {
		d.step.Resident = &d.resident.Resident
	}
	tables := len(g.model.Tables())
	for _, r := range replicas {
		d.step.Contributions = append(d.step.Contributions, paramserver.Contribution{
			Subtree: shard.Subtree{Lo: r.index, Hi: r.index + 1}, Gradient: r.gradient, Tables: make([]shard.RowGradients, tables),
		})
		if tables > 0 && d.resident == nil {
			d.step.Rows = append(d.step.Rows, make([]paramserver.Rows, tables))
		}
	}
	return d
}

// begins reports whether the next step begins here: it is likely to be direct, or only the resident table has its rows.
func (d *directSteps) begins() bool { return d != nil && (d.isResident || d.client.MayStepDirectly()) }

// compute is the first phase. It sets step.contributions, and leaves if a gradient is suspect.
func (d *directSteps) compute(step *trainingStep) error {
	if err := d.set.eachReplica(func(t *cores.Thread, r *replica) error { return d.computeReplica(t, r, step.version) }); err != nil {
		return err
	}
	step.contributions = d.step.Contributions
	for _, isBounded := range d.isBounded {
		if !isBounded {
			d.leave(step)
			break
		}
	}
	return nil
}

// leave moves a computed step to the ordinary path.
func (d *directSteps) leave(step *trainingStep) {
	for _, r := range d.set.replicas {
		if d.isResident {
			d.resident.nameRows(r)
		} else if d.set.prefetch != nil {
			d.set.prefetch.end(r)
		}
	}
	step.contributions, step.isDirect, d.isResident = d.set.reduce(step.version), false, false
}

func (d *directSteps) computeReplica(t *cores.Thread, r *replica, version uint64) error {
	if d.isResident {
		d.resident.load(d.set.objective, r, version)
	} else if err := d.set.loadReplica(r, version); err != nil {
		return err
	}
	if err := d.set.objective.compute(r, version, d.parameters); err != nil {
		return err
	}
	c := &d.step.Contributions[r.position]
	c.Records, c.Loss = r.count, r.loss
	squares := d.sumOfSquares(t, r.gradient)
	if d.isResident {
		squares += d.sumOfSquares(t, d.resident.collect(r))
		clear(c.Tables)
	} else if d.set.prefetch != nil {
		rows := r.workspace.TableGradient()
		squares += d.sumOfSquares(t, rows)
		for i, named := range r.current.gradients {
			c.Tables[i] = shard.RowGradients{Keys: named.Keys, Counts: named.Counts, Values: r.current.rowsIn(rows, i)}
		}
	}
	if d.step.Rows != nil {
		d.prepare(t, r, version+1)
	}
	isLossFinite := math.Abs(r.loss) <= math.MaxFloat64
	d.isBounded[r.position] = isLossFinite && squares < maxSquares/float64(d.plan.Replicas*d.plan.Replicas)
	return nil
}

// sumOfSquares may round differently for different numbers of threads, which maxSquares allows for.
func (d *directSteps) sumOfSquares(t *cores.Thread, values []float32) (sum float64) {
	const minPart = 1 << 16
	parts := min(d.set.threadsPerReplica(), len(values)/minPart)
	if parts <= 1 {
		return float64(kernel.Dot(values, values))
	}
	sums := make([]float32, parts)
	t.Split(parts, func(i int) {
		part := values[len(values)*i/parts : len(values)*(i+1)/parts]
		sums[i] = kernel.Dot(part, part)
	})
	for _, squares := range sums {
		sum += float64(squares)
	}
	return sum
}

// prepare is replicaSet.prepare for one replica, whose rows are then read straight into its next batch.
func (d *directSteps) prepare(t *cores.Thread, r *replica, version uint64) {
	if d.indexers[t.Index] == nil {
		d.indexers[t.Index] = d.set.objective.newPrefetcher()
	}
	indexer, b := d.indexers[t.Index], &r.next
	d.set.drawNext(r, version, version < d.plan.Steps())
	indexer.numberRows(d.set.replicas[r.position:][:1])
	b.table = sparse.Resize(b.table, indexer.numValues(b))
	b.hasRows = true
	for i := range b.gradients {
		d.step.Rows[r.position][i] = paramserver.Rows{Keys: b.gradients[i].Keys, Values: b.rowsIn(b.table, i)}
	}
}

// apply is the second phase. It returns false if the step has moved to the ordinary path.
func (d *directSteps) apply(step *trainingStep) (isDone bool, err error) {
	d.step.Version, d.step.Freeze, d.step.ResidentGradients = step.version, step.freeze, nil
	if d.isResident {
		d.step.ResidentGradients = d.resident.gradients
	}
	if step.summary, isDone, err = d.client.StepDirectly(&d.step); !isDone {
		d.leave(step)
		return false, nil
	}
	d.isResident = d.resident != nil
	return true, err
}
