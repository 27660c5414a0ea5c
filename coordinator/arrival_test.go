package coordinator

import (
	"context"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestWhoseCertificateCounts(t *testing.T) {
	c, err := New(Config{ID: "a", Peers: []Peer{{ID: "a"}}, Token: "s"}, Network{}, nil, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	for i, entry := range []*weirv1.Entry{
		{Command: &weirv1.Entry_AddJoinToken{AddJoinToken: &weirv1.JoinToken{Id: "x", Hash: []byte("h"), Role: state.RoleNode, ExpiresAt: timestamppb.New(now.Add(time.Hour))}}},
		{Command: &weirv1.Entry_MachineJoined{MachineJoined: &weirv1.MachineEntry{Machine: &weirv1.JoinedMachine{Role: state.RoleNode, Name: "n1", Key: "k1", Token: "x"}}}},
	} {
		entry.Format, entry.Time = state.Format, timestamppb.New(now)
		if result := c.store.machine.Apply(uint64(i+1), entry); result.Err != nil {
			t.Fatal(result.Err)
		}
	}
	for name, test := range map[string]struct {
		who  pki.Identity
		role role // empty for nobody
	}{
		"a coordinator":                {pki.Identity{Role: pki.Coordinator, Name: "b"}, roleCoordinator},
		"a node":                       {pki.Identity{Role: pki.Node, Name: "n1", Key: "k1"}, roleNode},
		"an earlier one with its name": {pki.Identity{Role: pki.Node, Name: "n1", Key: "k0"}, ""},
		"one that was removed":         {pki.Identity{Role: pki.Node, Name: "n2", Key: "k1"}, ""},
		"nobody":                       {pki.Identity{}, ""},
	} {
		who, err := c.certified(arrival{secure: true, who: test.who})
		if who.role != test.role || test.role == "" && status.Code(err) != codes.Unauthenticated {
			t.Errorf("%s is a %q: %v", name, who.role, err)
		}
	}
	old := arrival{secure: true, who: pki.Identity{Role: pki.Node, Name: "n1", Key: "k1", Expired: true}}
	for method, want := range map[string]codes.Code{
		weirv1.MachineService_Enter_FullMethodName: codes.OK,
		weirv1.NodeService_Connect_FullMethodName:  codes.FailedPrecondition, // not a refusal, at which its agent would end
	} {
		if _, _, err := c.authorize(context.WithValue(t.Context(), arrivalKey{}, old), method); status.Code(err) != want {
			t.Errorf("a node with an old certificate calls %s: %v", method, err)
		}
	}
}
