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

// desk decides when requests are computed. As many are at once as there are processors, and quick ones have a place more, so that batches
// and heavy models do not hold them up. A model that takes turns has one place. The others wait in a short queue, from which small requests
// for one model are taken together. What does not fit into the queue is refused at once.
//
// There are no goroutines of its own: whoever has finished some requests hands its place to one that waits, which then does the work for
// all that are taken with it.
type desk struct {
	places       int
	maxBodyBytes int
	shelf        *shelf

	mu      sync.Mutex // guards the fields below, and the pace of all models
	queue   *queue.Queue[flow, *job]
	working int // places taken
	large   int // by large requests
	slow    int // by these, and by requests that take long
	jobs    int // in work
}

// flow is what gets its share of the time: small requests for a model, and its batches.
type flow struct {
	model   *loaded
	isLarge bool
}

type item = queue.Item[flow, *job]

// job is a request for predictions on its way over the desk. Its memory is used again.
type job struct {
	item
	ctx     context.Context
	model   servable
	request *mux.Request
	answer  *mux.Answer
	err     error
	times   times
	// memory is what it will take beside its body.
	memory int64
	// isSlow is set for large requests, and for those that will take longer than quickTime.
	isSlow   bool
	question protocol.Question
	result   protocol.Result
	values   []float32 // of the result, if others were predicted with it
	joined   joined
	// turn tells a job that waits to do the work of all in the batch; nil says that it has been done.
	turn chan []*item
}

var jobs = sync.Pool{New: func() any { return &job{turn: make(chan []*item, 1)} }}

// newJob returns one for a request, which release gives back.
func newJob(ctx context.Context, s servable, r *mux.Request) *job {
	j := jobs.Get().(*job)
	j.ctx, j.model, j.request, j.answer, j.err, j.times = ctx, s, r, nil, nil, times{}
	return j
}

// release lets the next request have the memory, unless that is much.
func (j *job) release() {
	if j.Flow.isLarge {
		return
	}
	j.ctx, j.model, j.request, j.answer, j.Flow = nil, servable{}, nil, nil, flow{}
	j.result.Tensors = nil
	j.question.Forget()
	jobs.Put(j)
}

// times of a job.
type times struct {
	// began is when the work on it began, which is when it arrived if there was none.
	arrived, began                 time.Time
	decoding, predicting, encoding time.Duration
	// computed is its share of the time that its batch took.
	computed time.Duration
}

const (
	// smallBytes is the size up to which requests are predicted together.
	smallBytes = 16 << 10
	// maxTogether is how many of them are. More would not be faster.
	maxTogether = 64
	// maxWaiting is how long the work may take that waits for a place; minWaiting requests may wait even if they take longer.
	maxWaiting = 250 * time.Millisecond
	minWaiting = 4
	// quickTime is how long a request takes at most for which a place is kept.
	quickTime = 5 * time.Millisecond
	// firstPace is how long a byte of a request takes, in nanoseconds, before it was measured.
	firstPace = 20
	// memoryOfByte is what a byte of a large request takes in memory beside itself, while it is worked on.
	memoryOfByte = 6
)

func newDesk(places, maxBodyBytes int, shelf *shelf) *desk {
	return &desk{places: places, maxBodyBytes: maxBodyBytes, shelf: shelf, queue: queue.New[flow, *job](queue.Limits{
		Time: time.Duration(places) * maxWaiting, Bytes: shelf.limit / 8, Items: minWaiting,
	})}
}

// do decodes a request, computes and encodes, at once or when it is its turn.
func (d *desk) do(j *job) error {
	bytes := plainBytes(j.request, d.maxBodyBytes)
	j.Value, j.Bytes, j.Flow = j, bytes, flow{j.model.loaded, bytes > smallBytes}
	if j.Flow.isLarge {
		j.memory = memoryOfByte * bytes
	}
	d.mu.Lock()
	j.Cost = time.Duration(float64(bytes+1) * j.model.paceOf(j.Flow.isLarge))
	j.isSlow = j.Flow.isLarge || j.Cost > quickTime
	// While a place is free for a quick request, none waits but for its model: what is in the queue then are slow ones.
	if (d.queue.Len() == 0 || !j.isSlow) && d.hasPlace(j) {
		d.queue.Begin(j.Flow, j.Cost)
		d.take(j, 1)
		d.mu.Unlock()
		var alone [1]*item
		alone[0] = &j.item
		d.work(alone[:])
		return j.err
	}
	if deadline, ok := j.ctx.Deadline(); ok && time.Until(deadline) < d.queue.Time()/time.Duration(d.places) {
		d.mu.Unlock()
		return errBusy
	}
	removed, ok := d.queue.Add(&j.item)
	d.mu.Unlock()
	for _, other := range removed {
		other.Value.err = errBusy
		other.Value.turn <- nil
	}
	if !ok {
		return errBusy
	}
	select {
	case batch := <-j.turn:
		return d.lead(j, batch)
	case <-j.ctx.Done():
	}
	d.mu.Lock()
	isGone := d.queue.Remove(&j.item)
	d.mu.Unlock()
	if isGone {
		return j.ctx.Err()
	}
	return d.lead(j, <-j.turn) // It is being worked on.
}

