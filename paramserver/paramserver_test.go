package paramserver_test

import (
	"context"
	"errors"
	"math"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

const (
	numUnits      = 10
	numParameters = 7*numUnits + 2
)

// inMemory starts two servers with six partitions on an in-memory network.
func inMemory(t *testing.T, replicas int, store blob.Store) *servers {
	t.Helper()
	network := memnet.New()
	var listeners []net.Listener
	for _, host := range []string{"a:0", "b:0"} {
		listener, err := network.Listen(host)
		if err != nil {
			t.Fatal(err)
		}
		listeners = append(listeners, listener)
	}
	s := start(t, spec(t, numUnits), store, replicas, 6, listeners...)
	s.dial = network.Dial
	return s
}

func failOnSuspicion(t *testing.T) func(taskID, reason string) {
	return func(taskID, reason string) { t.Errorf("task %s was reported unresponsive: %s", taskID, reason) }
}

// gradient returns a contribution with the same value everywhere.
func gradient(lo, hi int, value float32) []paramserver.Contribution {
	c := paramserver.Contribution{Subtree: shard.Subtree{Lo: lo, Hi: hi}, Records: hi - lo, Gradient: make([]float32, numParameters)}
	for i := range c.Gradient {
		c.Gradient[i] = value
	}
	return []paramserver.Contribution{c}
}

func TestVersionIsPublishedAfterAllReplicasPush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(t, 2, nil)
		defer s.stop(t)
		s.assign(s.assignment)
		first := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
		defer first.disconnect()
		second := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
		defer second.disconnect()

		before, after := make([]float32, numParameters), make([]float32, numParameters)
		if _, err := first.Pull(0, before); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() {
			_, err := first.Step(0, gradient(0, 1, 3), false, after)
			done <- err
		}()
		synctest.Wait()
		select {
		case err := <-done:
			t.Fatalf("version 1 was published with half of the gradient (%v)", err)
		default:
		}
		summary, err := second.Step(0, gradient(1, 2, 1), false, make([]float32, numParameters))
		if err != nil || <-done != nil {
			t.Fatal(err)
		}
		if summary.Records != 2 {
			t.Errorf("%d records, want 2", summary.Records)
		}
		for i := range after {
			if want := before[i] - float32(0.1*2); math.Abs(float64(after[i]-want)) > 1e-6 { // mean gradient 2, rate 0.1; one rounding each
				t.Fatalf("parameter %d went from %v to %v, want %v", i, before[i], after[i], want)
			}
		}
		if version, err := second.Newest(); version != 1 || err != nil {
			t.Errorf("newest is %d, %v", version, err)
		}
		if counts, err := second.Counts(); counts[0] != 2 || len(counts) != 1 || err != nil {
			t.Errorf("counts %v, %v; want 2 leaves of worker 0", counts, err)
		}
	})
}

func TestPullOutsideWindowReturnsErrGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(t, 1, nil)
		defer s.stop(t)
		s.assign(s.assignment)
		client := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
		defer client.disconnect()
		parameters := make([]float32, numParameters)
		for step := range uint64(2) {
			if _, err := client.Step(step, gradient(0, 1, 1), false, parameters); err != nil {
				t.Fatal(err)
			}
		}
		for _, version := range []uint64{0, 9} {
			if _, err := client.Pull(version, parameters); !errors.Is(err, paramserver.ErrGone) {
				t.Errorf("version %d at version 2: %v, want ErrGone", version, err)
			}
		}
		if _, err := client.Pull(2, parameters); err != nil {
			t.Errorf("pull after ErrGone: %v", err)
		}
	})
}

