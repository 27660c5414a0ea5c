package consensus

import (
	"testing"

	"github.com/hashicorp/raft"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestOnlyLagWithoutProgressRaisesAnAlarm(t *testing.T) {
	const leaderIndex = 1000
	members := []*weirv1.Coordinator{{Id: "b", RaftAddress: "b:2"}}
	servers := []raft.Server{{ID: "b", Address: "b:2"}}
	for _, test := range []struct {
		name        string
		start, step uint64
		wantAlarms  int
	}{
		{"idle", leaderIndex, 0, 0},
		{"received entries during the poll", leaderIndex + 1, 0, 0},
		{"catching up", 5, 1, 0},
		{"stalled", 5, 0, 1},
	} {
		var r replication
		for poll := range uint64(stalledPolls + 1) {
			if alarms := r.alarms(servers, members); len(alarms) > 0 {
				t.Fatalf("%s: got %v after only %d polls", test.name, alarms, poll)
			}
			status := &weirv1.MemberStatus{LastIndex: test.start + poll*test.step}
			r = r.next(leaderIndex, []Report{{Member: members[0], Status: status}}, servers, members)
		}
		if alarms := r.alarms(servers, members); len(alarms) != test.wantAlarms {
			t.Errorf("%s: got %v, want %d alarms", test.name, alarms, test.wantAlarms)
		}
	}
}
