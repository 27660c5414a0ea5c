package serve

import (
	"context"
	"encoding/binary"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/internal/queue"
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

	mu          sync.Mutex // guards the fields below, and the cost estimates of all models
	queue       *queue.Queue[flow, *job]
	activeSlots int // slots in use
	largeSlots  int // slots used by large requests
	slowSlots   int // slots used by large or slow requests
	jobs        int // requests being computed
}

// flow is the unit of fair queuing. Each model has one flow for small requests and one for large requests. Explanations
// and catalog searches have their own pairs of flows, because they cost far more than predictions.
type flow struct {
	model                       *loadedModel
	isLarge, explains, searches bool
}

type item = queue.Item[flow, *job]

// job is a prediction request that is being scheduled or computed. Jobs and their buffers are pooled.
type job struct {
	item
	ctx      context.Context
	model    servable
	request  *protocol.Request
	response *protocol.Answer
	err      error
	times    timings
	// memory is the estimated number of bytes that the job needs in addition to its body.
	memory int64
	// isSlow is set for large requests, explanations, and requests expected to take longer than fastThreshold.
	isSlow bool
	// cores is the number of slots that were free when the job's batch started, including its own.
	cores  int
	query  protocol.Query
	result protocol.Result
	values []float32 // backs result.Values if the job was batched with others
	batch  batchBuffer
	// observed is set once the job has succeeded.
	observed observation
	// ready wakes a waiting job. It receives either a batch that the job must compute, or nil if another job has
	// already computed or rejected it.
	ready chan []*item
}

var jobPool = sync.Pool{New: func() any { return &job{ready: make(chan []*item, 1)} }}

// newJob returns a job from the pool. The caller must call release.
func newJob(ctx context.Context, s servable, r *protocol.Request) *job {
	j := jobPool.Get().(*job)
	j.ctx = ctx
	j.model = s
	j.request = r
	j.response = nil
	j.err = nil
	j.times = timings{}
	return j
}

// release returns the job to the pool, unless its buffers were grown by a large request.
func (j *job) release() {
	if j.Bytes > maxPooledRequest || j.query.RepeatedBytes() > maxPooledBytes {
		return
	}
	j.ctx = nil
	j.model = servable{}
	j.request = nil
	j.response = nil
	j.Flow = flow{}
	j.result.Tensors = nil
	j.result.Explanation = nil
	j.result.Items = nil
	j.observed = observation{}
	j.query.Reset()
	jobPool.Put(j)
}

// timings records the phases of a job.
type timings struct {
	// startedAt is when computation started. It equals arrivedAt if the job was never computed.
	arrivedAt, startedAt                time.Time
	decodeTime, predictTime, encodeTime time.Duration
	// modelStart and modelEnd are the start and end of the job's last model call, which covered batchSize requests.
	// encodeStart is zero if the job failed before encoding.
	modelStart, modelEnd, encodeStart time.Time
	batchSize                         int
	// computeTime is the job's share of its batch's computation time.
	computeTime time.Duration
}

const (
	// smallBytes is the size of the largest request that is batched with others.
	smallBytes = 16 << 10
	// maxPooledBytes limits pooling: a job's buffers are not reused if its broadcast values exceed this size.
	maxPooledBytes = 1 << 20
	// maxPooledRequest does the same for the request itself. It allows for a user with several hundred candidates.
	maxPooledRequest = 256 << 10
	// maxBatchSize is the maximum number of requests in a batch. Larger batches are not faster.
	maxBatchSize = 64
	// maxWaiting bounds the estimated queued work per slot. minWaiting requests may queue regardless of their cost.
	maxWaiting = 250 * time.Millisecond
	minWaiting = 4
	// fastThreshold is the highest estimated cost of a request that may use the reserved slot.
	fastThreshold = 5 * time.Millisecond
	// initialCostPerByte is the estimate, in nanoseconds per request byte, until the first measurement.
	initialCostPerByte = 20
	// initialExplanationCost is like initialCostPerByte, but for explanations and searches. It amounts to a few
	// milliseconds per record.
	initialExplanationCost = 1000 * initialCostPerByte
	// memoryPerByte estimates the working memory of a large request per byte of its body.
	memoryPerByte = 6
)

