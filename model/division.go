package model

import (
	"crypto/sha256"
	"errors"
	"slices"
)

// Division is a model sharded across a model group. A column of a tensor holds the parameters of one unit. With
// SplitLayers, each shard owns a range of the columns of every tensor. With SplitPipeline, a shard owns either all or
// none of a tensor's columns.
//
// The parameters of a sharded model are also one flat vector, ordered by shard and then by tensor name, so each shard's
// parameters are contiguous. Digest and Join map back to the unsharded model.
//
// Together, the shards compute bit for bit the gradient of Model.Gradient. They divide columns, records and layers, but
// every sum remains one chain in its usual order, which each shard continues from its predecessor (G1).
type Division struct {
	unsharded    *Model
	microBatches int
	shards       []*Model // the part of the model that each shard computes
	columns      [][]span // by shard and tensor
	stages       []span   // by shard, for a module
	loans        []Loan
	offsets      []int // offset of each shard's parameters, then the total
}

// span is a range of columns.
type span struct{ first, end int }

func (s span) width() int { return s.end - s.first }

// Divide shards the model. Unless p.Active, the result has one shard with the model's own layout.
func (m *Model) Divide(p Parallel, spec Spec) (*Division, error) {
	if err := p.Validate(spec); err != nil {
		return nil, err
	}
	d := &Division{unsharded: m, microBatches: max(p.MicroBatches, 1), offsets: []int{0}}
	switch {
	case spec.Program.IsPipeline():
		return d, d.splitStages(spec.Layout, max(p.Shards, 1))
	case spec.Program != nil && p.Active():
		return nil, errors.New("model: this module was not built as a pipeline; remove model_parallel, or " + useFSDP)
	case !p.Active():
		d.add(*m, d.all(0, len(m.tensors)))
	case m.categories > 0:
		return nil, errTableSharded
	case p.Split == SplitLayers:
		d.splitLayers(p.Shards)
	default:
		d.splitPipeline(p.Shards)
	}
	return d, nil
}

// all returns all columns of the tensors [first, end), and none of the others.
func (d *Division) all(first, end int) []span {
	columns := make([]span, len(d.unsharded.tensors))
	for i := first; i < end; i++ {
		columns[i].end = d.unsharded.tensors[i].columns()
	}
	return columns
}

// columns returns the last dimension of a tensor, or 1 for a scalar.
func (t *Tensor) columns() int {
	if len(t.Shape) == 0 {
		return 1
	}
	return t.Shape[len(t.Shape)-1]
}

// add appends a shard that owns the given columns of the model's tensors.
func (d *Division) add(shard Model, columns []span) {
	shard.tensors = slices.Clone(d.unsharded.tensors)
	shard.size = 0
	for i := range shard.tensors {
		t := &shard.tensors[i]
		t.Size = t.Size / t.columns() * columns[i].width()
		t.Shape = slices.Clone(t.Shape)
		if len(t.Shape) > 0 {
			t.Shape[len(t.Shape)-1] = columns[i].width()
		}
		t.Offset = shard.size
		shard.size += t.Size
	}
	if d.unsharded.isProgram() { // Only an unsharded program reserves values.
		shard.size += d.unsharded.reserved()
	}
	d.shards = append(d.shards, &shard)
	d.columns = append(d.columns, columns)
	d.offsets = append(d.offsets, d.offsets[len(d.offsets)-1]+shard.size)
}

// NumShards returns the number of shards.
func (d *Division) NumShards() int { return len(d.shards) }

// Range returns the range [first, end) of a shard's parameters in the sharded vector.
func (d *Division) Range(shard int) (first, end int) { return d.offsets[shard], d.offsets[shard+1] }

// Ends returns the end offset of each shard's parameters. The caller must not modify it.
func (d *Division) Ends() []int { return d.offsets[1:] }

// forEachRun splits the range [first, end) of the sharded vector into runs that are also contiguous in the unsharded
// vector. It calls visit with each run's offset in both vectors and its length.
func (d *Division) forEachRun(first, end int, visit func(index, unshardedIndex, n int)) {
	for s, shard := range d.shards {
		for i := range shard.tensors {
			t, fullTensor := &shard.tensors[i], &d.unsharded.tensors[i]
			start := d.offsets[s] + t.Offset
			width, stride := d.columns[s][i].width(), fullTensor.columns()
			if width == stride {
				width, stride = t.Size, t.Size // a single run
			}
			for index := max(first, start); index < min(end, start+t.Size); {
				row, column := (index-start)/width, (index-start)%width
				n := min(width-column, end-index)
				visit(index, fullTensor.Offset+row*stride+d.columns[s][i].first+column, n)
				index += n
			}
		}
	}
}

