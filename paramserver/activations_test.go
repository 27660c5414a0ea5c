package paramserver_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/paramserver"
)

// startModelParallel starts a server for a model with two shards.
func startModelParallel(t *testing.T) *servers {
	t.Helper()
	network := memnet.New()
	listener, err := network.Listen("a:0")
	if err != nil {
		t.Fatal(err)
	}
	spec := spec(t, numUnits)
	spec.Config = edit.First(spec.Config, "{", `{"model_parallel": {"shards": 2, "split": "layers"},`)
	s := start(t, spec, nil, 1, 4, []net.Listener{listener}...)
	s.dial = network.Dial
	s.assign(s.assignment)
	return s
}

// seat returns a shard's seat, which is closed when the test ends.
func (s *servers) seat(t *testing.T, a *weirv1.Assignment, taskID string, shard int) *paramserver.Seat {
	ctx, cancel := context.WithCancel(context.Background())
	seat := paramserver.NewSeat(ctx, paramserver.ClientConfig{TaskID: taskID, Dial: s.dial, Accuse: failOnSuspicion(t)}, a, 0, shard)
	t.Cleanup(func() {
		cancel()
		seat.Close()
	})
	return seat
}

const (
	workerA = "run/train/1/worker/0/1"
	workerB = "run/train/1/worker/1/1"
)

// receivePhase waits for the two values that a shard posts in a phase.
func receivePhase(seat *paramserver.Seat, shard, phase int) (values []float32, err error) {
	values = make([]float32, 2)
	return values, seat.Take(shard, phase, values)
}

func TestShardsExchangeActivations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startModelParallel(t)
		defer s.stop(t)
		a, b := s.seat(t, s.assignment, workerA, 0), s.seat(t, s.assignment, workerB, 1)
		a.Begin(5, 0, 0)
		b.Begin(5, 0, 0)
		type taken struct {
			values []float32
			err    error
		}
		pending := make(chan taken, 1)
		go func() {
			values, err := receivePhase(b, 0, 7)
			pending <- taken{values, err}
		}()
		synctest.Wait()
		if len(pending) > 0 {
			t.Fatal("Take returned before the part was posted")
		}
		if err := a.Post(7, []float32{1, 2}); err != nil {
			t.Fatal(err)
		}
		if got := <-pending; got.err != nil || !slices.Equal(got.values, []float32{1, 2}) {
			t.Errorf("got %v, %v", got.values, got.err)
		}

		// A replacement worker finds its predecessor's parts and posts them again.
		replacement := s.seat(t, s.assignment, "run/train/1/worker/0/2", 0)
		replacement.Begin(5, 0, 0)
		if err := replacement.Post(7, []float32{1, 2}); err != nil {
			t.Errorf("duplicate post: %v", err)
		}
		if values, err := receivePhase(replacement, 0, 7); err != nil || values[1] != 2 {
			t.Errorf("got %v, %v", values, err)
		}

		// Proposals may differ. The first one wins for all shards.
		for _, test := range []struct {
			seat     *paramserver.Seat
			proposal bool
		}{{a, true}, {b, false}, {replacement, false}} {
			test.seat.Begin(5, 0, 1)
			if settled, err := test.seat.Settle(test.proposal); err != nil || !settled {
				t.Errorf("settled on %v, %v", settled, err)
			}
		}

		// Starting the next step discards this one.
		a.Begin(6, 0, 0)
		if err := a.Post(7, []float32{3, 4}); err != nil {
			t.Fatal(err)
		}
		b.Begin(5, 0, 0)
		if _, err := receivePhase(b, 0, 7); !errors.Is(err, paramserver.ErrGone) {
			t.Errorf("a part of the step before: %v, want ErrGone", err)
		}
		b.Begin(6, 0, 0)
		if values, err := receivePhase(b, 0, 7); err != nil || values[1] != 4 {
			t.Errorf("got %v, %v", values, err)
		}
	})
}

func TestNewAssignmentRefusesWaitingShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startModelParallel(t)
		defer s.stop(t)
		seat := s.seat(t, s.assignment, workerA, 0)
		done := make(chan error, 1)
		go func() {
			_, err := receivePhase(seat, 1, 0)
			done <- err
		}()
		synctest.Wait()
		s.assign(s.next())
		var reassigned *paramserver.ReassignedError
		if err := <-done; !errors.As(err, &reassigned) || reassigned.Assignment.GetFence().GetIndex() != s.next().GetFence().GetIndex() {
			t.Errorf("error %v, want the new assignment", err)
		}
	})
}

func TestMismatchedActivationsFailJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startModelParallel(t)
		if err := s.seat(t, s.assignment, workerA, 0).Post(0, []float32{1, 2}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		faulty := paramserver.NewSeat(ctx, paramserver.ClientConfig{TaskID: workerB, Dial: s.dial, Accuse: func(string, string) {}}, s.assignment, 0, 0)
		var wg sync.WaitGroup
		wg.Go(func() { _ = faulty.Post(0, []float32{1, 2.0000002}) }) // never gets a response
		defer func() {
			cancel()
			wg.Wait()
			faulty.Close()
		}()
		report := <-s.sessions[0].delivered
		if f := report.GetFailure(); !f.GetPermanent() || !strings.Contains(f.GetMessage(), "two computations of the same gradient differ: task "+workerA) {
			t.Errorf("delivered %v", report)
		}
		if err := <-s.results[0]; err == nil {
			t.Error("the server did not fail")
		}
	})
}

// A worker can read any range, across partitions.
func TestReadAnyRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(t, 1, nil)
		defer s.stop(t)
		s.assign(s.assignment)
		client := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
		defer client.disconnect()
		want := make([]float32, numParameters)
		if _, err := client.Pull(0, want); err != nil {
			t.Fatal(err)
		}
		for first := range want {
			part := make([]float32, (len(want)-first+1)/2)
			if err := client.Read(0, part, first); err != nil || !slices.Equal(part, want[first:first+len(part)]) {
				t.Fatalf("from %d on: %v, %v", first, part, err)
			}
		}
		if err := client.Read(3, want, 0); !errors.Is(err, paramserver.ErrGone) {
			t.Errorf("reading a future version: got %v, want ErrGone", err)
		}
	})
}
