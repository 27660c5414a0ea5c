package control

import "testing"

func TestSearchDescribesMissingLeader(t *testing.T) {
	known := []string{"a:1", "b:1", "c:1"}
	follower := outcome{true, "coordinator x does not lead"}
	diskFull := outcome{true, "coordinator x does not lead: its log cannot be written: no space left on device"}
	refused := outcome{false, "connection refused"}
	for _, c := range []struct {
		name     string
		outcomes map[string]outcome
		want     string
	}{
		{
			"two of three are gone",
			map[string]outcome{"a:1": follower, "b:1": refused, "c:1": refused},
			"1 of 3 coordinators are reachable, but a quorum needs 2; start the coordinator at b:1 or c:1",
		},
		{
			"an election",
			map[string]outcome{"a:1": follower, "b:1": refused, "c:1": follower},
			"2 of 3 coordinators are reachable, but none is the leader",
		},
		{
			"full disks",
			map[string]outcome{"a:1": diskFull, "b:1": diskFull, "c:1": follower},
			"3 of 3 coordinators are reachable, but none is the leader: its log cannot be written: no space left on device",
		},
		{"not all were tried yet", map[string]outcome{"a:1": refused}, "no coordinator has responded yet"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := (leaderSearch{outcomes: c.outcomes}).describe(known); got != c.want {
				t.Errorf("%s\nwant %s", got, c.want)
			}
		})
	}
}

func TestNoQuorumIsNotReportedBehindALoadBalancer(t *testing.T) {
	advertised := []string{"a:1", "b:1", "c:1"}
	c := &Client{advertised: advertised, known: append(advertised, "balancer:1")}
	c.leaderSearch.outcomes = map[string]outcome{"a:1": {}, "b:1": {}, "c:1": {}, "balancer:1": {responded: true}}
	if got, want := c.leaderSearch.describe(c.members()), "1 of 1 coordinators are reachable, but none is the leader"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
