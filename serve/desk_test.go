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

	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/internal/serve/mux"
)

// slow is a model that takes as many milliseconds for a request as its width says.
type slow struct{ engine }

func (s slow) predict(ctx context.Context, jobs []*job) error {
	for _, j := range jobs {
		time.Sleep(time.Duration(j.question.Records.Features[0]) * time.Millisecond)
	}
	return s.engine.predict(ctx, jobs)
}

// crowd sends requests to a desk.
type crowd struct {
	t     *testing.T
	desk  *desk
	model servable
	all   sync.WaitGroup
}

func newCrowd(t *testing.T, places int, memory int64) *crowd {
	return &crowd{t: t, model: newSlowModel(t), desk: newDesk(places, maxTestBytes, newShelf(nil, memory, runtime.Config{}))}
}

func newSlowModel(t *testing.T) servable {
	s := newCatalogue(t)
	s.engine = slow{s.engine}
	return s
}

// request returns a job of this size that takes a time.
func (c *crowd) request(ctx context.Context, s servable, size int, takes time.Duration) *job {
	j := ask(c.t, s, fmt.Sprintf(`{"width":%d,"height":2,"city":"Rome","date":"2001-01-14","tags":"red"}`, takes.Milliseconds()))
	j.ctx, j.turn = ctx, make(chan []*item, 1) // one that synctest knows
	j.request.Body = append(j.request.Body, bytes.Repeat([]byte(" "), max(size-len(j.request.Body), 0))...)
	return j
}

// ask sends a request, and returns where its error will be.
func (c *crowd) ask(ctx context.Context, s servable, size int, takes time.Duration) *job {
	j := c.request(ctx, s, size, takes)
	c.all.Go(func() { j.err = c.desk.do(j) })
	synctest.Wait()
	return j
}

func TestWhatDoesNotFitIntoTheQueueIsRefusedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowd(t, 1, 1<<30)
		c.ask(t.Context(), c.model, 1<<20, time.Second) // which says how long such requests take
		c.all.Wait()
		var jobs []*job
		began := time.Now()
		for range 10 {
			jobs = append(jobs, c.ask(t.Context(), c.model, 1<<20, time.Second))
		}
		if working, waiting := c.desk.load(); working != 1 || waiting != minWaiting {
			t.Errorf("%d are worked on and %d wait", working, waiting)
		}
		if time.Since(began) != 0 {
			t.Error("a refusal took time")
		}
		c.all.Wait()
		for i, j := range jobs {
			if isRefused := codeOf(j.err) == http.StatusTooManyRequests; isRefused != (i > minWaiting) || !isRefused && j.err != nil {
				t.Errorf("request %d: %v", i, j.err)
			}
		}
		if took := time.Since(began); took != (1+minWaiting)*time.Second {
			t.Errorf("all took %v", took)
		}
	})
}

func TestWorkForCallersWhoHaveGoneIsNotDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowd(t, 1, 1<<30)
		first := c.ask(t.Context(), c.model, 1<<20, time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		gone := c.ask(ctx, c.model, 1<<20, time.Hour)
		cancel()
		c.all.Wait()
		if first.err != nil || !errors.Is(gone.err, context.Canceled) {
			t.Errorf("%v, %v", first.err, gone.err)
		}
	})
}

func TestBatchesDoNotHoldUpSmallRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowd(t, 2, 1<<30)
		for range 4 {
			c.ask(t.Context(), c.model, 1<<20, time.Minute)
		}
		began := time.Now()
		if err := c.desk.do(c.request(t.Context(), c.model, 100, 0)); err != nil || time.Since(began) != 0 {
			t.Errorf("a small request took %v: %v", time.Since(began), err)
		}
		c.all.Wait()
	})
}

// A version that takes long, as one on trial may, leaves a place to the others.
func TestSlowModelsDoNotHoldUpQuickOnes(t *testing.T) {
	for name, takesTurns := range map[string]bool{"it has a process of its own": true, "it has not": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCrowd(t, 1, 1<<30)
				heavy := newSlowModel(t)
				heavy.takesTurns = takesTurns
				c.ask(t.Context(), heavy, 100, 200*time.Millisecond) // which says how long such requests take
				c.all.Wait()
				for range 4 {
					c.ask(t.Context(), heavy, 100, 200*time.Millisecond)
				}
				began := time.Now()
				if err := c.desk.do(c.request(t.Context(), c.model, 100, 0)); err != nil || time.Since(began) != 0 {
					t.Errorf("a quick request took %v: %v", time.Since(began), err)
				}
				c.all.Wait()
			})
		})
	}
}

