package profile

import (
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// A link counts as busier than the others if it carries unevenFactor times the bytes of the median link.
const unevenFactor = 1.25

// link is the traffic of the job on the network link of one node (TM7).
type link struct {
	node string
	// isMeasured is set if the kernel has counted the traffic of all the node's processes. Otherwise only payload is
	// known.
	isMeasured bool
	// These values are per step. payload counts both directions, and deliverySeconds bounds the time needed to deliver
	// the sent bytes.
	payload, sent, received, deliverySeconds float64
	roundTrip                                float64
	segments, retransmissions                uint64
}

func (l *link) retransmitted() float64 { return ratio(float64(l.retransmissions), float64(l.segments)) }

// load returns the bytes per step in the busier direction.
func (l *link) load() float64 {
	if !l.isMeasured {
		return l.payload / 2
	}
	return max(l.sent, l.received)
}

// principals returns, for each slot of a role, the sample with the most steps. A slot that has moved has several samples.
func principals(role []*sample) (chosen []*sample) {
	for _, s := range role {
		switch last := len(chosen) - 1; {
		case last < 0 || chosen[last].process.Index != s.process.Index:
			chosen = append(chosen, s)
		case s.Steps > chosen[last].Steps:
			chosen[last] = s
		}
	}
	return chosen
}

// measureLinks returns the links that the job uses, by node.
func (a *Analysis) measureLinks() (links []*link) {
	byNode, step := make(map[string]*link), a.stepSeconds()
	for _, s := range slices.Concat(principals(a.workers), principals(a.servers)) {
		t, perStep := s.GetTraffic(), step/s.seconds
		if t.GetSentBytes() == 0 && (t != nil || s.NetworkBytes == 0) {
			continue
		}
		l := byNode[s.process.Node]
		if l == nil {
			l = &link{node: s.process.Node, isMeasured: true}
			byNode[l.node] = l
		}
		l.isMeasured = l.isMeasured && t != nil
		l.payload = l.payload + float64(s.NetworkBytes)*perStep
		l.sent, l.received = l.sent+float64(t.GetSentBytes())*perStep, l.received+float64(t.GetReceivedBytes())*perStep
		l.deliverySeconds += t.GetDeliverySeconds() * perStep
		l.roundTrip = max(l.roundTrip, ratio(t.GetRoundTripSeconds(), float64(t.GetSamples())))
		l.segments, l.retransmissions = l.segments+t.GetSegments(), l.retransmissions+t.GetRetransmissions()
	}
	if len(byNode) == 1 { // Small payloads cross a socket even within a node.
		return nil
	}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		links = append(links, byNode[node])
	}
	return links
}

// excessLoad returns the load of a link divided by that of the median link.
func (a *Analysis) excessLoad(l *link) float64 { return ratio(l.load(), median(a.links, (*link).load)) }

// isCrowded reports whether some node runs at least two workers more than another.
func (a *Analysis) isCrowded() bool {
	counts := make(map[string]int)
	for _, w := range principals(a.workers) {
		counts[w.process.Node]++
	}
	sorted := slices.Sorted(maps.Values(counts))
	return len(sorted) > 0 && sorted[len(sorted)-1]-sorted[0] >= 2
}

func (l *link) response() *weirv1.LinkProfile {
	if !l.isMeasured {
		return &weirv1.LinkProfile{Node: l.node}
	}
	return &weirv1.LinkProfile{
		Node: l.node, Measured: true, SentBytesPerStep: l.sent, ReceivedBytesPerStep: l.received,
		RoundTripSeconds: l.roundTrip, Retransmitted: l.retransmitted(),
	}
}

func addTraffic(sum *weirv1.Timing, t *weirv1.Traffic) {
	if t == nil {
		return
	}
	if sum.Traffic == nil {
		sum.Traffic = &weirv1.Traffic{}
	}
	s := sum.Traffic
	s.SentBytes = s.SentBytes + t.SentBytes
	s.ReceivedBytes = s.ReceivedBytes + t.ReceivedBytes
	s.DeliverySeconds = s.DeliverySeconds + t.DeliverySeconds
	s.Segments = s.Segments + t.Segments
	s.Retransmissions = s.Retransmissions + t.Retransmissions
	s.Samples = s.Samples + t.Samples
	s.RoundTripSeconds = s.RoundTripSeconds + t.RoundTripSeconds
}
