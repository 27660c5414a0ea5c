package state_test

import (
	"errors"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func joinToken(id, role string, uses uint32, expiry time.Time) *weirv1.Entry {
	token := &weirv1.JoinToken{Id: id, Hash: []byte("h"), Role: role, Uses: uses, ExpiresAt: timestamppb.New(expiry)}
	return &weirv1.Entry{Command: &weirv1.Entry_AddJoinToken{AddJoinToken: token}}
}

func machineJoined(token, role, name, key string) *weirv1.Entry {
	machine := &weirv1.JoinedMachine{Token: token, Role: role, Name: name, Key: key}
	return &weirv1.Entry{Command: &weirv1.Entry_MachineJoined{MachineJoined: &weirv1.MachineEntry{Machine: machine}}}
}

func TestJoinTokens(t *testing.T) {
	l := newLog()
	expiry := l.now.Add(time.Hour)
	l.mustApply(t, joinToken("many", access.RoleNode, 0, expiry))
	l.mustApply(t, joinToken("one", access.RoleCoordinator, 1, expiry))
	for _, step := range []struct {
		name  string
		entry *weirv1.Entry
		in    bool
	}{
		{"a node", machineJoined("many", access.RoleNode, "n1", "k1"), true},
		{"a second node with the same token", machineJoined("many", access.RoleNode, "n2", "k2"), true},
		{"a node without a key", machineJoined("many", access.RoleNode, "n3", ""), false},
		{"a node with an unknown token", machineJoined("none", access.RoleNode, "n3", "k3"), false},
		{"a coordinator with a node token", machineJoined("many", access.RoleCoordinator, "", "k4"), false},
		{"a coordinator", machineJoined("one", access.RoleCoordinator, "", "k4"), true},
		{"a retry after a lost response", machineJoined("one", access.RoleCoordinator, "", "k4"), true},
		{"a second machine with a single-use token", machineJoined("one", access.RoleCoordinator, "", "k5"), false},
	} {
		if err := l.apply(step.entry).Err; (err == nil) != step.in {
			t.Errorf("%s: %v", step.name, err)
		}
	}
	if first := l.Directory().JoinedWith("one"); first.GetName() != "c1" || first.GetKey() != "k4" {
		t.Errorf("the coordinator that joined is %v", first)
	}
	l.now = expiry
	if err := l.apply(machineJoined("many", access.RoleNode, "n4", "k4")).Err; !errors.Is(err, rules.ErrStale) {
		t.Errorf("expired token: got %v, want ErrStale", err)
	}
	if l.Directory().JoinToken("many", expiry) != nil {
		t.Error("JoinToken returned an expired token")
	}
}

func TestCoordinatorNamesAreNeverReused(t *testing.T) {
	l := newLog()
	members := []*weirv1.Coordinator{{Id: "c1", Address: "a:1", RaftAddress: "a:2", Voter: true}, {Id: "c2", Address: "b:1", RaftAddress: "b:2"}}
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Coordinators{Coordinators: &weirv1.Coordinators{Coordinators: members}}})
	l.mustApply(t, joinToken("t", access.RoleCoordinator, 0, l.now.Add(time.Hour)))
	l.mustApply(t, machineJoined("t", access.RoleCoordinator, "", "k3"))
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_RemoveCoordinator{RemoveCoordinator: "c2"}})
	l.mustApply(t, machineJoined("t", access.RoleCoordinator, "", "k4"))
	for name, key := range map[string]string{"c3": "k3", "c4": "k4"} {
		if got := l.Directory().Member(access.RoleCoordinator, name).GetKey(); got != key {
			t.Errorf("%s has the key %q, want %q", name, got, key)
		}
	}
}

func TestExpelledNodeLosesItsKey(t *testing.T) {
	l := newLog()
	l.mustApply(t, joinToken("t", access.RoleNode, 0, l.now.Add(time.Hour)))
	l.mustApply(t, machineJoined("t", access.RoleNode, "n1", "k1"))
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, nodeJoined("n2"))
	if err := l.apply(nodeChanged(&weirv1.NodeChange{Node: "n1", Removed: true})).Err; err == nil {
		t.Error("a connected node was removed")
	}
	l.mustApply(t, nodeChanged(&weirv1.NodeChange{Node: "n1", Expelled: true}))
	if l.Directory().Member(access.RoleNode, "n1") != nil {
		t.Error("an expelled node keeps its key")
	}
	if err := l.apply(nodeChanged(&weirv1.NodeChange{Node: "n2", Expelled: true})).Err; err == nil {
		t.Error("a node that can rejoin with the cluster secret was expelled")
	}
}

func TestRemovingAUserRevokesHerJoinTokens(t *testing.T) {
	for _, revokes := range []bool{true, false} {
		l := visionTeam(t, state.Format)
		for _, creator := range []string{"lea", "admin"} {
			entry := joinToken(creator, access.RoleNode, 0, l.now.Add(time.Hour))
			entry.GetAddJoinToken().CreatedBy = creator
			l.mustApply(t, entry)
		}
		removal := &weirv1.AccessChange{Change: &weirv1.AccessChange_RemovePerson{RemovePerson: "lea"}, RevokesJoinTokens: revokes}
		l.mustApply(t, accessChanged(removal))
		if err := l.apply(machineJoined("lea", access.RoleNode, "n1", "k1")).Err; (err != nil) != revokes {
			t.Errorf("revokes is %t, and joining with her token gives %v", revokes, err)
		}
		l.mustApply(t, machineJoined("admin", access.RoleNode, "n2", "k2"))
	}
}
