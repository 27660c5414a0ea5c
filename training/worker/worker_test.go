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

// assignment returns a gang with four replicas and four partitions. copies has the server indices per partition.
func assignment(index uint64, workers [][]uint32, copies ...[]uint32) *training.Gang {
	a := &weirv1.Assignment{Training: "run/train", Fence: &weirv1.Fence{Index: index}, Lineage: 1, Replicas: 4, Partitions: 4}
	for i, replicas := range workers {
		a.Workers = append(a.Workers, &weirv1.Member{TaskId: fmt.Sprintf("w%d", i), Indices: replicas})
	}
	for _, name := range []string{"a", "b", "c"} {
		a.Servers = append(a.Servers, &weirv1.Member{TaskId: name})
	}
	for _, listed := range copies {
		a.Copies = append(a.Copies, &weirv1.Copies{Fence: &weirv1.Fence{Index: index}, Listed: listed})
	}
	return training.GangOf(a)
}

var evenSplit = [][]uint32{{0, 1}, {2, 3}}

// workerInStep returns worker w0 after it has pulled version 4 and pushed its gradient. Only partition 0 has responded.
// The local servers share memory with the worker.
func workerInStep(t *testing.T, local ...string) (*Worker, *Out) {
	t.Helper()
	w, out := New(Config{Task: "w0"}), new(Out)
	w.Next(&Event{Kind: Assigned, Gang: assignment(1, evenSplit, []uint32{0, 1}, []uint32{0, 1}, []uint32{1, 2}, []uint32{2, 0})}, out)
	for _, server := range local {
		w.Next(&Event{Kind: Connected, From: server}, out)
	}
	w.Next(&Event{Kind: Begin}, out)
	respondAll(t, w, out, training.FrameVersion, 4)
	respondAll(t, w, out, training.FrameValues, 4)
	if !out.Done || out.Join || w.Version() != 4 {
		t.Fatalf("after joining: %+v at version %d", out, w.Version())
	}
	w.Next(&Event{Kind: Computed, Contributions: []Contribution{{Subtree: shard.Subtree{Lo: 0, Hi: 2}, Records: 8}}}, out)
	if got, want := formatRequests(out), "a:push0 a:pull0 a:push1 a:pull1 b:push2 b:pull2 c:push3 c:pull3"; got != want {
		t.Fatalf("got requests %s, want %s", got, want)
	}
	respond(w, out, slices.Clone(out.Requests), 0, training.FrameValues)
	return w, out
}

// respondAll responds to every query in out.
func respondAll(t *testing.T, w *Worker, out *Out, kind wire.Type, version uint64) {
	t.Helper()
	requests := slices.Clone(out.Requests)
	for _, r := range requests {
		if r.Contribution < 0 {
			h := r.Header
			h.Type, h.Version = kind, version
			w.Next(&Event{Kind: Responded, From: r.To, Header: h}, out)
		}
	}
}

// respond responds to the query for one partition.
func respond(w *Worker, out *Out, requests []Request, partition uint32, kind wire.Type) {
	for _, r := range requests {
		if r.Contribution < 0 && r.Header.Partition == partition {
			h := r.Header
			h.Type = kind
			w.Next(&Event{Kind: Responded, From: r.To, Header: h}, out)
		}
	}
}

