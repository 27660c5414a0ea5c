package fault

import (
	"testing"
	"time"
)

func TestOneWayHoldsOnlyItsPeer(t *testing.T) {
	const peer = "A/train/1/ps/1/3"
	w, p := newTestPlan(t, "one-way(ps/1)=8s@held:3")
	if p.Drops(peer) {
		t.Error("the link failed before the point was reached")
	}
	p.At(Held, 3)
	for _, other := range []string{"A/train/1/ps/11/1", "A/train/1/ps/0/1", "A/train/1/worker/1/1"} {
		if p.Drops(other) {
			t.Errorf("messages from %s are held too", other)
		}
	}
	p.Pass()
	if w.slept != 0 {
		t.Errorf("other traffic waits for %v", w.slept)
	}
	p.Hold(peer, func() bool { return w.slept >= time.Second })
	if w.slept != time.Second {
		t.Errorf("a read with a timeout of 1s waits for %v", w.slept)
	}
	p.Hold(peer, func() bool { return false })
	if w.slept != 8*time.Second {
		t.Errorf("the link is down for %v, want 8s", w.slept)
	}
}
