package auth

import (
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/portmux"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestIdentifyCertificate(t *testing.T) {
	store := fsm.New(changefeed.New(), nil)
	a := NewAuthenticator(new(consensus.Node), store, keyring.New("s"), func() *leader.Term { return nil })
	now := time.Now()
	for i, entry := range []*weirv1.Entry{
		{Command: &weirv1.Entry_AddJoinToken{AddJoinToken: &weirv1.JoinToken{Id: "x", Hash: []byte("h"), Role: access.RoleNode, ExpiresAt: timestamppb.New(now.Add(time.Hour))}}},
		{Command: &weirv1.Entry_MachineJoined{MachineJoined: &weirv1.MachineEntry{Machine: &weirv1.JoinedMachine{Role: access.RoleNode, Name: "n1", Key: "k1", Token: "x"}}}},
	} {
		entry.Format, entry.Time = state.Format, timestamppb.New(now)
		store.Exclusive(func(m *state.Machine) {
			if result := m.Apply(uint64(i+1), entry); result.Err != nil {
				t.Fatal(result.Err)
			}
		})
	}
	for name, test := range map[string]struct {
		identity pki.Identity
		role     Role // empty if rejected
	}{
		"a coordinator":              {pki.Identity{Role: pki.Coordinator, Name: "b"}, RoleCoordinator},
		"a node":                     {pki.Identity{Role: pki.Node, Name: "n1", Key: "k1"}, RoleNode},
		"a node with a replaced key": {pki.Identity{Role: pki.Node, Name: "n1", Key: "k0"}, ""},
		"a removed node":             {pki.Identity{Role: pki.Node, Name: "n2", Key: "k1"}, ""},
		"no certificate":             {pki.Identity{}, ""},
	} {
		id, err := a.identifyCertificate(portmux.ConnInfo{Secure: true, Peer: test.identity})
		if id.Role != test.role || (test.role == "" && status.Code(err) != codes.Unauthenticated) {
			t.Errorf("%s: got role %q, %v", name, id.Role, err)
		}
	}
	old := portmux.ConnInfo{Secure: true, Peer: pki.Identity{Role: pki.Node, Name: "n1", Key: "k1", Expired: true}}
	for method, want := range map[string]codes.Code{
		weirv1.MachineService_Enter_FullMethodName: codes.OK,
		weirv1.NodeService_Connect_FullMethodName:  codes.FailedPrecondition, // not Unauthenticated, which would stop the agent
	} {
		if _, _, err := a.Authorize(portmux.NewContext(t.Context(), old), method); status.Code(err) != want {
			t.Errorf("%s with an expired node certificate: %v", method, err)
		}
	}
}

func TestTaskTokenNamesItsTask(t *testing.T) {
	const id = "run/step.x/1/worker/0/1"
	a := &Authenticator{ring: keyring.New("s")}
	if got, ok := a.Identify(keyring.TaskToken("s", id), time.Now()); !ok || got.TaskID != id || got.Role != RoleTask {
		t.Errorf("got %v, %v", got, ok)
	}
	if _, ok := a.Identify(keyring.TaskToken("other", id), time.Now()); ok {
		t.Error("a token of another cluster is accepted")
	}
}