func newBatcher(slots, maxBodyBytes int, cache *modelCache) *batcher {
	return &batcher{slots: slots, maxBodyBytes: maxBodyBytes, cache: cache, queue: queue.New[flow, *job](queue.Limits{
		Time: time.Duration(slots) * maxWaiting, Bytes: cache.limit / 8, Items: minWaiting,
	})}
}

// do runs a job, after queuing it if no slot is free, and returns its error.
func (b *batcher) do(j *job) error {
	bytes := uncompressedSize(j.request, b.maxBodyBytes)
	explains := j.model.explainer != nil && protocol.MayExplain(j.request, b.maxBodyBytes)
	searches := j.model.hasCatalog && protocol.MayRank(j.request, b.maxBodyBytes)
	j.Value = j
	j.Bytes = bytes
	j.Flow = flow{j.model.loadedModel, bytes > smallBytes, explains, searches}
	if j.Flow.isLarge {
		j.memory = memoryPerByte * bytes
	}
	b.mu.Lock()
	j.Cost = j.Flow.cost(bytes)
	j.isSlow = j.Flow.isLarge || explains || j.Cost > fastThreshold
	// A fast request may bypass the queue: if a slot is free, every queued request is either slow or waiting for a
	// serial model.
	if (b.queue.Len() == 0 || !j.isSlow) && b.hasSlot(j) {
		b.queue.Begin(j.Flow, j.Cost)
		b.acquire(j, 1)
		b.mu.Unlock()
		var single [1]*item
		single[0] = &j.item
		b.runBatch(single[:])
		return j.err
	}
	if deadline, ok := j.ctx.Deadline(); ok && time.Until(deadline) < b.queue.Time()/time.Duration(b.slots) {
		b.mu.Unlock()
		return protocol.ErrOverloaded
	}
	removed, ok := b.queue.Add(&j.item)
	b.mu.Unlock()
	for _, other := range removed {
		other.Value.err = protocol.ErrOverloaded
		other.Value.ready <- nil
	}
	if !ok {
		return protocol.ErrOverloaded
	}
	select {
	case batch := <-j.ready:
		return b.runIfLeader(j, batch)
	case <-j.ctx.Done():
	}
	b.mu.Lock()
	dequeued := b.queue.Remove(&j.item)
	b.mu.Unlock()
	if dequeued {
		return j.ctx.Err()
	}
	return b.runIfLeader(j, <-j.ready) // The job is already part of a batch.
}