// plainBytes returns the size of a body without compression, as far as it is known before: a file of gzip ends with it (RFC 1952).
func plainBytes(r *mux.Request, most int) int64 {
	n := len(r.Body)
	switch strings.ToLower(r.Header.ContentEncoding) {
	case "", "identity":
		return int64(n)
	case "gzip", "x-gzip":
		if n >= 4 {
			return int64(min(max(n, int(binary.LittleEndian.Uint32(r.Body[n-4:]))), most))
		}
	}
	return int64(min(compression*n, most))
}

// compression is what other compressed bodies are taken for: so many times as large.
const compression = 10

var errBusy = protocol.Refuse(http.StatusTooManyRequests, "the serving process is overloaded; retry shortly, or add replicas")

func (d *desk) lead(j *job, batch []*item) error {
	if batch != nil {
		d.work(batch)
	}
	return j.err
}

// hasPlace reports whether a job can be worked on now.
func (d *desk) hasPlace(j *job) bool {
	if d.working > d.places || j.isSlow && d.slow >= d.places || j.model.takesTurns && j.model.working > 0 {
		return false
	}
	// One large request is always let in: it would wait for ever if models took all memory.
	return !j.Flow.isLarge || d.large == 0 || d.shelf.fits(j.memory)
}

// take gives a place to jobs of the same kind as j.
func (d *desk) take(j *job, count int) {
	d.working++
	j.model.working++
	d.jobs += count
	if j.isSlow {
		d.slow++
	}
	if j.Flow.isLarge {
		d.large++
		d.shelf.claim(j.memory)
	}
}

// work does all that a batch needs, and hands the place on. The first of the batch does not wait for its turn any more.
func (d *desk) work(batch []*item) {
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
	first.model.learnPace(first.Flow.isLarge, float64(took)/float64(bytes+int64(len(batch))))
	d.working--
	first.model.working--
	d.jobs -= len(batch)
	if first.isSlow {
		d.slow--
	}
	if first.Flow.isLarge {
		d.large--
		d.shelf.unclaim(first.memory)
	}
	var next [][]*item
	for d.queue.Len() > 0 {
		batch := d.queue.Next(nil, func(first *item, waiting int) int {
			switch {
			case !d.hasPlace(first.Value):
				return 0
			case first.Flow.isLarge:
				return 1
			case first.Value.model.takesTurns:
				return min(waiting, maxTogether)
			}
			return min((waiting+d.places-1)/d.places, maxTogether)
		})
		if batch == nil {
			break
		}
		d.take(batch[0].Value, len(batch))
		next = append(next, batch)
	}
	d.mu.Unlock()
	for _, batch := range next {
		batch[0].Value.turn <- batch
	}
	for _, item := range batch[1:] {
		item.Value.turn <- nil
	}
}

// isIdle reports whether there is a processor for work that nobody waits for.
func (d *desk) isIdle() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.queue.Len() == 0 && d.working < d.places
}

// load returns how many requests are in work and how many wait.
func (d *desk) load() (working, waiting int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.jobs, d.queue.Len()
}

// paceOf returns how many nanoseconds a byte of a request takes.
func (l *loaded) paceOf(isLarge bool) float64 { return l.pace[kindOf(isLarge)].value() }

func (l *loaded) learnPace(isLarge bool, nanoseconds float64) {
	l.pace[kindOf(isLarge)].learn(nanoseconds)
}

func kindOf(isLarge bool) int {
	if isLarge {
		return 1
	}
	return 0
}

// pace is a mean that forgets.
type pace float64

func (p pace) value() float64 {
	if p == 0 {
		return firstPace
	}
	return float64(p)
}

func (p *pace) learn(measured float64) {
	const share = 0.1
	if *p == 0 {
		*p = pace(measured)
	}
	*p = pace(math.FMA(share, measured-float64(*p), float64(*p)))
}
