package labeling

import (
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/feedback"
)

const (
	// lostAfter is how long windows wait for a gateway before it is declared lost.
	lostAfter = 10 * time.Minute
	// reconnectTime is how long windows wait for a node that has been away for a long time, because it may reconnect to a
	// new leader.
	reconnectTime = 30 * time.Second
	// activeTime is how long after its last event a gateway is assumed to receive further feedback.
	activeTime = 5 * time.Minute
)

// Gateway is what the leader knows about the gateway of a node.
type Gateway struct {
	// StoredUntil is the node's watermark: its earlier events are in the blob store. In Unix microseconds; 0 if unknown.
	StoredUntil uint64
	// AwaySince is zero while the node is connected.
	AwaySince time.Time
}

// watermarks determines the time up to which the feedback of one deployment is complete (J16). Any gateway may have
// accepted feedback, so windows wait for all gateways. Requests are left out only if a lost gateway was active, because
// otherwise every node that leaves the cluster would cost a whole window of data.
type watermarks struct {
	// active is weirv1.LabelCommit.active_nodes.
	active map[string]uint64
	// behindSince holds the time at which each node began to hold back the windows. first is the start time of the first
	// round.
	behindSince map[string]time.Time
	first       time.Time
}

func newWatermarks() watermarks {
	return watermarks{active: make(map[string]uint64), behindSince: make(map[string]time.Time)}
}

// observe records the activity in a journal segment. Earlier releases name no node.
func (w *watermarks) observe(events *weirv1.LabelEvents, latest uint64) {
	latest = max(latest, w.active[events.Node])
	switch {
	case events.Node == "" || latest == 0:
	case events.Stopped >= latest:
		delete(w.active, events.Node)
	default:
		w.active[events.Node] = latest
	}
}

// advance returns the time before which all feedback has either arrived or been given up on. awaited lists the nodes that
// hold this time back, and lost lists the nodes whose feedback may be lost.
func (w *watermarks) advance(now time.Time, gateways map[string]Gateway) (complete uint64, awaited, lost []string) {
	if w.first.IsZero() {
		w.first = now
	}
	expected := micros(now.Add(-feedback.LabelDelay))
	behind := make(map[string]Gateway)
	for node, latest := range w.active {
		if g, exists := gateways[node]; !exists {
			behind[node] = Gateway{StoredUntil: latest, AwaySince: now}
		} else if g.StoredUntil > latest+uint64(activeTime.Microseconds()) {
			delete(w.active, node)
		}
	}
	for node, g := range gateways {
		if g.StoredUntil < expected {
			behind[node] = g
		}
	}
	maps.DeleteFunc(w.behindSince, func(node string, _ time.Time) bool { _, ok := behind[node]; return !ok })
	complete = expected
	for _, node := range slices.Sorted(maps.Keys(behind)) {
		g, isActive := behind[node], w.active[node] != 0
		if w.behindSince[node].IsZero() {
			w.behindSince[node] = now
			if !isActive && !g.AwaySince.IsZero() {
				w.behindSince[node] = slices.MaxFunc([]time.Time{g.AwaySince, w.first.Add(reconnectTime - lostAfter)}, time.Time.Compare)
			}
		}
		switch {
		case now.Sub(w.behindSince[node]) < lostAfter:
			complete = min(complete, g.StoredUntil)
			awaited = append(awaited, node)
		case isActive:
			lost = append(lost, node)
			if !g.AwaySince.IsZero() { // A connected node that cannot upload keeps losing feedback.
				delete(w.active, node)
			}
		}
	}
	return complete, awaited, lost
}