// uncompressedSize estimates the decompressed size of a request's body, capped at limit. A gzip stream ends with that
// size (RFC 1952).
func uncompressedSize(r *protocol.Request, limit int) int64 {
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

// rejects reports whether the queue has no capacity for a large prediction request of the given size.
func (b *batcher) rejects(model *loadedModel, bytes int64) bool {
	f := flow{model: model, isLarge: true}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queue.Rejects(&item{Flow: f, Bytes: bytes, Cost: f.cost(bytes)})
}

// runIfLeader computes the batch, if j was handed one, and returns j's error.
func (b *batcher) runIfLeader(j *job, batch []*item) error {
	if batch != nil {
		b.runBatch(batch)
	}
	return j.err
}

// hasSlot reports whether j can start now. The caller holds mu.
func (b *batcher) hasSlot(j *job) bool {
	if b.activeSlots > b.slots || (j.isSlow && b.slowSlots >= b.slots) || (j.model.isSerial && j.model.activeSlots > 0) {
		return false
	}
	// One large request is always admitted. Otherwise it would starve if models used all the memory.
	return !j.Flow.isLarge || b.largeSlots == 0 || b.cache.fits(j.memory)
}

// acquire takes one slot for a batch of count jobs like j. The caller holds mu.
func (b *batcher) acquire(j *job, count int) {
	j.cores = max(b.slots-b.activeSlots, 1)
	b.activeSlots++
	j.model.activeSlots++
	b.jobs += count
	if j.isSlow {
		b.slowSlots++
	}
	if j.Flow.isLarge {
		b.largeSlots++
		b.cache.claim(j.memory)
	}
}

// runBatch computes a batch, releases its slot and starts the next batches. It runs on the goroutine of the batch's
// first job, and wakes the others when it is done.
func (b *batcher) runBatch(batch []*item) {
	first := batch[0].Value
	start := time.Now()
	compute(batch, b.maxBodyBytes)
	elapsed := time.Since(start)
	for _, item := range batch {
		item.Value.times.computeTime = elapsed / time.Duration(len(batch))
	}

	b.mu.Lock()
	var expected time.Duration
	var bytes int64
	for _, item := range batch {
		expected += item.Cost
		bytes += item.Bytes
	}
	b.queue.Done(first.Flow, expected, elapsed)
	first.Flow.estimate().update(float64(elapsed) / float64(bytes+int64(len(batch))))
	b.activeSlots--
	first.model.activeSlots--
	b.jobs -= len(batch)
	if first.isSlow {
		b.slowSlots--
	}
	if first.Flow.isLarge {
		b.largeSlots--
		b.cache.releaseClaim(first.memory)
	}
	var next [][]*item
	for b.queue.Len() > 0 {
		batch := b.queue.Next(nil, func(first *item, waiting int) int {
			switch {
			case !b.hasSlot(first.Value):
				return 0
			case first.Flow.isLarge, first.Flow.explains:
				return 1
			case first.Value.model.isSerial, first.Flow.searches: // A scan for many queries takes little longer than for one.
				return min(waiting, maxBatchSize)
			}
			return min((waiting+b.slots-1)/b.slots, maxBatchSize)
		})
		if batch == nil {
			break
		}
		b.acquire(batch[0].Value, len(batch))
		next = append(next, batch)
	}
	b.mu.Unlock()
	for _, batch := range next {
		batch[0].Value.ready <- batch
	}
	for _, item := range batch[1:] {
		item.Value.ready <- nil
	}
}

// isIdle reports whether a CPU is free for low-priority work, such as shadow requests.
func (b *batcher) isIdle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queue.Len() == 0 && b.activeSlots < b.slots
}

// load returns the number of running and queued requests.
func (b *batcher) load() (running, waiting int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.jobs, b.queue.Len()
}

// numFlows is the number of flows of a model.
const numFlows = 4

// estimate returns the flow's cost estimate. The caller holds batcher.mu.
func (f flow) estimate() *costEstimate {
	index := 0
	if f.isLarge {
		index++
	}
	if f.explains || f.searches { // No model does both.
		index += 2
	}
	return &f.model.cost[index]
}

// cost returns the estimated computation time of a request.
func (f flow) cost(bytes int64) time.Duration {
	return time.Duration(float64(bytes+1) * f.costPerByte())
}

// costPerByte returns the estimated nanoseconds per byte of a request.
func (f flow) costPerByte() float64 {
	switch measured := *f.estimate(); {
	case measured != 0:
		return float64(measured)
	case f.explains, f.searches:
		return initialExplanationCost
	}
	return initialCostPerByte
}

// costEstimate is an exponential moving average of nanoseconds per request byte. It is 0 until the first measurement.
type costEstimate float64

func (e *costEstimate) update(measured float64) {
	const weight = 0.1
	if *e == 0 {
		*e = costEstimate(measured)
	}
	*e = costEstimate(math.FMA(weight, measured-float64(*e), float64(*e)))
}
