package boost

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
)

// lossRows is about the number of training rows on which the training loss is measured.
const lossRows = 10_000

// Replica trains on a range of the training rows and a range of the validation rows. Either may be empty. Add all rows
// before calling any other method. It is not safe for concurrent use.
type Replica struct {
	problem *Problem
	growth  *growth
	binner  *binner

	// The training rows come first, and the validation rows after them.
	first, training int // the index of the first training row in the whole training set, and their number
	columns         [][]uint8
	labels, weights []float32

	// The remaining fields are caches. catchUp derives them from growth.
	scores   []float64 // row-major
	scored   int       // the number of rounds in scores
	prepared bool      // whether the following fields belong to round number scored
	losses   [2]lossSum
	features []int    // the sampled features, ascending
	packed   []uint8  // their bins in the training rows, row-major
	layouts  []layout // one per output
	scratch  scratch
}

// NewReplica returns a replica whose first training row has the given index in the whole training set.
func (p *Problem) NewReplica(firstRow int) *Replica {
	return &Replica{
		problem: p, growth: newGrowth(p), binner: newBinner(p), first: firstRow,
		columns: make([][]uint8, p.config.features()), layouts: make([]layout, p.objective.outputs),
	}
}

// Grow reserves memory for n more rows, so that adding them in batches does not copy the earlier ones.
func (r *Replica) Grow(n int) {
	for f, column := range r.columns {
		r.columns[f] = slices.Grow(column, n)
	}
	r.labels, r.weights = slices.Grow(r.labels, n), slices.Grow(r.weights, n)
	r.scores = slices.Grow(r.scores, n*len(r.layouts))
}

// AddTraining adds the next training rows. It must not follow AddValidation.
func (r *Replica) AddTraining(rows Rows) error {
	if r.training != len(r.labels) {
		panic("boost: training rows were added after validation rows")
	}
	err := r.add(rows, func(i int) int { return r.problem.config.foldOf(r.first + r.training + i) })
	r.training = len(r.labels)
	return err
}

// AddValidation adds validation rows. Each must be added to exactly one replica.
func (r *Replica) AddValidation(rows Rows) error {
	return r.add(rows, func(int) int { return allFolds })
}

func (r *Replica) add(rows Rows, foldOf func(i int) int) error {
	if err := rows.check(r.problem.config); err != nil {
		return err
	}
	for start := 0; start < rows.Len(); start += blockRows {
		r.binner.appendTo(r.columns, rows.Slice(start, min(start+blockRows, rows.Len())), func(i int) int { return foldOf(start + i) })
	}
	r.labels = append(r.labels, rows.Labels...)
	for i := range rows.Len() {
		r.weights = append(r.weights, rows.weight(i))
		r.scores = append(r.scores, r.problem.objective.base...)
		if o := r.problem.config.Offset; o != nil {
			r.scores[len(r.scores)-1] += rows.offset(o, i)
		}
	}
	return nil
}

// Done reports whether training has ended. Further steps are allowed, and yield no records.
func (r *Replica) Done() bool { return r.growth.phase == done }

// Rounds returns the number of finished rounds.
func (r *Replica) Rounds() int { return len(r.growth.rounds) }

// Records returns the number of records so far, which is the index of the next one.
func (r *Replica) Records() int { return r.growth.records }

// History returns the losses after 0, 1, 2, … rounds. The losses of a round are known one step after the round has
// finished. The caller must not modify the result.
func (r *Replica) History() []Losses { return r.growth.history }

// Best returns the number of rounds with the lowest validation loss so far, or the latest if there are no validation rows.
func (r *Replica) Best() int { return r.growth.best }

