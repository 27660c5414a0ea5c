package worker

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// assignment has four partitions, whose copies are given by places of servers, and four replicas.
func assignment(index uint64, workers [][]uint32, copies ...[]uint32) *training.Gang {
	a := &weirv1.Assignment{Training: "run/train", Fence: &weirv1.Fence{Index: index}, Lineage: 1, Replicas: 4, Partitions: 4}
	for i, carried := range workers {
		a.Workers = append(a.Workers, &weirv1.Member{TaskId: fmt.Sprintf("w%d", i), Indices: carried})
	}
	for _, name := range []string{"a", "b", "c"} {
		a.Servers = append(a.Servers, &weirv1.Member{TaskId: name})
	}
	for _, listed := range copies {
		a.Copies = append(a.Copies, &weirv1.Copies{Fence: &weirv1.Fence{Index: index}, Listed: listed})
	}
	return training.GangOf(a)
}

var halves = [][]uint32{{0, 1}, {2, 3}}

// stepping returns the worker w0, which has read version 4 and has just sent its part of the step behind it. Partition 0 has answered.
func stepping(t *testing.T, near ...string) (*Worker, *Out) {
	t.Helper()
	w, out := New(Config{Task: "w0"}), new(Out)
	w.Next(&Event{Kind: Assigned, Gang: assignment(1, halves, []uint32{0, 1}, []uint32{0, 1}, []uint32{1, 2}, []uint32{2, 0})}, out)
	for _, server := range near {
		w.Next(&Event{Kind: Connected, From: server}, out)
	}
	w.Next(&Event{Kind: Begin}, out)
	answerAll(t, w, out, training.FrameVersion, 4)
	answerAll(t, w, out, training.FrameValues, 4)
	if !out.Done || out.Join || w.Version() != 4 {
		t.Fatalf("after it has joined: %+v at version %d", out, w.Version())
	}
	w.Next(&Event{Kind: Computed, Contributions: []Contribution{{Subtree: shard.Subtree{Lo: 0, Hi: 2}, Records: 8}}}, out)
	if got, want := told(out), "a:push0 a:pull0 a:push1 a:pull1 b:push2 b:pull2 c:push3 c:pull3"; got != want {
		t.Fatalf("it asks %s, want %s", got, want)
	}
	answer(w, out, slices.Clone(out.Requests), 0, training.FrameValues)
	return w, out
}

// answerAll answers every question of the last event.
func answerAll(t *testing.T, w *Worker, out *Out, kind wire.Type, version uint64) {
	t.Helper()
	asked := slices.Clone(out.Requests)
	for _, r := range asked {
		if r.Contribution < 0 {
			h := r.Header
			h.Type, h.Version = kind, version
			w.Next(&Event{Kind: Answered, From: r.To, Header: h}, out)
		}
	}
}

// answer answers what was asked about one partition.
func answer(w *Worker, out *Out, asked []Request, partition uint32, kind wire.Type) {
	for _, r := range asked {
		if r.Contribution < 0 && r.Header.Partition == partition {
			h := r.Header
			h.Type = kind
			w.Next(&Event{Kind: Answered, From: r.To, Header: h}, out)
		}
	}
}

// told says in short what is sent to whom.
func told(out *Out) string {
	var all []string
	for _, r := range out.Requests {
		kind := "pull"
		if r.Contribution >= 0 {
			kind = "push"
		}
		all = append(all, fmt.Sprintf("%s:%s%d", r.To, kind, r.Header.Partition))
	}
	return strings.Join(all, " ")
}

// What a lost server has not answered goes to its successor, and nothing else is repeated.
func TestAnAssignmentInterruptsOnlyWhatItChanges(t *testing.T) {
	w, out := stepping(t)
	joined := assignment(2, halves, []uint32{0, 1, 2}, []uint32{0, 1}, []uint32{1, 2}, []uint32{2, 0})
	w.Next(&Event{Kind: Assigned, Gang: joined}, out)
	if got := told(out); got != "" || out.Join || out.Move {
		t.Errorf("a copy has joined, and the worker asks %q, %+v", got, out)
	}
	lost := assignment(3, halves, []uint32{1, 2}, []uint32{1}, []uint32{1, 2}, []uint32{2})
	w.Next(&Event{Kind: Assigned, Gang: lost}, out)
	if got, want := told(out), "b:push1 b:pull1"; got != want || out.Join {
		t.Errorf("server a is lost: the worker asks %q, want %q", got, want)
	}
	if fence := out.Requests[0].Header.Fence.Index; fence != 3 {
		t.Errorf("the new primary is asked under fence %d, want that of its partition, 3", fence)
	}
}

