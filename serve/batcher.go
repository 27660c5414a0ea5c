package serve

import (
	"context"
	"encoding/binary"
	"math"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/protocol"
	"github.com/weir-ml/weir/serve/queue"
)

// batcher schedules inference requests (Z2). It has one slot per CPU, plus one reserved for fast requests, which
// prevents head-of-line blocking by large batches and slow models. A serial model uses at most one slot. Other requests
// wait in a short fair queue, from which small requests for the same model are batched. If the queue is full, requests
// are rejected immediately.
//
// The batcher starts no goroutines. A request that finishes passes its slot to a waiting one, whose goroutine then
// computes the whole next batch.
type batcher struct {
	slots        int
	maxBodyBytes int
	cache        *modelCache

	mu      sync.Mutex // guards the fields below, and the cost estimates of all models
	queue   *queue.Queue[flow, *job]
	working int // slots in use
	large   int // slots used by large requests
	slow    int // slots used by large or slow requests
	jobs    int // requests being computed
}

// flow is the unit of fair queuing. Each model has one for small requests and one for large requests.
type flow struct {
	model   *loadedModel
	isLarge bool
}

type item = queue.Item[flow, *job]

// job is a prediction request that is being scheduled or computed. Jobs and their buffers are pooled.
type job struct {
	item
	ctx      context.Context
	model    servable
	request  *mux.Request
	response *mux.Answer
	err      error
	times    timings
	// memory is the estimated number of bytes that the job needs in addition to its body.
	memory int64
	// isSlow is set for large requests and for those expected to take longer than fastThreshold.
	isSlow bool
	query  protocol.Query
	result protocol.Result
	values []float32 // backs result.Values if the job was batched with others
	batch  batchBuffer
	// ready wakes a waiting job. It receives either a batch that the job must compute, or nil if another job has
	// already computed or rejected it.
	ready chan []*item
}

var jobPool = sync.Pool{New: func() any { return &job{ready: make(chan []*item, 1)} }}

// newJob returns a job from the pool. The caller must call release.
func newJob(ctx context.Context, s servable, r *mux.Request) *job {
	j := jobPool.Get().(*job)
	j.ctx, j.model, j.request, j.response, j.err, j.times = ctx, s, r, nil, nil, timings{}
	return j
}

// release returns the job to the pool, unless its buffers were grown by a large request.
func (j *job) release() {
	if j.Flow.isLarge {
		return
	}
	j.ctx, j.model, j.request, j.response, j.Flow = nil, servable{}, nil, nil, flow{}
	j.result.Tensors = nil
	j.query.Reset()
	jobPool.Put(j)
}

// timings records the phases of a job.
type timings struct {
	// began is when computation started. It equals arrived if the job was never computed.
	arrived, began                 time.Time
	decoding, predicting, encoding time.Duration
	// computed is the job's share of its batch's computation time.
	computed time.Duration
}

const (
	// smallBytes is the size of the largest request that is batched with others.
	smallBytes = 16 << 10
	// maxBatchSize is the maximum number of requests in a batch. Larger batches are not faster.
	maxBatchSize = 64
	// maxWaiting bounds the estimated queued work per slot. minWaiting requests may queue regardless of their cost.
	maxWaiting = 250 * time.Millisecond
	minWaiting = 4
	// fastThreshold is the highest estimated cost of a request that may use the reserved slot.
	fastThreshold = 5 * time.Millisecond
	// initialCostPerByte is the estimate, in nanoseconds per request byte, until the first measurement.
	initialCostPerByte = 20
	// memoryPerByte estimates the working memory of a large request per byte of its body.
	memoryPerByte = 6
)

func newBatcher(slots, maxBodyBytes int, cache *modelCache) *batcher {
	return &batcher{slots: slots, maxBodyBytes: maxBodyBytes, cache: cache, queue: queue.New[flow, *job](queue.Limits{
		Time: time.Duration(slots) * maxWaiting, Bytes: cache.limit / 8, Items: minWaiting,
	})}
}

// do runs a job, after queuing it if no slot is free, and returns its error.
func (d *batcher) do(j *job) error {
	bytes := uncompressedSize(j.request, d.maxBodyBytes)
	j.Value, j.Bytes, j.Flow = j, bytes, flow{j.model.loadedModel, bytes > smallBytes}
	if j.Flow.isLarge {
		j.memory = memoryPerByte * bytes
	}
	d.mu.Lock()
	j.Cost = time.Duration(float64(bytes+1) * j.model.costPerByte(j.Flow.isLarge))
	j.isSlow = j.Flow.isLarge || j.Cost > fastThreshold
	// A fast request may bypass the queue: if a slot is free, every queued request is either slow or waiting for a
	// serial model.
	if (d.queue.Len() == 0 || !j.isSlow) && d.hasSlot(j) {
		d.queue.Begin(j.Flow, j.Cost)
		d.acquire(j, 1)
		d.mu.Unlock()
		var alone [1]*item
		alone[0] = &j.item
		d.runBatch(alone[:])
		return j.err
	}
	if deadline, ok := j.ctx.Deadline(); ok && time.Until(deadline) < d.queue.Time()/time.Duration(d.slots) {
		d.mu.Unlock()
		return errBusy
	}
	removed, ok := d.queue.Add(&j.item)
	d.mu.Unlock()
	for _, other := range removed {
		other.Value.err = errBusy
		other.Value.ready <- nil
	}
	if !ok {
		return errBusy
	}
	select {
	case batch := <-j.ready:
		return d.runIfLeader(j, batch)
	case <-j.ctx.Done():
	}
	d.mu.Lock()
	dequeued := d.queue.Remove(&j.item)
	d.mu.Unlock()
	if dequeued {
		return j.ctx.Err()
	}
	return d.runIfLeader(j, <-j.ready) // The job is already part of a batch.
}

