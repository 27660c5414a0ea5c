package consensus

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestNextChange(t *testing.T) {
	voter := func(id string) raft.Server {
		return raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id + ":2"), Suffrage: raft.Voter}
	}
	nonvoter := func(id string) raft.Server {
		s := voter(id)
		s.Suffrage = raft.Nonvoter
		return s
	}
	member := func(id string, votes bool) *weirv1.Coordinator {
		return &weirv1.Coordinator{Id: id, RaftAddress: id + ":2", Voter: votes}
	}
	moved := member("b", true)
	moved.RaftAddress = "elsewhere:2"
	at := func(id, host string) *weirv1.Coordinator {
		return &weirv1.Coordinator{Id: id, RaftAddress: host + ":2", Voter: true}
	}
	type servers = []raft.Server
	type members = []*weirv1.Coordinator
	for _, test := range []struct {
		name    string
		servers servers
		members members
		want    string
	}{
		{"nothing to do", servers{voter("a"), voter("b")}, members{member("a", true), member("b", true)}, "<nil>"},
		{"a new member starts as a non-voter", servers{voter("a")}, members{member("a", true), member("b", true)}, "add b"},
		{"it is then promoted", servers{voter("a"), nonvoter("b")}, members{member("a", true), member("b", true)}, "promote b"},
		{"no promotion before it has caught up", servers{voter("a"), nonvoter("b")}, members{member("a", true), member("b", false)}, "<nil>"},
		{"a member has moved", servers{voter("a"), voter("b")}, members{member("a", true), moved}, "move b"},
		{"a member leaves", servers{voter("a"), voter("b")}, members{member("a", true)}, "remove b"},
		{"additions precede removals", servers{voter("a"), voter("b")}, members{member("a", true), member("c", false)}, "add c"},
		{"an address in use blocks no other addition", servers{voter("a")}, members{member("a", true), at("b", "a"), member("c", true)}, "add c"},
		{"a removal frees an address", servers{voter("a"), voter("b")}, members{member("a", true), at("c", "b")}, "remove b"},
		{"the leader leaves", servers{voter("a"), voter("b")}, members{member("b", true)}, "handOver a"},
		{"the leader leaves last", servers{voter("a"), voter("b"), voter("c")}, members{member("b", true)}, "remove c"},
	} {
		t.Run(test.name, func(t *testing.T) {
			got := "<nil>"
			if change := nextChange(test.servers, test.members, "a"); change != nil {
				got = fmt.Sprintf("%s %s", change.kind, change.id)
			}
			if got != test.want {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}
