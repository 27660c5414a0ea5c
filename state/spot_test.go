package state_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
)

func nodeStopping(name string) *weirv1.Entry {
	return nodeChanged(&weirv1.NodeChange{Node: name, Stopping: true})
}

func TestStoppingAgentHandsOverTheOnlyCopy(t *testing.T) {
	step := sizedStep(8, 4, 4)
	step.Config = edit.First(step.Config, "{", `{"copies": 1, `)
	l := jobOn(t, 0, step, fourHosts())
	l.mustApply(t, nodeStopping("b"))
	l.settle(t)
	if node := l.Nodes()[1]; node.Tasks != 0 || node.DrainedAt == nil {
		t.Errorf("the stopping node is listed as %v", node)
	}
	l.wantReplicated(t, 1)
}

func TestOnlyAnAdminsDrainOutlastsTheAgent(t *testing.T) {
	l := newLog()
	for _, entry := range []*weirv1.Entry{
		host("a"), host("b"), host("c"), drainEntry("b", time.Time{}), nodeStopping("a"), nodeStopping("b"), nodeStopping("c"),
		drainEntry("c", time.Time{}), nodeChanged(&weirv1.NodeChange{Node: "a"}),
	} {
		l.mustApply(t, entry)
	}
	if nodes := l.SchedulableNodes(); len(nodes) > 0 {
		t.Errorf("%v are schedulable while their agents stop", nodes)
	}
	for _, name := range []string{"a", "b", "c"} {
		l.mustApply(t, nodeStopped(name))
		l.mustApply(t, host(name))
	}
	if nodes := l.SchedulableNodes(); len(nodes) != 1 || nodes[0].Name != "a" {
		t.Errorf("%v are schedulable after the agents have returned, want only a", nodes)
	}
}

func TestServersFollowTheirOwnSelector(t *testing.T) {
	step := sizedStep(8, 4, 2)
	step.Groups[0].Where = []*weirv1.Where{{Label: "capacity", Values: []string{"spot"}}}
	step.Groups[1].Where = []*weirv1.Where{{Label: "capacity", Values: []string{"fixed"}}}
	l := jobOn(t, 0, step, []*weirv1.Entry{host("a"), host("b", "capacity", "spot")})
	gangs, _ := l.Waiting(l.now)
	if err := schedule.CheckFeasible(l.SchedulableNodes(), gangs[0]); err == nil || !strings.Contains(err.Error(), "has the labels capacity=fixed") {
		t.Errorf("without a node for the servers: %v", err)
	}
	if err := l.apply(placements(&weirv1.Placement{TaskId: "A/train/1/ps/0/1", Node: "b"})).Err; !errors.Is(err, rules.ErrStale) {
		t.Errorf("placing a server on a node of the workers: got %v, want ErrStale", err)
	}
	l.mustApply(t, host("c", "capacity", "fixed"))
	l.start(t)
	for _, change := range []*weirv1.Entry{host("d", "capacity", "spot"), kill("A/train/1/worker/1/1"), kill("A/train/1/ps/1/1")} {
		l.mustApply(t, change)
		l.settle(t)
		if got := l.layout(t, weirv1.Role_ROLE_WORKER) + " " + l.layout(t, weirv1.Role_ROLE_PS); got != "bbbb cc" {
			t.Fatalf("after %v, workers and servers are on %q", change, got)
		}
	}
}

func TestJobSurvivesTheLossOfEachZone(t *testing.T) {
	zones := map[string]string{"x": "abcd", "y": "ef"}
	join := func(zone string) (entries []*weirv1.Entry) {
		for _, name := range zones[zone] {
			entries = append(entries, host(string(name), "zone", zone))
		}
		return entries
	}
	step := sizedStep(8, 4, 4)
	step.Groups[1].Spread = "zone"
	l := jobOn(t, 0, step, append(join("x"), join("y")...))
	if got := l.layout(t, weirv1.Role_ROLE_PS); got != "abef" {
		t.Errorf("the servers start on %s, want two in each zone", got)
	}
	for _, zone := range []string{"x", "y", "x"} {
		for _, name := range zones[zone] {
			l.mustApply(t, nodeLost(string(name)))
		}
		l.settle(t)
		l.wantReplicated(t, 2)
		for _, entry := range join(zone) {
			l.mustApply(t, entry)
		}
		l.settle(t)
	}
}

func TestServingStaysWhileTheAgentStops(t *testing.T) {
	l := newLog()
	l.mustApply(t, gatewayJoined("n1"))
	l.mustApply(t, deployConfigs("", config("a", `, "isolated": true`)))
	if started := l.start(t); len(started) != 1 {
		t.Fatalf("%v have started, want one serving process", started)
	}
	l.mustApply(t, gatewayJoined("n2"))
	l.mustApply(t, nodeStopping("n1"))
	wantIDs(t, l.replace(t, "/"))
	l.mustApply(t, drainEntry("n1", time.Time{}))
	if moved := l.replace(t, "/"); len(moved) != 1 {
		t.Errorf("an admin's drain moves %v, want the serving process", moved)
	}
}
