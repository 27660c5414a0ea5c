package clock

import (
	"slices"
	"testing"
	"time"
)

const day = 24 * time.Hour

func TestComparison(t *testing.T) {
	at := func(id string, offset time.Duration) peer { return peer{id: id, outcome: measured, offset: offset} }
	down := peer{id: "down"}
	unfit := peer{id: "unfit", outcome: measured, offset: -day, isUnfit: true}
	for name, c := range map[string]struct {
		peers      comparison
		jump       time.Duration
		successors []string
		disputed   time.Duration
		alarms     int
	}{
		"a single coordinator wakes up":    {jump: day},
		"all wake up on one machine":       {peers: comparison{at("b", 0), at("c", 0)}, jump: day},
		"small differences":                {peers: comparison{at("b", 40*time.Second), at("c", -40*time.Second)}},
		"a follower is wrong":              {peers: comparison{at("b", 0), at("c", -day)}, alarms: 1},
		"a certificate is not valid":       {peers: comparison{at("b", 0), {id: "c", outcome: invalidCertificate}}, alarms: 1},
		"the leader has always been wrong": {peers: comparison{at("b", day), at("c", day)}, successors: []string{"b", "c"}, alarms: 2},
		"an unfit peer only votes":         {peers: comparison{unfit, at("c", -day)}, successors: []string{"c"}, disputed: day, alarms: 2},
		"a tie uses the earlier clock":     {peers: comparison{down, at("c", -day)}, disputed: day, alarms: 1},
		"a jump breaks a tie":              {peers: comparison{down, at("c", day)}, jump: -day, successors: []string{"c", "down"}, alarms: 1},
	} {
		if got := c.peers.successors(c.jump); !slices.Equal(got, c.successors) {
			t.Errorf("%s: successors %v, want %v", name, got, c.successors)
		}
		if got := c.peers.disputed(); got != c.disputed {
			t.Errorf("%s: %v disputed, want %v", name, got, c.disputed)
		}
		if got := c.peers.alarms("a"); len(got) != c.alarms {
			t.Errorf("%s: alarms %v, want %d", name, got, c.alarms)
		}
	}
}
