package paramserver_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
)

// session is a fake Session that queues orders and delivered reports.
type session struct {
	orders    chan *weirv1.TaskOrder
	delivered chan *weirv1.TaskReport
}

func (s session) Orders() <-chan *weirv1.TaskOrder { return s.orders }

func (s session) Tell(*weirv1.TaskReport) {}

func (s session) Deliver(ctx context.Context, report *weirv1.TaskReport) error {
	select {
	case s.delivered <- report:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s session) assign(a *weirv1.Assignment) {
	s.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Assignment{Assignment: a}}
}

// servers is a set of running servers and their first assignment.
type servers struct {
	assignment *weirv1.Assignment
	sessions   []session
	results    []chan error // each receives the result of Run
	kill       []func()     // each stops one server immediately
	dial       func(ctx context.Context, address string) (net.Conn, error)
	dimensions []int // of the model's tables
	fallbacks  *transport.Fallbacks
}

// spec describes a model with 4 features, 2 classes and one hidden layer: 7·units + 2 parameters.
func spec(tb testing.TB, units int) *weirv1.TaskSpec {
	config, err := json.Marshal(map[string]any{
		"data":      map[string]any{"schema": model.Schema{Features: make([]model.Feature, 4), Classes: []string{"a", "b"}}},
		"model":     model.Spec{Layers: []model.Layer{{Type: "dense", Units: units}}},
		"optimizer": map[string]any{"name": "sgd", "rate": 0.1},
	})
	if err != nil {
		tb.Fatal(err)
	}
	return &weirv1.TaskSpec{Config: string(config), Seed: 1}
}

// start runs a server on each listener, with the spec but without an assignment.
func start(tb testing.TB, spec *weirv1.TaskSpec, store blob.Store, replicas, partitions int, listeners ...net.Listener) *servers {
	return startEach(tb, slices.Repeat([]*weirv1.TaskSpec{spec}, len(listeners)), store, replicas, partitions, listeners)
}

// startEach is start with a spec for each server.
func startEach(tb testing.TB, specs []*weirv1.TaskSpec, store blob.Store, replicas, partitions int, listeners []net.Listener) *servers {
	s := &servers{assignment: &weirv1.Assignment{
		Training: "run/train", Fence: &weirv1.Fence{Index: 1}, Lineage: 1,
		Replicas: uint32(replicas), Partitions: uint32(partitions), Secret: []byte("secret"),
	}}
	for i, listener := range listeners {
		m := &weirv1.Member{TaskId: fmt.Sprintf("run/train/1/ps/%d/1", i), Address: listener.Addr().String()}
		for p := partitions * i / len(listeners); p < partitions*(i+1)/len(listeners); p++ {
			m.Indices = append(m.Indices, uint32(p))
		}
		s.assignment.Servers = append(s.assignment.Servers, m)
		session := session{orders: make(chan *weirv1.TaskOrder, 8), delivered: make(chan *weirv1.TaskReport, 8)}
		session.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Spec{Spec: specs[i]}}
		result := make(chan error, 1)
		ctx, kill := context.WithCancel(context.Background())
		s.sessions, s.results, s.kill = append(s.sessions, session), append(s.results, result), append(s.kill, kill)
		dial := func(ctx context.Context, address string) (net.Conn, error) { return s.dial(ctx, address) }
		cfg := paramserver.Config{Dial: dial, Listener: listener, Store: store, TaskID: m.GetTaskId(), Logger: slog.New(slog.DiscardHandler)}
		go func() { result <- paramserver.Run(ctx, cfg, session) }()
	}
	return s
}

// assign sends an assignment to all servers.
func (s *servers) assign(a *weirv1.Assignment) {
	for _, session := range s.sessions {
		session.assign(a)
	}
}

// next returns the first assignment under a newer fence.
func (s *servers) next() *weirv1.Assignment {
	a := proto.CloneOf(s.assignment)
	a.Fence.Index++
	return a
}

// stop stops the servers that are still running.
func (s *servers) stop(tb testing.TB) {
	for i, session := range s.sessions {
		if s.kill[i] == nil {
			continue
		}
		session.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Stop{}}
		if err := <-s.results[i]; err != nil {
			tb.Errorf("server %d ended with %v", i, err)
		}
	}
}

// connection is a client with the cancel function of its context.
type connection struct {
	*paramserver.Client
	cancel context.CancelFunc // aborts a call in progress
}

// disconnect closes a client whose last call has returned.
func (c connection) disconnect() {
	c.cancel()
	c.Close()
}

// connect returns a client for worker 0.
func (s *servers) connect(tb testing.TB, a *weirv1.Assignment, numParameters int, reportSuspect func(taskID, reason string)) connection {
	ctx, cancel := context.WithCancel(context.Background())
	client, err := paramserver.Connect(ctx, paramserver.ClientConfig{
		TaskID: "run/train/1/worker/0/1", NumParameters: numParameters, Dimensions: s.dimensions, Dial: s.dial, Accuse: reportSuspect,
		Fallbacks: s.fallbacks,
	}, a)
	if err != nil {
		tb.Fatal(err)
	}
	return connection{client, cancel}
}
