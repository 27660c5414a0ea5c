package serve

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
)

// crashingEngine simulates a model whose external process crashes on certain records.
type crashingEngine struct {
	engine
	fatalWidths []float32 // widths that cause a crash
	crashes     *int
	// spuriousCrashes is the number of crashes to simulate regardless of the request.
	spuriousCrashes int
	// hasBackoff makes the engine reject one request after each crash, as if it were restarting.
	hasBackoff, isRestarting bool
}

func (e *crashingEngine) predict(ctx context.Context, jobs []*job) error {
	if e.isRestarting {
		e.isRestarting = false
		return protocol.Errorf(http.StatusServiceUnavailable, "the process begins anew in 4s")
	}
	for _, j := range jobs {
		for _, width := range e.fatalWidths {
			if e.spuriousCrashes > 0 || j.query.Records.Features[0] == width {
				e.spuriousCrashes--
				*e.crashes++
				e.isRestarting = e.hasBackoff
				return fmt.Errorf("predict: %w", new(imported.EndedError))
			}
		}
	}
	return e.engine.predict(ctx, jobs)
}

func newCrashingModel(t *testing.T, spuriousCrashes int, fatalWidths ...float32) (servable, *int) {
	s, crashes := newCategoricalModel(t), new(int)
	s.engine, s.isSerial = &crashingEngine{engine: s.engine, fatalWidths: fatalWidths, crashes: crashes, spuriousCrashes: spuriousCrashes}, true
	return s, crashes
}

func newBatch(t *testing.T, s servable, widths ...int) (batch []*item) {
	for _, width := range widths {
		j := newV1Job(t, s, fmt.Sprintf(`{"width":%d,"height":2,"city":"Rome","date":"2001-01-14","tags":"red"}`, width))
		batch = append(batch, &j.item)
	}
	return batch
}

func errorsOf(batch []*item) string {
	var all []string
	for _, item := range batch {
		all = append(all, fmt.Sprint(codeOf(item.Value.err)))
	}
	return strings.Join(all, " ")
}

func TestCrashingRequestDoesNotFailOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, crashes := newCrashingModel(t, 0, 13)
		batch := newBatch(t, s, 1, 13, 2, 13, 3)
		compute(batch, maxTestBytes)
		if got := errorsOf(batch); got != "200 500 200 500 200" || *crashes != 2 {
			t.Errorf("got statuses %s after %d crashes", got, *crashes)
		}
		if err := batch[1].Value.err; !strings.Contains(err.Error(), "this request repeatedly crashes the model's process and is blocked for 10 minutes") {
			t.Errorf("unexpected error: %v", err)
		}
		retry := newBatch(t, s, 13)
		compute(retry, maxTestBytes)
		if errorsOf(retry) != "500" || *crashes != 2 {
			t.Errorf("repeated request: %s after %d crashes", errorsOf(retry), *crashes)
		}
		time.Sleep(blockDuration)
		compute(retry, maxTestBytes)
		if errorsOf(retry) != "500" || *crashes != 4 {
			t.Errorf("after the block expired: %s after %d crashes", errorsOf(retry), *crashes)
		}
	})
}

func TestRequestIsRetriedAfterUnrelatedCrash(t *testing.T) {
	s, crashes := newCrashingModel(t, 1, 13)
	for range 3 {
		batch := newBatch(t, s, 1)
		compute(batch, maxTestBytes)
		if batch[0].Value.err != nil {
			t.Error(batch[0].Value.err)
		}
	}
	if *crashes != 1 || len(s.crashes.byBody) != 0 {
		t.Errorf("%d crashes, %d suspects", *crashes, len(s.crashes.byBody))
	}
}

func TestRestartBackoffDoesNotClearSuspects(t *testing.T) {
	s, crashes := newCrashingModel(t, 0, 13)
	s.engine.(*crashingEngine).hasBackoff = true
	for attempt, want := range []string{"503", "500", "500"} {
		batch := newBatch(t, s, 13)
		compute(batch, maxTestBytes)
		if errorsOf(batch) != want {
			t.Errorf("attempt %d: got %s, want %s", attempt, errorsOf(batch), want)
		}
	}
	if *crashes != 2 {
		t.Errorf("the request crashed the process %d times, want 2", *crashes)
	}
}

func TestSuspectsAreBounded(t *testing.T) {
	var s crashTracker
	for i := range 2 * maxSuspects {
		if err := s.add([]byte(fmt.Sprint(i)), true, errors.New("gone"), time.Now()); err != nil || len(s.byBody) > maxSuspects {
			t.Fatal(i, len(s.byBody), err)
		}
	}
}

func TestRepeatedPanicsBlockModel(t *testing.T) {
	var s panicCounter
	now := time.Unix(1e9, 0)
	for i, c := range []struct {
		after   time.Duration
		blocked bool
	}{
		{0, false},
		{50 * time.Second, false},
		{50 * time.Second, false}, // The first panic is outside the window.
		{5 * time.Second, true},
		{5 * time.Second, false}, // already blocked; this request started earlier
	} {
		now = now.Add(c.after)
		if got := s.add(now); got != c.blocked {
			t.Errorf("panic %d: %v", i, got)
		}
	}
	if s.check(now) == nil || s.check(now.Add(blockDuration)) != nil {
		t.Errorf("check now: %v; after the block: %v", s.check(now), s.check(now.Add(blockDuration)))
	}
}