// TestLentMemoryMoves is rule W3: a server that was replaced may go on later, and write to where it was to put its answer.
func TestLentMemoryMoves(t *testing.T) {
	next := assignment(2, halves, []uint32{1}, []uint32{1}, []uint32{1, 2}, []uint32{2})
	for name, test := range map[string]struct {
		near []string
		move bool
		want string
	}{
		"servers elsewhere":              {nil, false, "b:push1 b:pull1"},
		"it has the memory":              {[]string{"a"}, true, "b:push1 b:pull1"},
		"another one has it":             {[]string{"c"}, false, "b:push1 b:pull1"},
		"others have the memory with it": {[]string{"a", "c"}, true, "b:push1 b:pull1 c:push3 c:pull3"},
		"its successor has it with it":   {[]string{"a", "b"}, true, "b:push1 b:pull1 b:push2 b:pull2"},
	} {
		t.Run(name, func(t *testing.T) {
			w, out := stepping(t, test.near...)
			w.Next(&Event{Kind: Assigned, Gang: next}, out)
			if got := told(out); got != test.want || out.Move != test.move {
				t.Errorf("the worker asks %q and moves its memory: %v; want %q, %v", got, out.Move, test.want, test.move)
			}
			w.Next(&Event{Kind: Broken, From: "b"}, out)
			if out.Move {
				t.Error("it moves its memory again, though no server has it")
			}
		})
	}
}

// TestOnlyWhatIsAskedIsAnswered sends answers that come late: two refusals of one partition, then what the old question brought.
func TestOnlyWhatIsAskedIsAnswered(t *testing.T) {
	w, out := stepping(t)
	w.Next(&Event{Kind: Broken, From: "b"}, out)
	asked := slices.Clone(out.Requests)
	if got := told(out); got != "b:push2 b:pull2" {
		t.Fatalf("after the connection broke it asks %q", got)
	}
	refused := asked[0].Header
	refused.Type = training.FrameRefused
	for i, want := range []string{"b:push2 b:pull2", ""} {
		w.Next(&Event{Kind: Answered, From: "b", Header: refused}, out)
		if got := told(out); got != want {
			t.Errorf("after refusal %d it asks %q, want %q", i, got, want)
		}
	}
	answer(w, out, asked, 2, training.FrameValues)
	if !w.Open(2) {
		t.Error("an answer to what was refused counts")
	}
}

// TestReplicasOfALostWorker are computed in the step in hand, and belong to the worker from the next one on.
func TestReplicasOfALostWorker(t *testing.T) {
	w, out := stepping(t)
	asked := []Request{}
	w.Next(&Event{Kind: Broken, From: "a"}, out)
	asked = append(asked, out.Requests...)
	w.Next(&Event{Kind: Assigned, Gang: assignment(2, [][]uint32{{0, 1, 2, 3}}, []uint32{0}, []uint32{0}, []uint32{1}, []uint32{2})}, out)
	if !slices.Equal(out.Help, []uint32{2, 3}) || out.Join || len(out.Requests) > 0 {
		t.Errorf("the worker helps with %v and asks %q, want replicas 2 and 3, and nothing", out.Help, told(out))
	}
	for _, server := range []string{"b", "c"} {
		w.Next(&Event{Kind: Broken, From: server}, out)
		asked = append(asked, out.Requests...)
	}
	for p := range uint32(4) {
		answer(w, out, asked, p, training.FrameValues)
	}
	if !out.Done || !out.Join || w.Version() != 5 {
		t.Errorf("after the step: %+v at version %d, want 5, and that it joins anew", out, w.Version())
	}
}

func TestNewLineageAndForgottenVersionsEndTheStep(t *testing.T) {
	w, out := stepping(t, "c")
	next := assignment(2, halves, []uint32{0}, []uint32{0}, []uint32{1}, []uint32{2})
	next.Lineage = 2
	w.Next(&Event{Kind: Assigned, Gang: next}, out)
	if !out.Join || out.Done || !out.Move {
		t.Errorf("after all partitions went back: %+v, want a new beginning, in other memory", out)
	}
	w, out = stepping(t)
	w.Next(&Event{Kind: Broken, From: "a"}, out)
	answer(w, out, slices.Clone(out.Requests), 1, training.FrameGone)
	if !out.Join || out.Done || out.Move {
		t.Errorf("after others went on: %+v, want a new beginning", out)
	}
}

// TestAsyncWorkersGoOnFromTheirLowestMark whatever others have done.
func TestAsyncWorkersGoOnFromTheirLowestMark(t *testing.T) {
	w, out := New(Config{Task: "w1", Async: true, Staleness: training.Unbounded}), new(Out)
	w.Next(&Event{Kind: Assigned, Gang: assignment(1, halves, []uint32{0}, []uint32{0}, []uint32{0}, []uint32{0})}, out)
	w.Next(&Event{Kind: Begin}, out)
	for p, r := range slices.Clone(out.Requests) {
		h := r.Header
		h.Type = training.FrameMarked
		w.Next(&Event{Kind: Answered, From: r.To, Header: h, Marks: []uint64{1, 2, 9 - uint64(p), 8, 0}}, out)
	}
	if version := out.Requests[0].Header.Version; version != 6 {
		t.Errorf("it reads version %d, want 6", version)
	}
	if lowest, highest := w.Marks(); lowest[2] != 6 || highest[2] != 9 {
		t.Errorf("replica 2 has marks from %d to %d, want 6 to 9", lowest[2], highest[2])
	}
}