// Initialize writes the initial values of the sharded vector from offset first; see Model.Initialize.
func (d *Division) Initialize(dst []float32, first int, seed uint64) {
	d.forEachRun(first, first+len(dst), func(index, whole, n int) {
		d.unsharded.Initialize(dst[index-first:][:n], whole, seed)
	})
}

// Join reorders sharded parameters into the unsharded layout. The result may alias params.
func (d *Division) Join(params []float32) []float32 {
	d.unsharded.checkLength("params", len(params), d.unsharded.size)
	if len(d.shards) == 1 || d.stages != nil {
		return params
	}
	joined := make([]float32, len(params))
	d.forEachRun(0, len(params), func(index, whole, n int) { copy(joined[whole:], params[index:index+n]) })
	return joined
}

// digestBlock is the number of values that Digest reads at a time, unless a single row has more.
const digestBlock = 1 << 18

// Digest computes the model digest without holding the whole model. read must fill dst from offset first of the sharded
// vector.
func (d *Division) Digest(read func(dst []float32, first int) error) (string, error) {
	h := sha256.New()
	var buffer [4096]byte
	var block, part []float32
	for i := range d.unsharded.tensors {
		t := &d.unsharded.tensors[i]
		h.Write(t.appendHead(buffer[:0]))
		columns := t.columns()
		rows := t.Size / columns
		for row, n := 0, 0; row < rows; row += n {
			n = min(rows-row, max(digestBlock/columns, 1))
			block = resize(&block, n*columns)
			for s, shard := range d.shards {
				cols := d.columns[s][i]
				if cols.width() == 0 {
					continue
				}
				values := block
				if cols.width() < columns {
					values = resize(&part, n*cols.width())
				}
				if err := read(values, d.offsets[s]+shard.tensors[i].Offset+row*cols.width()); err != nil {
					return "", err
				}
				if cols.width() < columns {
					cols.insert(block, values, n, columns)
				}
			}
			hashValues(h, buffer[:], block)
		}
	}
	return d.unsharded.finishDigest(h), nil
}

// insert copies a matrix that has only these columns into a matrix that has all columns.
func (s span) insert(dst, src []float32, rows, columns int) {
	for r := range rows {
		copy(dst[r*columns+s.first:], src[r*s.width():(r+1)*s.width()])
	}
}

// extract copies these columns out of a matrix.
func (s span) extract(dst, src []float32, rows, columns int) {
	for r := range rows {
		copy(dst[r*s.width():], src[r*columns+s.first:r*columns+s.end])
	}
}

// Exchange carries values between the shards of a model group during one batch. A message is identified by its sender
// and phase, and is posted at most once.
type Exchange interface {
	// Post publishes values to the other shards. The caller may reuse values after it returns.
	Post(phase int, values []float32) error
	// Take waits for a shard's message of a phase and copies it to dst, which must have the same length.
	Take(shard, phase int, dst []float32) error
}

// Gradient is Model.Gradient for one shard. params and grad hold only the shard's parameters, and the loss covers the
// whole batch. All shards of the group must call it with the same batch, each with its own Exchange. Only the exchange
// can fail.
func (d *Division) Gradient(ws *Workspace, shard int, x Exchange, params []float32, b Batch, grad []float32) (loss float64, err error) {
	m := d.shards[shard]
	ws.link = shardLink{exchange: x}
	if m.stage == nil {
		loss = m.Gradient(ws, params, b, grad)
	} else {
		loss = m.pipeline(ws, d.microBatches, params, b, grad)
	}
	return loss, ws.link.err
}

// InOnePiece returns a copy of the division that does not use micro-batches. Its loss is then also bit-for-bit
// identical to that of Model.Gradient, which sums in record order.
func (d *Division) InOnePiece() *Division {
	unsplit := *d
	unsplit.microBatches = 1
	return &unsplit
}

// shardLink is a shard's end of an Exchange during one batch. Errors are sticky: after the first, it does nothing, and
// the shard finishes its pass with a useless result.
type shardLink struct {
	exchange Exchange
	err      error
}

func (l *shardLink) send(phase int, values []float32) {
	if l.err == nil && len(values) > 0 {
		l.err = l.exchange.Post(phase, values)
	}
}

func (l *shardLink) receive(shard, phase int, dst []float32) {
	if l.err == nil && len(dst) > 0 {
		l.err = l.exchange.Take(shard, phase, dst)
	}
}
