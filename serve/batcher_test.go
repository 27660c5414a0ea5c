package serve

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
)

// slowEngine sleeps for as many milliseconds as a request's width.
type slowEngine struct{ engine }

func (s slowEngine) predict(ctx context.Context, jobs []*job) error {
	for _, j := range jobs {
		time.Sleep(time.Duration(j.query.Records.Features[0]) * time.Millisecond)
	}
	return s.engine.predict(ctx, jobs)
}

// batcherFixture sends requests to a batcher.
type batcherFixture struct {
	t       *testing.T
	batcher *batcher
	model   servable
	all     sync.WaitGroup
}

func newBatcherFixture(t *testing.T, slots int, memory int64) *batcherFixture {
	return &batcherFixture{t: t, model: newSlowModel(t), batcher: newBatcher(slots, maxTestBytes, newModelCache(nil, memory, imported.Config{}))}
}

func newSlowModel(t *testing.T) servable {
	s := newCategoricalModel(t)
	s.engine = slowEngine{s.engine}
	return s
}

// request returns a job with the given body size and computation time.
func (f *batcherFixture) request(ctx context.Context, s servable, size int, duration time.Duration) *job {
	j := newV1Job(f.t, s, fmt.Sprintf(`{"width":%d,"height":2,"city":"Rome","date":"2001-01-14","tags":"red"}`, duration.Milliseconds()))
	j.ctx, j.ready = ctx, make(chan []*item, 1) // synctest needs a channel created in its bubble.
	j.request.Body = append(j.request.Body, bytes.Repeat([]byte(" "), max(size-len(j.request.Body), 0))...)
	return j
}

// submit starts a request in the background. Its err is valid after f.all.Wait.
func (f *batcherFixture) submit(ctx context.Context, s servable, size int, duration time.Duration) *job {
	j := f.request(ctx, s, size, duration)
	f.all.Go(func() { j.err = f.batcher.do(j) })
	synctest.Wait()
	return j
}

func TestFullQueueRejectsImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBatcherFixture(t, 1, 1<<30)
		c.submit(t.Context(), c.model, 1<<20, time.Second) // Train the cost estimate.
		c.all.Wait()
		var jobs []*job
		start := time.Now()
		for range 10 {
			jobs = append(jobs, c.submit(t.Context(), c.model, 1<<20, time.Second))
		}
		if running, waiting := c.batcher.load(); running != 1 || waiting != minWaiting {
			t.Errorf("got %d running and %d queued requests", running, waiting)
		}
		if time.Since(start) != 0 {
			t.Error("rejections were not immediate")
		}
		c.all.Wait()
		for i, j := range jobs {
			if isRejected := codeOf(j.err) == http.StatusTooManyRequests; isRejected != (i > minWaiting) || (!isRejected && j.err != nil) {
				t.Errorf("request %d: %v", i, j.err)
			}
		}
		if elapsed := time.Since(start); elapsed != (1+minWaiting)*time.Second {
			t.Errorf("total time is %v", elapsed)
		}
	})
}

func TestCanceledRequestIsNotComputed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBatcherFixture(t, 1, 1<<30)
		first := c.submit(t.Context(), c.model, 1<<20, time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		canceled := c.submit(ctx, c.model, 1<<20, time.Hour)
		cancel()
		c.all.Wait()
		if first.err != nil || !errors.Is(canceled.err, context.Canceled) {
			t.Errorf("%v, %v", first.err, canceled.err)
		}
	})
}

func TestLargeRequestsDoNotBlockSmallOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBatcherFixture(t, 2, 1<<30)
		for range 4 {
			c.submit(t.Context(), c.model, 1<<20, time.Minute)
		}
		start := time.Now()
		if err := c.batcher.do(c.request(t.Context(), c.model, 100, 0)); err != nil || time.Since(start) != 0 {
			t.Errorf("a small request took %v: %v", time.Since(start), err)
		}
		c.all.Wait()
	})
}

// A slow model, such as a bad candidate, must leave a slot for fast requests.
func TestSlowModelsDoNotBlockFastOnes(t *testing.T) {
	for name, isSerial := range map[string]bool{"serial": true, "concurrent": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newBatcherFixture(t, 1, 1<<30)
				heavy := newSlowModel(t)
				heavy.isSerial = isSerial
				c.submit(t.Context(), heavy, 100, 200*time.Millisecond) // Train the cost estimate.
				c.all.Wait()
				for range 4 {
					c.submit(t.Context(), heavy, 100, 200*time.Millisecond)
				}
				start := time.Now()
				if err := c.batcher.do(c.request(t.Context(), c.model, 100, 0)); err != nil || time.Since(start) != 0 {
					t.Errorf("fast request took %v: %v", time.Since(start), err)
				}
				c.all.Wait()
			})
		})
	}
}