// Payload appends this step's payload for one of the partitions to dst. The first call of a step does most of the work.
func (r *Replica) Payload(dst []int64, partition, partitions int) []int64 {
	r.catchUp(nil)
	g, c, o := r.growth, &r.problem.config, &r.problem.objective
	start := partition * len(r.features) / partitions
	end := (partition + 1) * len(r.features) / partitions
	s := searchSettings{
		position: g.records, slots: len(g.slots), features: end - start, minRows: c.MinLeafRows, rate: c.LearningRate,
		l2: c.L2, minHessian: 1e-3 * o.meanWeight, maxStep: o.maxStep, labelRange: o.labelRange,
		random: newStream(c.Seed, forSplits, g.records), randomization: newRandomization(r.problem.rows), hasBounds: len(c.Monotone) > 0,
	}
	s.unitG, s.unitH = o.units()
	if len(g.slots) == 0 {
		s.features = 0 // a restored replica has sampled none
	}
	if g.phase == refitting {
		s.quantile = o.quantile
	}
	dst = s.appendTo(dst)
	for _, l := range r.losses {
		if g.phase != starting {
			l = lossSum{}
		}
		dst = append(dst, l.high, l.low, l.weight)
	}
	for _, slot := range g.slots {
		l := &r.layouts[slot.output]
		rows := l.sampled.of(slot.node)
		dst = append(dst, int64(len(rows)), l.squares.high, l.squares.low, l.squares.h)
		if s.hasBounds {
			dst = append(dst, g.current[slot.output][slot.node].bounds.word())
		}
		if g.phase == refitting {
			if partition > 0 {
				rows = nil // only the first partition's result is used
			}
			dst = appendHistogram(dst, 0, r.residuals(rows), missingBin)
			continue
		}
		histograms := r.histograms(slot)
		for i := start; i < end; i++ {
			f := r.features[i]
			dst = appendHistogram(dst, int(c.direction(f))<<32|f<<1|one(r.problem.isUnordered(f)), &histograms[i], r.problem.bins(f))
		}
	}
	return dst
}

// Apply completes a step. candidates is the results of Search, concatenated in the order of the partitions. It returns
// the new records, concatenated; the first has the index that Records returned before the call. After Restore, Apply may
// be called without Payload.
func (r *Replica) Apply(candidates []float32) (records []float32, err error) {
	if records, err = r.growth.winners(candidates); err != nil {
		return nil, err
	}
	return records, r.growth.replay(records)
}

// Restore brings a new replica to the state after the given records, which must cover a whole number of steps. snapshot
// is nil, or a result of Snapshot for the same rows; a snapshot that does not match or is ahead of the records is
// ignored. progress, if not nil, is called after each round whose scores are recomputed, and an error from it ends
// Restore.
func (r *Replica) Restore(records []float32, snapshot []byte, progress func(rounds int) error) error {
	if r.growth.records > 0 {
		return errors.New("trees: only a new replica can be restored")
	}
	if err := r.growth.replay(records); err != nil {
		return err
	}
	if len(snapshot) == 8*(snapshotWords+len(r.scores)) {
		rounds := binary.LittleEndian.Uint64(snapshot)
		if rounds <= uint64(r.Rounds()) && slices.Equal(snapshot[:8*snapshotWords], r.snapshotHeader(int(rounds))) {
			r.scored, r.prepared = int(rounds), false
			for i := range r.scores {
				r.scores[i] = math.Float64frombits(binary.LittleEndian.Uint64(snapshot[8*(snapshotWords+i):]))
			}
		}
	}
	if err := r.catchUp(progress); err != nil {
		return fmt.Errorf("trees: recompute the scores: %w", err)
	}
	return nil
}

// Snapshot returns the scores after the finished rounds, which saves Restore from recomputing them. It is a sequence of
// little-endian 64-bit words: the rounds, the first training row, the number of training rows, a hash of the trees, and
// then the scores as float64.
func (r *Replica) Snapshot() []byte {
	r.catchUp(nil)
	b := slices.Grow(r.snapshotHeader(r.scored), 8*len(r.scores))
	for _, s := range r.scores {
		b = binary.LittleEndian.AppendUint64(b, math.Float64bits(s))
	}
	return b
}

const snapshotWords = 4

func (r *Replica) snapshotHeader(rounds int) (b []byte) {
	hash := math.Float64bits(r.problem.objective.base[0])
	for _, trees := range r.growth.rounds[:rounds] {
		for _, t := range trees {
			for i := range t {
				hash = stream(hash).at(int(math.Float32bits(t[i].value)))
			}
		}
	}
	for _, word := range [snapshotWords]uint64{uint64(rounds), uint64(r.first), uint64(r.training), hash} {
		b = binary.LittleEndian.AppendUint64(b, word)
	}
	return b
}

