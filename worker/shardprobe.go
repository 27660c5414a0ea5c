package worker

import "github.com/weir-ml/weir/inference/program"

// shardProbe lets an examiner compute all shards of a replica without the other workers, which may have finished the step
// or be examining it themselves (G16). It loads each shard in place of the worker's own parameters, so the worker must
// fail, finish or rejoin afterward.
type shardProbe struct {
	gradientLoop
	version uint64
	copied  *vectorFile // all parameters of that version

	// These describe the last gradient, which is too large to keep.
	squares    float64
	isRejected bool
}

// openShardProbe returns a probe for the step that reads a version. The caller must close p.copied.
func (g gradientLoop) openShardProbe(version uint64) (*shardProbe, error) {
	copied, err := g.copyVersion(version)
	if err != nil {
		return nil, err
	}
	return &shardProbe{gradientLoop: g, version: version, copied: copied}, nil
}

// compute sets the loss of a replica, and adds its gradient to sum unless that is nil.
func (p *shardProbe) compute(r *replica, sum *gradientSum) error {
	p.squares, p.isRejected = 0, false
	division := p.division.InOnePiece()
	r.pipeline = program.Guest(p.tiedTensors())
	return takeTurns(division.NumShards(), func(shard int, link shardLink) error {
		defer p.copied.evict()
		first, end := division.Range(shard)
		// Both buffers have the capacity for any shard; see allocate.
		parameters := p.parameters[:end-first]
		r.gradient = r.gradient[:end-first]
		r.shard, r.link = shard, link
		if err := p.copied.read(parameters, first); err != nil {
			return err
		}
		if err := p.computeShard(division, r, p.version, parameters); err != nil {
			return err
		}
		p.squares += sumOfSquares(r.gradient)
		p.isRejected = p.isRejected || p.rejects(r.gradient, nil)
		if sum == nil {
			return nil
		}
		return sum.add(r.gradient, first)
	})
}

// tiedTensors returns the values of each of the division's loans.
func (p *shardProbe) tiedTensors() (values [][]float32) {
	for _, loan := range p.division.Loans() {
		first, end := p.division.Range(loan.Owner)
		values = append(values, loan.In(p.copied.mapped[first:end]))
	}
	return values
}

// largestShard returns the most parameters that a shard has.
func (o *objective) largestShard() (size int) {
	for shard := range o.division.NumShards() {
		first, end := o.division.Range(shard)
		size = max(size, end-first)
	}
	return size
}
