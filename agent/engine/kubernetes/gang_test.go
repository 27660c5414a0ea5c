package kubernetes

import (
	"strings"
	"testing"
	"time"
)

func TestGangStartsTogetherOrBacksOff(t *testing.T) {
	now := time.Unix(1e9, 0)
	g := &gang{members: []member{{name: "a", uid: "1"}, {name: "b", uid: "2"}}}
	pods := make(map[string]pod)
	set := func(uid, name, machine string) {
		p := podOf(t, "status: {phase: Pending, conditions: [{type: PodScheduled, status: 'False', reason: Unschedulable, message: no room}]}")
		p.Metadata.Name, p.Spec.NodeName = name, machine
		if machine != "" {
			p.Status.Conditions = nil
		}
		pods[uid] = p
	}
	expect := func(name string, elapsed time.Duration, want action) {
		t.Helper()
		now = now.Add(elapsed)
		if got := g.nextAction(pods, now); got != want {
			t.Fatalf("%s: action %d, want %d", name, got, want)
		}
	}
	set("1", "a", "")
	set("2", "b", "")
	expect("no pod is scheduled", 0, actionNone)
	expect("a gang that holds no nodes keeps waiting", time.Hour, actionNone)
	set("1", "a", "m1")
	expect("one pod is scheduled", 0, actionNone)
	if got := g.waitReason(); got != "1 of 2 pods are scheduled: Unschedulable: no room" {
		t.Errorf("wait reason = %q", got)
	}
	expect("just before the timeout", partialTimeout-1, actionNone)
	expect("at the timeout", 1, actionRelease)
	g.backOff(now, 0)
	if !strings.Contains(g.waitReason(), "no room") {
		t.Errorf("wait reason = %q", g.waitReason())
	}
	expect("during the backoff", 0, actionNone)
	expect("the old pods still exist", releaseBackoff.Max, actionNone)
	clear(pods)
	expect("the old pods are gone", 0, actionRecreate)
	g.retryAt = time.Time{}
	g.members[0].uid, g.members[1].uid = "3", "4"
	set("3", "a", "m1")
	set("4", "b", "m2")
	expect("all pods are scheduled", 0, actionStart)
	deleted := pods["3"]
	deleted.Metadata.DeletedAt = &now
	pods["3"] = deleted
	expect("a pod is deleted before the start", 0, actionRelease)
}