// catchUp updates the caches to the state of r.growth. It fails only if progress does.
func (r *Replica) catchUp(progress func(rounds int) error) error {
	for r.scored < r.Rounds() {
		for output, t := range r.growth.rounds[r.scored] {
			l := &r.layouts[output]
			if !r.prepared {
				l.reset(nil, r.allRows())
			}
			l.follow(t, r.columns)
			l.addValues(t, r.scores[min(output, len(r.scores)):], len(r.layouts))
		}
		r.scored, r.prepared = r.scored+1, false
		if progress != nil {
			if err := progress(r.scored); err != nil {
				return err
			}
		}
	}
	if !r.prepared && !r.Done() {
		r.measureLosses()
		r.sampleRows()
		r.sampleFeatures()
		r.computeGradients()
		r.prepared = true
	}
	for output, t := range r.growth.current {
		r.layouts[output].follow(t, r.columns)
	}
	return nil
}

func (r *Replica) allRows() []int32 {
	if r.scratch.all == nil {
		r.scratch.all = make([]int32, len(r.labels))
		for i := range r.scratch.all {
			r.scratch.all[i] = int32(i)
		}
	}
	return r.scratch.all
}

func (r *Replica) sampleRows() {
	c, n := &r.problem.config, len(r.labels)
	random := newStream(c.Seed, forRows, r.scored)
	share := uint64(c.RowFraction * (1 << 32))
	if share == 1<<32 {
		rows := r.allRows()
		for output := range r.layouts {
			r.layouts[output].reset(rows[:r.training], rows[r.training:])
		}
		return
	}
	r.scratch.sample = resize(r.scratch.sample, 2*n)
	sampled, others := r.scratch.sample[:n], r.scratch.sample[n:]
	in := 0
	for i := range n {
		sampled[in], others[i-in] = int32(i), int32(i)
		in += one(i < r.training && random.picks(r.first+i, share))
	}
	for output := range r.layouts {
		r.layouts[output].reset(sampled[:in], others[:n-in])
	}
}

func (r *Replica) sampleFeatures() {
	c := &r.problem.config
	random := newStream(c.Seed, forFeatures, r.scored)
	features := make([]int, c.features())
	for f := range features {
		features[f] = f
	}
	if o := c.Offset; o != nil {
		features = slices.Delete(features, o.Feature, o.Feature+1)
	}
	slices.SortFunc(features, func(a, b int) int { return cmp.Compare(random.at(a), random.at(b)) })
	features = features[:min(len(features), c.sampledFeatures())]
	slices.Sort(features)
	if !slices.Equal(features, r.features) {
		r.features = features
		r.pack()
	}
}

func (r *Replica) computeGradients() {
	o := &r.problem.objective
	buffer := make([]float32, min(blockRows, r.training)*o.outputs)
	for start := 0; start < r.training; start += blockRows {
		end := min(start+blockRows, r.training)
		scores := r.scores[start*o.outputs : end*o.outputs]
		if o.hasLink() {
			o.predict(buffer, scores)
		}
		for output := range r.layouts {
			l := &r.layouts[output]
			if start == 0 {
				l.gradients, l.squares = resize(l.gradients, r.training), squares{}
			}
			o.gradients(l.gradients[start:end], output, scores, buffer, r.labels[start:end], r.weights[start:end])
			if r.problem.config.Categories > 0 {
				l.squares.add(l.gradients[start:end])
			}
		}
	}
}

func (r *Replica) measureLosses() {
	stride := (r.problem.rows + lossRows - 1) / lossRows
	r.losses = [2]lossSum{r.sumLosses((stride-r.first%stride)%stride, r.training, stride), r.sumLosses(r.training, len(r.labels), 1)}
}

// sumLosses sums the losses of the rows start, start+stride, … below end.
func (r *Replica) sumLosses(start, end, stride int) (sum lossSum) {
	const block = 128
	o := &r.problem.objective
	var losses [block]float64
	var labels [block]float32
	scores := make([]float64, 0, block*o.outputs)
	buffer := make([]float32, block*o.outputs)
	for ; start < end; start += block * stride {
		n := 0
		for row := start; row < end && n < block; row, n = row+stride, n+1 {
			scores = append(scores, r.scores[row*o.outputs:][:o.outputs]...)
			labels[n] = r.labels[row]
		}
		o.losses(losses[:n], buffer, scores, labels[:n])
		for i, loss := range losses[:n] {
			sum.add(o, loss, r.weights[start+i*stride])
		}
		scores = scores[:0]
	}
	return sum
}
