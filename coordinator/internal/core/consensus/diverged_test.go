package consensus

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

func TestDivergedLeaderSendsNoSnapshot(t *testing.T) {
	n := new(Node)
	n.divergedAt.Store(7)
	var transport raft.Transport = guardedTransport{node: n}
	if err := transport.InstallSnapshot("c2", "c2", nil, nil, nil); !errors.Is(err, errDiverged) {
		t.Errorf("got %v", err)
	}
}