// uncompressedSize estimates the decompressed size of a request's body, capped at limit. A gzip stream ends with that
// size (RFC 1952).
func uncompressedSize(r *mux.Request, limit int) int64 {
	n := len(r.Body)
	switch strings.ToLower(r.Header.ContentEncoding) {
	case "", "identity":
		return int64(n)
	case "gzip", "x-gzip":
		if n >= 4 {
			return int64(min(max(n, int(binary.LittleEndian.Uint32(r.Body[n-4:]))), limit))
		}
	}
	return int64(min(assumedCompressionRatio*n, limit))
}

// assumedCompressionRatio is used for encodings other than gzip.
const assumedCompressionRatio = 10

var errBusy = protocol.Errorf(http.StatusTooManyRequests, "the serving process is overloaded; retry shortly, or add replicas")

// runIfLeader computes the batch, if j was handed one, and returns j's error.
func (d *batcher) runIfLeader(j *job, batch []*item) error {
	if batch != nil {
		d.runBatch(batch)
	}
	return j.err
}

// hasSlot reports whether j can start now. The caller holds mu.
func (d *batcher) hasSlot(j *job) bool {
	if d.working > d.slots || j.isSlow && d.slow >= d.slots || j.model.isSerial && j.model.working > 0 {
		return false
	}
	// One large request is always admitted. Otherwise it would starve if models used all the memory.
	return !j.Flow.isLarge || d.large == 0 || d.cache.fits(j.memory)
}

// acquire takes one slot for a batch of count jobs like j. The caller holds mu.
func (d *batcher) acquire(j *job, count int) {
	d.working++
	j.model.working++
	d.jobs += count
	if j.isSlow {
		d.slow++
	}
	if j.Flow.isLarge {
		d.large++
		d.cache.claim(j.memory)
	}
}

// runBatch computes a batch, releases its slot and starts the next batches. It runs on the goroutine of the batch's
// first job, and wakes the others when it is done.
func (d *batcher) runBatch(batch []*item) {
	first := batch[0].Value
	began := time.Now()
	compute(batch, d.maxBodyBytes)
	took := time.Since(began)
	for _, item := range batch {
		item.Value.times.computed = took / time.Duration(len(batch))
	}

	d.mu.Lock()
	var expected time.Duration
	var bytes int64
	for _, item := range batch {
		expected += item.Cost
		bytes += item.Bytes
	}
	d.queue.Done(first.Flow, expected, took)
	first.model.updateCost(first.Flow.isLarge, float64(took)/float64(bytes+int64(len(batch))))
	d.working--
	first.model.working--
	d.jobs -= len(batch)
	if first.isSlow {
		d.slow--
	}
	if first.Flow.isLarge {
		d.large--
		d.cache.unclaim(first.memory)
	}
	var next [][]*item
	for d.queue.Len() > 0 {
		batch := d.queue.Next(nil, func(first *item, waiting int) int {
			switch {
			case !d.hasSlot(first.Value):
				return 0
			case first.Flow.isLarge:
				return 1
			case first.Value.model.isSerial:
				return min(waiting, maxBatchSize)
			}
			return min((waiting+d.slots-1)/d.slots, maxBatchSize)
		})
		if batch == nil {
			break
		}
		d.acquire(batch[0].Value, len(batch))
		next = append(next, batch)
	}
	d.mu.Unlock()
	for _, batch := range next {
		batch[0].Value.ready <- batch
	}
	for _, item := range batch[1:] {
		item.Value.ready <- nil
	}
}

// isIdle reports whether a CPU is free for low-priority work, such as shadow requests.
func (d *batcher) isIdle() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.queue.Len() == 0 && d.working < d.slots
}

// load returns the number of running and queued requests.
func (d *batcher) load() (working, waiting int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.jobs, d.queue.Len()
}

// costPerByte returns the estimated nanoseconds per byte of a request.
func (l *loadedModel) costPerByte(isLarge bool) float64 { return l.cost[sizeClass(isLarge)].value() }

func (l *loadedModel) updateCost(isLarge bool, nanoseconds float64) {
	l.cost[sizeClass(isLarge)].update(nanoseconds)
}

func sizeClass(isLarge bool) int {
	if isLarge {
		return 1
	}
	return 0
}

// costEstimate is an exponential moving average of nanoseconds per request byte.
type costEstimate float64

func (p costEstimate) value() float64 {
	if p == 0 {
		return initialCostPerByte
	}
	return float64(p)
}

func (p *costEstimate) update(measured float64) {
	const share = 0.1
	if *p == 0 {
		*p = costEstimate(measured)
	}
	*p = costEstimate(math.FMA(share, measured-float64(*p), float64(*p)))
}