// Those that wait for a model that takes turns are taken together, however many places there are.
func TestModelsThatTakeTurnsHaveOnePlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowd(t, 8, 1<<30)
		c.model.takesTurns = true
		for range 20 {
			c.ask(t.Context(), c.model, 100, 0)
		}
		c.all.Wait()
		began := time.Now()
		c.ask(t.Context(), c.model, 100, time.Second)
		for range 20 {
			c.ask(t.Context(), c.model, 100, 0)
		}
		c.desk.mu.Lock()
		if c.desk.working != 1 || c.desk.queue.Len() != 20 {
			t.Errorf("%d batches are worked on, %d requests wait", c.desk.working, c.desk.queue.Len())
		}
		c.desk.mu.Unlock()
		c.all.Wait()
		if took := time.Since(began); took != time.Second {
			t.Errorf("all took %v", took)
		}
	})
}

func TestSmallRequestsThatWaitAreTakenTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowd(t, 1, 1<<30)
		began := time.Now()
		for range 2 { // which take both places
			c.ask(t.Context(), c.model, 100, time.Second)
		}
		for range 20 {
			c.ask(t.Context(), c.model, 100, 0)
		}
		if _, waiting := c.desk.load(); waiting != 20 {
			t.Errorf("%d wait", waiting)
		}
		c.all.Wait()
		if took := time.Since(began); took != time.Second {
			t.Errorf("all took %v", took)
		}
	})
}

// Each batch takes half of the memory, and more than one place is free.
func TestBatchesWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		c := newCrowd(t, 4, 2*memoryOfByte*size)
		began := time.Now()
		for range 3 {
			c.ask(t.Context(), c.model, size, time.Second)
		}
		if working, waiting := c.desk.load(); working != 2 || waiting != 1 {
			t.Errorf("%d are worked on and %d wait", working, waiting)
		}
		c.all.Wait()
		if took := time.Since(began); took != 2*time.Second {
			t.Errorf("all took %v", took)
		}
		// One that needs more than there is has all of it, and is not left to wait for ever.
		if err := c.desk.do(c.request(t.Context(), c.model, 10*size, 0)); err != nil {
			t.Error(err)
		}
	})
}

// One model's flood gets its share and no more.
func TestAFloodDoesNotStarveOtherModels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowd(t, 1, 1<<30)
		other := newSlowModel(t)
		ctx, cancel := context.WithCancel(t.Context())
		for range 20 {
			c.all.Go(func() {
				for ctx.Err() == nil {
					if c.desk.do(c.request(ctx, c.model, 2*smallBytes, 10*time.Millisecond)) != nil {
						time.Sleep(time.Millisecond)
					}
				}
			})
		}
		time.Sleep(time.Second)
		began := time.Now()
		const count = 100
		for range count {
			if err := c.desk.do(c.request(ctx, other, 2*smallBytes, 10*time.Millisecond)); err != nil {
				t.Errorf("a request of the other model: %v", err)
			}
		}
		// Its own work, and that of the flood before each.
		if took := time.Since(began); took > count*21*time.Millisecond {
			t.Errorf("%d requests of 10 ms took %v", count, took)
		}
		cancel()
		c.all.Wait()
	})
}

func TestCompressedRequestsCountAsWhatTheyHold(t *testing.T) {
	var body bytes.Buffer
	w := gzip.NewWriter(&body)
	if _, err := w.Write(make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	for encoding, want := range map[string]int64{"": int64(body.Len()), "GZIP": 1 << 20, "deflate": int64(compression * body.Len())} {
		r := &mux.Request{Body: body.Bytes(), Header: mux.Header{ContentEncoding: encoding}}
		if got := plainBytes(r, maxTestBytes); got != want {
			t.Errorf("%q: %d bytes, want %d", encoding, got, want)
		}
		if got := plainBytes(r, 1000); encoding != "" && got != 1000 {
			t.Errorf("%q: %d bytes are more than a request may have", encoding, got)
		}
	}
}