// Requests under the old fence are refused. The client resends them, and the step is not recomputed.
func TestStepSurvivesNewAssignment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(t, 2, nil)
		defer s.stop(t)
		s.assign(s.assignment)
		client := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
		defer client.disconnect()
		done := make(chan error, 1)
		go func() {
			_, err := client.Step(0, gradient(0, 1, 1), false, make([]float32, numParameters))
			done <- err
		}()
		synctest.Wait()
		next := s.next()
		s.assign(next)
		synctest.Wait()
		select {
		case err := <-done:
			t.Errorf("an unrelated assignment aborted the step: %v", err)
		default:
		}
		other := s.connect(t, next, numParameters, failOnSuspicion(t))
		defer other.disconnect()
		if _, err := other.Step(0, gradient(1, 2, 1), false, make([]float32, numParameters)); err != nil {
			t.Error(err)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// Only one of the two servers learns of the new lineage, as if the other were down.
func TestNewLineageInvalidatesClient(t *testing.T) {
	for known := range 2 {
		synctest.Test(t, func(t *testing.T) {
			s := inMemory(t, 2, nil)
			defer s.stop(t)
			s.assign(s.assignment)
			client := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
			defer client.disconnect()
			next := s.next()
			next.Lineage++
			time.AfterFunc(time.Second, func() { s.sessions[known].assign(next) })
			check := func(err error) {
				t.Helper()
				var reassigned *paramserver.ReassignedError
				if !errors.As(err, &reassigned) || reassigned.Assignment.GetLineage() != next.GetLineage() || reassigned.Assignment.GetSecret() != nil {
					t.Errorf("server %d has a newer lineage: got %v, want that assignment without its secret", known, err)
				}
			}
			_, err := client.Step(0, gradient(0, 1, 1), false, make([]float32, numParameters))
			check(err)
			_, err = client.Newest()
			check(err)
		})
	}
}

func TestNewerFenceWaitsForServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(t, 1, nil)
		defer s.stop(t)
		s.assign(s.assignment)
		next := s.next()
		client := s.connect(t, next, numParameters, failOnSuspicion(t))
		defer client.disconnect()
		done := make(chan error, 1)
		go func() {
			_, err := client.Pull(0, make([]float32, numParameters))
			done <- err
		}()
		// This exceeds the worker's timeout, so the server must send pongs.
		<-time.After(time.Minute)
		select {
		case err := <-done:
			t.Fatalf("the server responded under an assignment that it does not have (%v)", err)
		default:
		}
		s.assign(next)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// blackholeConn discards writes while drop is set, like a hung server.
type blackholeConn struct {
	net.Conn
	drop *atomic.Bool
}

func (c blackholeConn) Write(p []byte) (int, error) {
	if c.drop.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// The client waits an hour for another replica, which must not be reported, and then for a server that receives
// nothing.
func TestOnlySilentServerIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(t, 2, nil)
		defer s.stop(t)
		s.assign(s.assignment)
		var drop atomic.Bool
		dial := s.dial
		s.dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			return blackholeConn{conn, &drop}, err
		}
		reported := make(chan string, 1)
		client := s.connect(t, s.assignment, numParameters, func(taskID, _ string) {
			drop.Store(false)
			select {
			case reported <- taskID:
			default:
			}
		})
		defer client.disconnect()
		other := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
		defer other.disconnect()
		time.AfterFunc(time.Hour, func() {
			select {
			case taskID := <-reported:
				t.Errorf("task %s was reported unresponsive, but only another replica is late", taskID)
			default:
			}
			drop.Store(true)
		})
		stepErr := make(chan error, 1)
		time.AfterFunc(2*time.Hour, func() {
			_, err := other.Step(0, gradient(1, 2, 1), false, make([]float32, numParameters))
			stepErr <- err
		})
		if _, err := client.Step(0, gradient(0, 1, 1), false, make([]float32, numParameters)); err != nil {
			t.Error(err)
		}
		if err := <-stepErr; err != nil {
			t.Error(err)
		}
		<-reported
	})
}

// hangingListener accepts connections whose reads block until the gate is open.
type hangingListener struct {
	net.Listener
	gate *atomic.Pointer[chan struct{}] // closed while the server reads
}

type hangingConn struct {
	net.Conn
	gate *atomic.Pointer[chan struct{}]
}

func (l hangingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return hangingConn{conn, l.gate}, err
}

func (c hangingConn) Read(p []byte) (int, error) {
	<-*c.gate.Load()
	return c.Conn.Read(p)
}

// The server hangs while a gradient that exceeds the network's buffers is in flight.
func TestServerThatStopsReadingIsReported(t *testing.T) {
	network := memnet.New()
	t.Run("frames", func(t *testing.T) { testHangingServer(t, network, network.Dial) })
	t.Run("gRPC", func(t *testing.T) { testHangingServer(t, network, onlyHTTP2(network.Dial, true)) })
}

func testHangingServer(t *testing.T, network *memnet.Network, dial func(ctx context.Context, address string) (net.Conn, error)) {
	synctest.Test(t, func(t *testing.T) {
		const units, numParameters = 100_000, 700_002
		listener, err := network.Listen("a:0")
		if err != nil {
			t.Fatal(err)
		}
		open, blocked := make(chan struct{}), make(chan struct{})
		close(open)
		var gate atomic.Pointer[chan struct{}]
		gate.Store(&open)
		s := start(t, spec(t, units), nil, 1, 6, hangingListener{listener, &gate})
		s.dial = dial
		defer s.stop(t)
		s.assign(s.assignment)
		var resume sync.Once
		end := func() {
			gate.Store(&open)
			close(blocked)
		}
		var reported atomic.Bool
		client := s.connect(t, s.assignment, numParameters, func(string, string) {
			reported.Store(true)
			resume.Do(end)
		})
		defer client.disconnect()
		time.AfterFunc(time.Hour, func() { resume.Do(end) })
		parameters := make([]float32, numParameters)
		if _, err := client.Pull(0, parameters); err != nil {
			t.Fatal(err)
		}
		gate.Store(&blocked)
		contributions := []paramserver.Contribution{{Subtree: shard.Subtree{Lo: 0, Hi: 1}, Records: 1, Gradient: make([]float32, numParameters)}}
		if _, err := client.Step(0, contributions, false, parameters); err != nil {
			t.Error(err)
		}
		if !reported.Load() {
			t.Error("the hung server was not reported")
		}
	})
}

func TestWrongSecretIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(t, 1, nil)
		defer s.stop(t)
		s.assign(s.assignment)
		forged := proto.CloneOf(s.assignment)
		forged.Secret = []byte("guess")
		reported := make(chan string, 1)
		client := s.connect(t, forged, numParameters, func(taskID, _ string) {
			select {
			case reported <- taskID:
			default:
			}
		})
		done := make(chan error, 1)
		go func() {
			_, err := client.Newest()
			done <- err
		}()
		<-reported
		select {
		case err := <-done:
			t.Errorf("got a response (%v)", err)
		default:
		}
		client.cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("ended with %v", err)
		}
		client.disconnect()
	})
}

// The failure report must name the replica, step and partition, and be permanent.
func TestInvalidGradientFailsJob(t *testing.T) {
	for name, test := range map[string]struct {
		contributions [][]paramserver.Contribution
		want          string
	}{
		"not finite": {
			[][]paramserver.Contribution{gradient(1, 2, float32(math.NaN()))},
			"replica 1, training step 1, partition 0: the gradient is not finite",
		},
		"two results": {
			[][]paramserver.Contribution{gradient(1, 2, 1), gradient(1, 2, 2)},
			"replica 1, training step 1, partition 0: two computations of the same gradient differ: task run/train/1/worker/0/1 computed checksum",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := inMemory(t, 2, nil)
				s.assign(s.assignment)
				var clients []connection
				var wg sync.WaitGroup
				for _, c := range test.contributions {
					client := s.connect(t, s.assignment, numParameters, func(string, string) {})
					clients = append(clients, client)
					wg.Go(func() {
						if _, err := client.Step(0, c, false, make([]float32, numParameters)); !errors.Is(err, context.Canceled) {
							t.Errorf("a step with a broken gradient ended with %v", err)
						}
					})
					synctest.Wait()
				}
				failure := (<-s.sessions[0].delivered).GetFailure()
				if !failure.GetPermanent() || !strings.Contains(failure.GetMessage(), test.want) {
					t.Errorf("delivered %v, want a permanent failure with %q", failure, test.want)
				}
				for i := range s.results {
					if err := <-s.results[i]; err == nil {
						t.Errorf("server %d ended without an error", i)
					}
				}
				for _, client := range clients {
					client.cancel()
				}
				wg.Wait()
				for _, client := range clients {
					client.disconnect()
				}
			})
		})
	}
}

// failingStore fails a number of writes.
type failingStore struct {
	blob.Store
	failures chan struct{}
}

func (s failingStore) Create(ctx context.Context, key string, content []byte) (bool, error) {
	select {
	case <-s.failures:
		return false, errors.New("disk full")
	default:
		return s.Store.Create(ctx, key, content)
	}
}

func TestCheckpointWriteIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		store := failingStore{Store: memory, failures: make(chan struct{}, 20)}
		for range cap(store.failures) {
			store.failures <- struct{}{}
		}
		s := inMemory(t, 1, store)
		defer s.stop(t)
		s.assign(s.assignment)
		client := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
		defer client.disconnect()
		// Training continues while the version is written.
		parameters := make([]float32, numParameters)
		for step := range uint64(3) {
			if _, err := client.Step(step, gradient(0, 1, 1), step == 0, parameters); err != nil {
				t.Fatal(err)
			}
		}
		for i, session := range s.sessions {
			seen := make(map[uint32]bool)
			for range 3 {
				part := (<-session.delivered).GetPart()
				if part.GetVersion() != 1 || part.GetTraining() != "run/train" || part.GetLineage() != 1 {
					t.Errorf("server %d delivered %v", i, part)
				}
				seen[part.GetPartition()] = true
			}
			if len(seen) != 3 {
				t.Errorf("server %d delivered partitions %v", i, seen)
			}
		}
	})
}

func TestServerRefusesBadSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		listener, err := network.Listen("a:0")
		if err != nil {
			t.Fatal(err)
		}
		s := start(t, &weirv1.TaskSpec{Config: `{"optimizer": {"name": "adma"}}`}, nil, 1, 1, listener)
		if failure := (<-s.sessions[0].delivered).GetFailure(); !failure.GetPermanent() {
			t.Errorf("delivered %v, want a permanent failure", failure)
		}
		if err := <-s.results[0]; err == nil {
			t.Error("no error")
		}
	})
}