// formatRequests lists the requests as "server:kindPartition".
func formatRequests(out *Out) string {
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

// Only the pending requests to a lost server are resent, to the new primary.
func TestAnAssignmentInterruptsOnlyWhatItChanges(t *testing.T) {
	w, out := workerInStep(t)
	joined := assignment(2, evenSplit, []uint32{0, 1, 2}, []uint32{0, 1}, []uint32{1, 2}, []uint32{2, 0})
	w.Next(&Event{Kind: Assigned, Gang: joined}, out)
	if got := formatRequests(out); got != "" || out.Join || out.Move {
		t.Errorf("after a copy joined: got requests %q, %+v; want none", got, out)
	}
	lost := assignment(3, evenSplit, []uint32{1, 2}, []uint32{1}, []uint32{1, 2}, []uint32{2})
	w.Next(&Event{Kind: Assigned, Gang: lost}, out)
	if got, want := formatRequests(out), "b:push1 b:pull1"; got != want || out.Join {
		t.Errorf("after losing server a: got requests %q, want %q", got, want)
	}
	if fence := out.Requests[0].Header.Fence.Index; fence != 3 {
		t.Errorf("request to the new primary has fence %d, want the partition's fence 3", fence)
	}
}

// A replaced server may resume later and write its response to the shared memory (W3).
func TestSharedMemoryMovesWhenServerIsReplaced(t *testing.T) {
	next := assignment(2, evenSplit, []uint32{1}, []uint32{1}, []uint32{1, 2}, []uint32{2})
	for name, test := range map[string]struct {
		local []string
		move  bool
		want  string
	}{
		"remote servers":                           {nil, false, "b:push1 b:pull1"},
		"lost server shares memory":                {[]string{"a"}, true, "b:push1 b:pull1"},
		"another server shares memory":             {[]string{"c"}, false, "b:push1 b:pull1"},
		"lost and another server share memory":     {[]string{"a", "c"}, true, "b:push1 b:pull1 c:push3 c:pull3"},
		"lost server and new primary share memory": {[]string{"a", "b"}, true, "b:push1 b:pull1 b:push2 b:pull2"},
	} {
		t.Run(name, func(t *testing.T) {
			w, out := workerInStep(t, test.local...)
			w.Next(&Event{Kind: Assigned, Gang: next}, out)
			if got := formatRequests(out); got != test.want || out.Move != test.move {
				t.Errorf("got requests %q, Move %v; want %q, %v", got, out.Move, test.want, test.move)
			}
			w.Next(&Event{Kind: Broken, From: "b"}, out)
			if out.Move {
				t.Error("memory moved again, although no server shares it")
			}
		})
	}
}

// The stale responses are a second refusal and the response to the refused request.
func TestStaleResponsesAreIgnored(t *testing.T) {
	w, out := workerInStep(t)
	w.Next(&Event{Kind: Broken, From: "b"}, out)
	requests := slices.Clone(out.Requests)
	if got := formatRequests(out); got != "b:push2 b:pull2" {
		t.Fatalf("after the disconnect: got requests %q", got)
	}
	refused := requests[0].Header
	refused.Type = training.FrameRefused
	for i, want := range []string{"b:push2 b:pull2", ""} {
		w.Next(&Event{Kind: Responded, From: "b", Header: refused}, out)
		if got := formatRequests(out); got != want {
			t.Errorf("after refusal %d: got requests %q, want %q", i, got, want)
		}
	}
	respond(w, out, requests, 2, training.FrameValues)
	if !w.Pending(2) {
		t.Error("the response to a refused request was accepted")
	}
}

// The replicas are computed as extra work in the current step, and owned from the next.
func TestWorkerTakesOverLostReplicas(t *testing.T) {
	w, out := workerInStep(t)
	requests := []Request{}
	w.Next(&Event{Kind: Broken, From: "a"}, out)
	requests = append(requests, out.Requests...)
	w.Next(&Event{Kind: Assigned, Gang: assignment(2, [][]uint32{{0, 1, 2, 3}}, []uint32{0}, []uint32{0}, []uint32{1}, []uint32{2})}, out)
	if !slices.Equal(out.Help, []uint32{2, 3}) || out.Join || len(out.Requests) > 0 {
		t.Errorf("got Help %v and requests %q, want replicas 2 and 3 and no requests", out.Help, formatRequests(out))
	}
	for _, server := range []string{"b", "c"} {
		w.Next(&Event{Kind: Broken, From: server}, out)
		requests = append(requests, out.Requests...)
	}
	for p := range uint32(4) {
		respond(w, out, requests, p, training.FrameValues)
	}
	if !out.Done || !out.Join || w.Version() != 5 {
		t.Errorf("after the step: %+v at version %d, want version 5 and Join", out, w.Version())
	}
}

func TestRollbackOrGoneVersionAbortsStep(t *testing.T) {
	w, out := workerInStep(t, "c")
	next := assignment(2, evenSplit, []uint32{0}, []uint32{0}, []uint32{1}, []uint32{2})
	next.Lineage = 2
	w.Next(&Event{Kind: Assigned, Gang: next}, out)
	if !out.Join || out.Done || !out.Move {
		t.Errorf("after a rollback: got %+v, want Join and Move", out)
	}
	w, out = workerInStep(t)
	w.Next(&Event{Kind: Broken, From: "a"}, out)
	respond(w, out, slices.Clone(out.Requests), 1, training.FrameGone)
	if !out.Join || out.Done || out.Move {
		t.Errorf("after FrameGone: got %+v, want only Join", out)
	}
}

func TestAsyncWorkerResumesFromLowestMark(t *testing.T) {
	w, out := New(Config{Task: "w1", Async: true, Staleness: training.Unbounded}), new(Out)
	w.Next(&Event{Kind: Assigned, Gang: assignment(1, evenSplit, []uint32{0}, []uint32{0}, []uint32{0}, []uint32{0})}, out)
	w.Next(&Event{Kind: Begin}, out)
	for p, r := range slices.Clone(out.Requests) {
		h := r.Header
		h.Type = training.FrameMarksReply
		w.Next(&Event{Kind: Responded, From: r.To, Header: h, Marks: []uint64{1, 2, 9 - uint64(p), 8, 0}}, out)
	}
	if version := out.Requests[0].Header.Version; version != 6 {
		t.Errorf("pulled version %d, want 6", version)
	}
	if lowest, highest := w.Marks(); lowest[2] != 6 || highest[2] != 9 {
		t.Errorf("replica 2 has marks from %d to %d, want 6 to 9", lowest[2], highest[2])
	}
}
