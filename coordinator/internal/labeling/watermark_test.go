package labeling

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/traffic"
)

// shop is a deployment with a window of 10 s, and two nodes with gateways.
type shop struct {
	t     *testing.T
	d     *weirv1.Deployment
	route *weirv1.Route
	store blob.Store
	nodes map[string]*node
	*joiner
}

type node struct {
	*feedback.Journal
	uploader  *feedback.LabelUploader
	stop      func()
	awaySince time.Time
}

func newShop(t *testing.T) *shop {
	s := &shop{t: t, d: &weirv1.Deployment{Name: "shop"}, store: must(blob.Open(t.Context(), "mem://")), nodes: make(map[string]*node)}
	s.route = &weirv1.Route{
		Name: "shop", LabelLog: traffic.LabelLogID("shop", s.d.CreatedAt.AsTime()),
		Labels: []*weirv1.LabelWindow{{Name: "click", WindowMs: 10_000, Otherwise: new(0.0)}},
	}
	for _, name := range []string{"a", "b"} {
		dir := t.TempDir()
		ctx, cancel := context.WithCancel(t.Context())
		n := &node{Journal: must(feedback.Open(dir, slog.New(slog.DiscardHandler))), uploader: &feedback.LabelUploader{Dir: dir, Store: s.store, Node: name}}
		go func() { _ = n.Run(ctx) }()
		s.nodes[name], n.stop = n, func() { cancel(); synctest.Wait() }
		t.Cleanup(n.stop)
	}
	s.pass(5 * time.Second)
	return s
}

// serve records a request on node a that has shown an item.
func (s *shop) serve(id, item string) {
	s.nodes["a"].RecordRequest(s.route, must(proto.Marshal(&weirv1.LoggedRecords{Id: new(feedback.HashID(id)), Columns: []*weirv1.LoggedColumn{
		{Name: "weir_time", Storage: "text", Values: [][]byte{[]byte(time.Now().String())}},
		{Name: "item", Storage: "text", Values: [][]byte{[]byte(item)}},
	}})))
}

// click sends feedback to node b.
func (s *shop) click(id string) {
	s.nodes["b"].Handle(s.t.Context(), s.route, fmt.Appendf(nil, `{"id": %q, "values": {"click": 1}}`, id))
}

// pass lets time pass, during which the connected nodes upload and the leader works.
func (s *shop) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(4 * time.Second) {
		gateways := make(map[string]Gateway)
		for name, n := range s.nodes {
			if n.awaySince.IsZero() {
				must(0, n.uploader.Upload(s.t.Context()))
			}
			gateways[name] = Gateway{StoredUntil: n.uploader.StoredUntil(), AwaySince: n.awaySince}
		}
		if s.joiner == nil {
			s.joiner = must(openJoiner(s.t.Context(), s.store, s.d))
		}
		must(s.round(s.t.Context(), time.Now(), 10*time.Second, gateways))
	}
}

func (s *shop) want(records ...string) {
	s.t.Helper()
	if got := readLabels(s.t, s.store, s.d); !slices.Equal(got, records) {
		s.t.Errorf("records %v, want %v; counts: %v", got, records, s.status())
	}
}

// The Parquet writer's pools cannot be shared between bubbles, so all tests that write files run in one.
func TestJoin(t *testing.T) {
	runtime.GC() // Two collections empty the pools, so the test can be repeated.
	runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(3) {
			testEachWindowClosesOnceAcrossLeaders(t, seed)
		}
		testWindowWaitsForALateNode(newShop(t))
		testLostNodeCausesNoWrongLabel(newShop(t))
		testIdleAndStoppedNodesCostNoRequest(newShop(t))
		testRepeatedRequests(newShop(t))
		testNewLeaderRecognizesAClosedRequest(newShop(t))
		testRequestThatOutlivesItsFeedbackIsLeftOut(newShop(t))
		testShorterWindowSparesOpenRequests(newShop(t))
	})
}

func testWindowWaitsForALateNode(s *shop) {
	s.nodes["b"].awaySince = time.Now()
	s.serve("1", "i1")
	s.click("1")
	s.pass(time.Minute)
	s.joiner = nil // The leader changes.
	s.pass(time.Minute)
	if !strings.Contains(s.problem, "node b") {
		s.t.Errorf("problem: %q", s.problem)
	}
	s.nodes["b"].awaySince = time.Time{}
	s.pass(time.Minute)
	s.want("i1=1")
}

func testLostNodeCausesNoWrongLabel(s *shop) {
	s.serve("1", "i1")
	s.click("1")
	s.pass(time.Minute)
	s.nodes["b"].awaySince = time.Now()
	s.serve("2", "i2")
	s.click("2")
	s.pass(time.Minute)
	s.joiner = nil
	s.pass(11 * time.Minute)
	s.serve("3", "i3")
	s.pass(time.Minute)
	s.want("i1=1", "i3=0")
	if s.status().LostRequests != 1 {
		s.t.Errorf("counts: %v", s.status())
	}
}

func testIdleAndStoppedNodesCostNoRequest(s *shop) {
	s.serve("1", "i1")
	s.click("1")
	s.nodes["b"].stop()
	s.pass(time.Second)
	s.nodes["b"].awaySince = time.Now()
	s.nodes["idle"] = &node{uploader: new(feedback.LabelUploader), awaySince: time.Now()}
	s.serve("2", "i2")
	s.pass(11 * time.Minute)
	s.want("i1=1", "i2=0")
}

func testRepeatedRequests(s *shop) {
	s.serve("same", "i1")
	s.serve("other", "i5")
	s.pass(8 * time.Second)
	s.serve("same", "i1")
	s.serve("other", "i19")
	s.click("same")
	s.click("other")
	s.pass(8 * time.Second)
	s.joiner = nil
	s.pass(time.Minute)
	if counts := s.status(); counts.ConflictingRequests != 1 || counts.RepeatedRequests != 2 || counts.Unmatched != 0 {
		s.t.Errorf("counts: %v", counts)
	}
	s.want("i1=1")
}

func testNewLeaderRecognizesAClosedRequest(s *shop) {
	s.serve("1", "i1")
	s.click("1")
	s.pass(time.Minute)
	s.joiner = nil
	s.serve("1", "i1")
	s.pass(time.Minute)
	s.want("i1=1")
}

// Node a has been idle, so its absence is not taken for a loss of feedback.
func testRequestThatOutlivesItsFeedbackIsLeftOut(s *shop) {
	s.nodes["a"].awaySince = time.Now()
	s.serve("1", "i1")
	s.click("1")
	s.pass(keepTime + time.Minute)
	s.nodes["a"].awaySince = time.Time{}
	s.pass(time.Minute)
	s.want()
	if s.status().LostRequests != 1 {
		s.t.Errorf("counts: %v", s.status())
	}
}

// The request was served before the deployment's window was shortened to 10 s.
func testShorterWindowSparesOpenRequests(s *shop) {
	const window = keepTime + 2*time.Minute
	s.route.Labels[0].WindowMs = uint64(window.Milliseconds())
	s.serve("1", "i1")
	s.click("1")
	s.pass(window + time.Minute)
	s.want("i1=1")
}
