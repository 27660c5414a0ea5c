package relay

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/worker"
)

// gangOn returns a job with one partition, and one worker for each node. Worker i has replica i, unless it is idle.
func gangOn(nodes []string, idle ...int) *training.Gang {
	a := &weirv1.Assignment{Lineage: 1, Replicas: uint32(len(nodes))}
	for i, node := range nodes {
		m := &weirv1.Member{TaskId: fmt.Sprint("w", i), Node: node}
		if !slices.Contains(idle, i) {
			m.Indices = []uint32{uint32(i)}
		}
		a.Workers = append(a.Workers, m)
	}
	return &training.Gang{Assignment: a, Partitions: make([]training.Copies, 1)}
}

func TestHostIsTheFirstOfSeveralBusyWorkersOnANode(t *testing.T) {
	g := gangOn([]string{"a", "b", "b", "b", "c", "c", "", ""}, 1, 5)
	for task, want := range map[string]string{"w0": "", "w1": "w2", "w2": "w2", "w3": "w2", "w4": "", "w6": "", "unknown": ""} {
		if got := Host(g, task); got != want {
			t.Errorf("Host(%s) = %q, want %q", task, got, want)
		}
	}
}

// node drives the route of workers 0 to 3 of eight.
type node struct {
	*testing.T
	*Route
}

var eightWorkers = []string{"a", "a", "a", "a", "b", "b", "b", "b"}

// newNode returns a route through which all four workers have pushed in step 0, and which has version 1.
func newNode(t *testing.T) node {
	n := node{t, NewRoute(gangOn(eightWorkers), nil)}
	for w := range 4 {
		n.push(w, 0)
	}
	n.sent()
	n.publish(1)
	return n
}

func (n node) handle(w int, h wire.Header, gradient ...float32) []Response {
	n.Helper()
	h.Lineage = 1
	responses, err := n.Handle(&Frame{From: training.Peer(w + 1), Task: fmt.Sprint("w", w), Header: h, Gradient: gradient}, nil)
	if err != nil {
		n.Fatal(err)
	}
	return responses
}

// push sends the gradient 2^w of worker w, and pulls the next version.
func (n node) push(w int, step uint64) {
	n.handle(w, wire.Header{Type: training.FramePush, Version: step, Lo: uint32(w), Hi: uint32(w + 1), Records: 1}, float32(int(1)<<w))
	n.pull(w, step+1)
}

func (n node) pull(w int, version uint64) []Response {
	return n.handle(w, wire.Header{Type: training.FramePull, Version: version, Request: 7})
}

func (n node) publish(version uint64) []Response {
	n.Helper()
	n.Buffer(0, 1)[0] = float32(version)
	responses, err := n.Respond(&wire.Header{Type: training.FrameValues, Version: version, Request: requestOf(version)}, nil)
	if err != nil {
		n.Fatal(err)
	}
	return responses
}

type openGate struct{}

func (openGate) IsComputing() bool              { return false }
func (openGate) IsFinal(uint32) bool            { return true }
func (openGate) SharesMemory() bool             { return false }
func (openGate) MustOffer(*worker.Request) bool { return false }

// sent describes the frames that the route has for the server.
func (n node) sent() (frames []string) {
	for _, r := range n.Take(nil, openGate{}) {
		if h := r.Header; h.Type == training.FramePush {
			frames = append(frames, fmt.Sprintf("push [%d,%d) %v", h.Lo, h.Hi, n.Payload(&r).Gradient))
			n.Sent(&r)
		} else {
			frames = append(frames, fmt.Sprint("pull ", h.Version))
		}
	}
	return frames
}

func (n node) expect(want ...string) {
	n.Helper()
	if got := n.sent(); !slices.Equal(got, want) {
		n.Errorf("the route sent %q, want %q", got, want)
	}
}

func TestNodePushesAndPullsOnce(t *testing.T) {
	n := newNode(t)
	for _, w := range []int{2, 0, 3} {
		n.push(w, 1)
		n.expect()
	}
	n.push(1, 1)
	n.expect("push [0,4) [15]", "pull 2")
	responses := n.publish(2)
	if len(responses) != 4 || slices.ContainsFunc(responses, func(r Response) bool { return r.Header.Request != 7 || r.Values[0] != 2 }) {
		t.Errorf("responses %v, want version 2 for each worker's request", responses)
	}
}

func TestRouteStopsWaitingForAbsentWorker(t *testing.T) {
	for name, leave := range map[string]func(node){
		"disconnected": func(n node) { n.Disconnect(4) },
		"set aside":    func(n node) { n.Assign(gangOn(eightWorkers, 3)) },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			for w := range 3 {
				n.push(w, 1)
			}
			n.expect()
			leave(n)
			n.expect("push [0,2) [3]", "push [2,3) [4]", "pull 2")
		})
	}
}

func TestRouteServesAVersionOnlyWhileItIsIntact(t *testing.T) {
	n := newNode(t)
	if responses := n.pull(0, 1); len(responses) != 1 || responses[0].Values[0] != 1 {
		t.Errorf("responses %v, want the stored version 1", responses)
	}
	n.expect()
	n.Buffer(0, 1) // Version 2 is arriving.
	if responses := n.pull(1, 1); len(responses) != 0 {
		t.Errorf("responses %v from a buffer that is being overwritten", responses)
	}
	n.expect("pull 1")
}

func TestRouteRejectsInvalidFramesAndRefusals(t *testing.T) {
	n := newNode(t)
	for name, h := range map[string]wire.Header{
		"other lineage":     {Type: training.FramePull, Lineage: 2},
		"unknown partition": {Type: training.FramePull, Lineage: 1, Partition: 1},
		"no subtree":        {Type: training.FramePush, Lineage: 1, Lo: 1, Hi: 3},
	} {
		if _, err := n.Handle(&Frame{Header: h}, nil); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
	if _, err := n.Respond(&wire.Header{Type: training.FrameRefused}, nil); !errors.Is(err, ErrRefused) {
		t.Errorf("a refusal returns %v", err)
	}
}
