package health_test

import (
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/health"
	"google.golang.org/protobuf/types/known/timestamppb"
)

var now = time.Unix(1000, 0)

// findingAbout returns the finding for one part of a cluster.
func findingAbout(part string, cluster *weirv1.ShowClusterResponse, nodes ...*weirv1.Node) *weirv1.Finding {
	for _, f := range health.Check(cluster, nodes, now) {
		if f.About == part {
			return f
		}
	}
	return nil
}

func TestUnhealthyNodesAreReported(t *testing.T) {
	ready := &weirv1.Node{Name: "n1", Connected: true}
	unresponsive := &weirv1.Node{Name: "n2", Tasks: 3, AwaySince: timestamppb.New(now.Add(-12 * time.Second))}
	stopped := &weirv1.Node{Name: "n3", Stopped: true, AwaySince: timestamppb.New(now)}
	for _, test := range []struct {
		nodes       []*weirv1.Node
		state, want string
	}{
		{[]*weirv1.Node{ready}, "ok", "1 node is ready"},
		{[]*weirv1.Node{ready, unresponsive, stopped}, "warning", "n2 has been unreachable for 12s and has 3 tasks"},
		{[]*weirv1.Node{ready, unresponsive, stopped}, "warning", "n3 is stopped"},
		{[]*weirv1.Node{unresponsive}, "error", "no work can start"},
		{nil, "error", "weir agent"},
	} {
		if f := findingAbout("nodes", &weirv1.ShowClusterResponse{}, test.nodes...); f.State != test.state || !strings.Contains(f.Text, test.want) {
			t.Errorf("%v: %v, want %s with %q", test.nodes, f, test.state, test.want)
		}
	}
}

func TestUnresponsiveCoordinatorsAreReported(t *testing.T) {
	c := func(id string, isLeader bool) *weirv1.Coordinator {
		return &weirv1.Coordinator{Id: id, Leader: isLeader, Voter: true}
	}
	cluster := &weirv1.ShowClusterResponse{Coordinators: []*weirv1.Coordinator{c("c1", false), c("c2", true), c("c3", false)}}
	if f := findingAbout("coordinators", cluster); f.State != "ok" || !strings.HasPrefix(f.Text, "3 coordinators, leader c2") {
		t.Errorf("all coordinators respond: %v", f)
	}
	cluster.Coordinators[0].Silent = true
	if f := findingAbout("coordinators", cluster); f.State != "warning" || !strings.Contains(f.Text, "c1: not responding") || !strings.Contains(f.Text, "if one more coordinator fails") {
		t.Errorf("one of three is silent: %v", f)
	}
	cluster.Coordinators = append(cluster.Coordinators, c("c4", false), c("c5", false))
	if f := findingAbout("coordinators", cluster); f.State != "warning" || strings.Contains(f.Text, "one more") {
		t.Errorf("one of five is silent: %v", f)
	}
}

func TestWorstFindingComesFirst(t *testing.T) {
	node := &weirv1.Node{Name: "n1", Connected: true, Capacity: &weirv1.Resources{CpuMillis: 4000}, Used: &weirv1.Resources{CpuMillis: 1000}}
	cluster := &weirv1.ShowClusterResponse{
		Coordinators: []*weirv1.Coordinator{{Id: "c1", Leader: true, Voter: true}},
		Queue:        []*weirv1.WaitingWork{{Name: "run 7 train", Reason: "needs 8 CPU"}}, TotalWaiting: 1,
	}
	findings := health.Check(cluster, []*weirv1.Node{node}, now)
	if f := findings[0]; f.About != "work" || f.Text != "run 7 train is waiting: needs 8 CPU" {
		t.Errorf("first: %v", f)
	}
	if got, want := health.Summarize(findings, []*weirv1.Node{node}, 2, 1), "1 node is connected, with 25% of 4 CPUs in use. 2 runs are active, and the queue has 1 entry."; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	cluster.Store = &weirv1.StoreStatus{Problem: "the store file:///srv is full"}
	findings = health.Check(cluster, []*weirv1.Node{node}, now)
	if got, want := health.Summarize(findings, nil, 2, 1), "The store file:///srv is full."; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