// Requests for a serial model are batched together, regardless of the number of slots.
func TestSerialModelUsesOneSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBatcherFixture(t, 8, 1<<30)
		c.model.isSerial = true
		for range 20 {
			c.submit(t.Context(), c.model, 100, 0)
		}
		c.all.Wait()
		start := time.Now()
		c.submit(t.Context(), c.model, 100, time.Second)
		for range 20 {
			c.submit(t.Context(), c.model, 100, 0)
		}
		c.batcher.mu.Lock()
		if c.batcher.activeSlots != 1 || c.batcher.queue.Len() != 20 {
			t.Errorf("got %d running batches and %d queued requests, want 1 and 20", c.batcher.activeSlots, c.batcher.queue.Len())
		}
		c.batcher.mu.Unlock()
		c.all.Wait()
		if elapsed := time.Since(start); elapsed != time.Second {
			t.Errorf("total time is %v", elapsed)
		}
	})
}

func TestQueuedSmallRequestsAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBatcherFixture(t, 1, 1<<30)
		start := time.Now()
		for range 2 { // Occupy both slots.
			c.submit(t.Context(), c.model, 100, time.Second)
		}
		for range 20 {
			c.submit(t.Context(), c.model, 100, 0)
		}
		if _, waiting := c.batcher.load(); waiting != 20 {
			t.Errorf("got %d queued requests, want 20", waiting)
		}
		c.all.Wait()
		if elapsed := time.Since(start); elapsed != time.Second {
			t.Errorf("total time is %v", elapsed)
		}
	})
}

// Each request needs half of the memory, so the third must wait although a slot is free.
func TestLargeRequestsWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		c := newBatcherFixture(t, 4, 2*memoryPerByte*size)
		start := time.Now()
		for range 3 {
			c.submit(t.Context(), c.model, size, time.Second)
		}
		if running, waiting := c.batcher.load(); running != 2 || waiting != 1 {
			t.Errorf("got %d running and %d queued requests, want 2 and 1", running, waiting)
		}
		c.all.Wait()
		if elapsed := time.Since(start); elapsed != 2*time.Second {
			t.Errorf("total time is %v", elapsed)
		}
		// A request that needs more than the total memory runs alone instead of starving.
		if err := c.batcher.do(c.request(t.Context(), c.model, 10*size, 0)); err != nil {
			t.Error(err)
		}
	})
}

// A flood of requests for one model gets only its fair share of the time.
func TestAFloodDoesNotStarveOtherModels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBatcherFixture(t, 1, 1<<30)
		other := newSlowModel(t)
		ctx, cancel := context.WithCancel(t.Context())
		for range 20 {
			c.all.Go(func() {
				for ctx.Err() == nil {
					if c.batcher.do(c.request(ctx, c.model, 2*smallBytes, 10*time.Millisecond)) != nil {
						time.Sleep(time.Millisecond)
					}
				}
			})
		}
		time.Sleep(time.Second)
		start := time.Now()
		const count = 100
		for range count {
			if err := c.batcher.do(c.request(ctx, other, 2*smallBytes, 10*time.Millisecond)); err != nil {
				t.Errorf("a request of the other model: %v", err)
			}
		}
		// Each request takes 10 ms and may wait for one request of the flood.
		if elapsed := time.Since(start); elapsed > count*21*time.Millisecond {
			t.Errorf("%d requests of 10 ms took %v", count, elapsed)
		}
		cancel()
		c.all.Wait()
	})
}

func TestUncompressedSizeEstimate(t *testing.T) {
	var body bytes.Buffer
	w := gzip.NewWriter(&body)
	if _, err := w.Write(make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	for encoding, want := range map[string]int64{"": int64(body.Len()), "GZIP": 1 << 20, "deflate": int64(assumedCompressionRatio * body.Len())} {
		r := &protocol.Request{Body: body.Bytes(), Header: protocol.Header{ContentEncoding: encoding}}
		if got := uncompressedSize(r, maxTestBytes); got != want {
			t.Errorf("%q: %d bytes, want %d", encoding, got, want)
		}
		if got := uncompressedSize(r, 1000); encoding != "" && got != 1000 {
			t.Errorf("%q: got %d bytes, want the limit of 1000", encoding, got)
		}
	}
}
