package profile

import (
	"fmt"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// connect gives each of the gang's nodes a link that carries some multiple of the model's size per step.
func (g *gang) connect(models, roundTrip, transfer float64) {
	g.isRemote, g.transfer, g.job.Copies = true, transfer, 1
	g.traffic = func(Member) *weirv1.Traffic { // A worker and a server share each link.
		bytes := uint64(models * 1e6 / 2)
		return &weirv1.Traffic{SentBytes: bytes, ReceivedBytes: bytes, Segments: 100, Samples: 1, RoundTripSeconds: roundTrip, DeliverySeconds: transfer}
	}
}

func TestAdviceIsWhatTheModelPredictsToHelp(t *testing.T) {
	for _, c := range []struct {
		cause, text, advice string
		replicas            int
		plant               func(*gang)
	}{
		{CauseLatency, "2 round trips of 80 ms (1 for 'copies')", "copies=1 1.9", 4, func(g *gang) { g.connect(1.5, 0.08, 0.16); g.job.Copies = 0 }},
		{CauseLatency, "(1 for 'copies', 1 for 'clip_norm')", "copies=1 1.5 clip_norm= 1.5", 4, func(g *gang) {
			g.connect(1.5, 0.08, 0.24)
			g.job.Copies, g.job.ClipsNorm = 2, true
		}},
		{CauseLatency, "1 for 'clip_norm'", "", 4, func(g *gang) { g.connect(1.5, 0.08, 0.16); g.job.ClipsNorm, g.job.SkipsNonFinite = true, true }},
		{CauseLatency, "no setting is predicted to help", "", 4, func(g *gang) { g.connect(1.5, 0.08, 0.08) }},
		{CauseNetwork, "carries 1.4 MiB per step", "transfer_precision=bf16 2.0", 4, func(g *gang) { g.connect(1.5, 0, 1) }},
		{CauseNetwork, "changes the result", "transfer_precision=bf16 1.9", 16, func(g *gang) { g.connect(1.5, 0, 1) }},
		{CauseNetwork, "changes the result", "transfer_precision=bf16 2.0", 4, func(g *gang) { g.connect(1.5, 0, 1); g.job.IsScript = true }},
		{CauseNetwork, "use faster links", "", 4, func(g *gang) { g.connect(0.375, 0, 1); g.job.TransferPrecision = "int8" }},
		{CauseNetwork, "use faster links", "", 4, func(g *gang) { g.connect(1.125, 0, 1); g.job.Codec = "bf16" }},
		{CauseNetwork, "remove 'codec'", "codec= 1.5", 16, func(g *gang) { g.connect(2.25, 0, 1); g.job.Codec = "bf16" }},
		{CauseNetwork, "and latency takes 40%", "transfer_precision=bf16 1.4 copies=1 1.2", 4, func(g *gang) { g.connect(1.5, 0.2, 1); g.job.Copies = 2 }},
		// The job sends much less than the model predicts.
		{CauseNetwork, "use faster links", "", 4, func(g *gang) { g.connect(0.5, 0, 1) }},
		// The links deliver the bytes in a tenth of the time, so fewer bytes would not help.
		{CauseShortSteps, "raise 'batch'", "", 4, func(g *gang) { g.connect(1.5, 0, 0.005); g.transfer = 0.2 }},
	} {
		g := newGang(4, c.replicas, 4)
		c.plant(g)
		g.run(time.Minute)
		v, advice := g.Recent(g.job).Verdict(), []string(nil)
		for _, change := range v.Advice {
			advice = append(advice, fmt.Sprintf("%s=%s %.1f", change.Setting, change.Value, change.Speedup))
		}
		if v.Cause != c.cause || !strings.Contains(v.Text, c.text) || strings.Join(advice, " ") != c.advice {
			t.Errorf("want %s with %q and the advice %q, got %v", c.cause, c.text, c.advice, v)
		}
	}
}

func TestNoNodeIsBlamedForThePlacement(t *testing.T) {
	for name, plant := range map[string]func(*gang){
		"its link carries more": func(g *gang) {
			even := g.traffic
			g.traffic = func(m Member) *weirv1.Traffic {
				traffic := even(m)
				if m.Node == "n3" {
					traffic.SentBytes *= 2
				}
				return traffic
			}
		},
		"the other workers share a node": func(g *gang) { g.members[1].Node, g.members[2].Node = "n0", "n0" },
	} {
		g := newGang(4, 16, 4)
		g.connect(1.5, 0, 0.1)
		g.linkLag[3] = 0.1
		plant(g)
		g.run(time.Minute)
		if v := g.Recent(g.job).Verdict(); v.Node != "" || strings.Contains(v.Text, "drain") || len(g.events) > 0 {
			t.Errorf("%s: %v, events %q", name, v, g.events)
		}
	}
}

func TestLinksAreStored(t *testing.T) {
	g := newGang(4, 4, 4)
	g.connect(1.5, 0.02, 0.1)
	measured := g.traffic
	g.traffic = func(m Member) *weirv1.Traffic {
		if m.IsServer && m.Index == 3 { // It runs an earlier release.
			return nil
		}
		traffic := measured(m)
		traffic.Retransmissions = 5
		return traffic
	}
	g.run(time.Minute)
	content, err := g.Encode()
	if err != nil {
		t.Fatal(err)
	}
	stored, err := Open(content, g.now)
	if err != nil {
		t.Fatal(err)
	}
	r, got := stored.Whole(g.job).Response(), ""
	for _, l := range r.Links[2:] {
		got += fmt.Sprintf("%s %v %.0f %.3f %.2f, ", l.Node, l.Measured, l.SentBytesPerStep, l.RoundTripSeconds, l.Retransmitted)
	}
	if want := "n2 true 1500000 0.020 0.05, n3 false 0 0.000 0.00, "; got != want || !strings.Contains(r.Verdict.Text, "not measured") {
		t.Errorf("got %s with %v\nwant %s", got, r.Verdict, want)
	}
}

func TestSideEffectsDecideOnlyATie(t *testing.T) {
	harmless := change{speedup: 1.97}
	if tied := (change{speedup: 1.98, caveat: "changes the result"}); tied.merit() >= harmless.merit() {
		t.Error("a change of the result comes first, although it is barely faster")
	}
	if faster := (change{speedup: 2.5, caveat: "changes the result"}); faster.merit() <= harmless.merit() {
		t.Error("a much faster change comes last")
	}
}
