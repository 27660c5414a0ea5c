package paramserver_test

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/paramserver"
)

// startSSP starts a server for two replicas with staleness 2, and returns a function that connects a client.
func startSSP(t *testing.T) (s *servers, connect func() connection) {
	t.Helper()
	sp := spec(t, numUnits)
	var config map[string]any
	if err := json.Unmarshal([]byte(sp.Config), &config); err != nil {
		t.Fatal(err)
	}
	config["mode"], config["staleness"], config["replicas"] = "ssp", 2, 2
	encoded, err := json.Marshal(config)
	if err != nil {
		t.Fatal(err)
	}
	sp.Config = string(encoded)
	network := memnet.New()
	listener, err := network.Listen("a:0")
	if err != nil {
		t.Fatal(err)
	}
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	s = start(t, sp, store, 2, 6, []net.Listener{listener}...)
	s.assign(s.assignment)
	return s, func() connection {
		ctx, cancel := context.WithCancel(context.Background())
		client, err := paramserver.Connect(ctx, paramserver.ClientConfig{
			TaskID: "run/train/1/worker/0/1", NumParameters: numParameters, Dial: network.Dial, Accuse: failOnSuspicion(t),
			Async: true, Staleness: 2,
		}, s.assignment)
		if err != nil {
			t.Fatal(err)
		}
		return connection{client, cancel}
	}
}

func TestFastReplicaBlocksAtStalenessBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, connect := startSSP(t)
		defer s.stop(t)
		fast, slow := connect(), connect()
		defer fast.disconnect()
		defer slow.disconnect()
		parameters := make([]float32, numParameters)
		for step := range uint64(2) {
			if _, err := fast.Step(step, gradient(0, 1, 1), false, parameters); err != nil {
				t.Fatal(err)
			}
		}
		// Version 3 may lack two steps of the slow replica, but not three.
		done := make(chan error, 1)
		go func() {
			_, err := fast.Step(2, gradient(0, 1, 1), false, parameters)
			done <- err
		}()
		for step := range uint64(2) {
			synctest.Wait()
			select {
			case err := <-done:
				if step == 0 {
					t.Fatalf("pull of version 3 returned while a replica had completed no step (%v)", err)
				}
				if err != nil {
					t.Fatal(err)
				}
			default:
				if step == 1 {
					t.Fatal("pull blocks although it is within the staleness bound")
				}
			}
			if _, err := slow.Step(step, gradient(1, 2, 1), false, make([]float32, numParameters)); err != nil {
				t.Fatal(err)
			}
		}
		marks, err := slow.Marks(5)
		if !slices.Equal(marks.Lowest, []uint64{3, 2}) || !slices.Equal(marks.Highest, marks.Lowest) || marks.Lost != 5 || err != nil {
			t.Errorf("%+v, %v", marks, err)
		}

		go func() {
			_, err := fast.Last(3, parameters)
			done <- err
		}()
		synctest.Wait()
		if len(done) > 0 {
			t.Error("Last returned before the slow replica finished")
		}
		if _, err := slow.Step(2, gradient(1, 2, 1), false, make([]float32, numParameters)); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
		if _, err := slow.Frozen(2, parameters); !errors.Is(err, paramserver.ErrGone) {
			t.Errorf("version that was never frozen: got %v, want ErrGone", err)
		}
	})
}
