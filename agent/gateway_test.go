package agent

import (
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestHeartbeatSendsEachLoadReportOnce(t *testing.T) {
	for name, c := range map[string]struct {
		connected bool
		reports   uint64
		want      []uint64
	}{
		"two reports between heartbeats": {true, 2, []uint64{1, 2}},
		"a full queue drops the oldest":  {true, 12, []uint64{3, 4, 5, 6, 7, 8, 9, 10, 11, 12}},
		"no backlog without a leader":    {false, 3, []uint64{3}},
	} {
		a := new(Agent)
		a.connected.Store(c.connected)
		for i := range c.reports {
			a.queueLoad(&weirv1.ServingLoad{Milliseconds: i + 1})
		}
		var sent []uint64
		for _, r := range a.heartbeat() {
			sent = append(sent, r.GetServingLoad().GetMilliseconds())
		}
		if !slices.Equal(sent, c.want) {
			t.Errorf("%s: sent reports %v, want %v", name, sent, c.want)
		}
		if next := a.heartbeat(); len(next) != 1 || next[0].GetHeartbeat() == nil {
			t.Errorf("%s: then sent %v, want a plain heartbeat", name, next)
		}
	}
}
