package consensus

import (
	"context"
	"errors"
	"io"

	"github.com/hashicorp/raft"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
)

// archiveSource implements logarchive.Source.
type archiveSource struct{ node *Node }

// ArchiveSource returns the committed log of this node, for the log archive.
func (n *Node) ArchiveSource() logarchive.Source { return archiveSource{n} }

func (s archiveSource) Head() (head logarchive.Head, changed <-chan struct{}, err error) {
	changed = s.node.store.Watch(fsm.TopicAll, func(m *state.Machine) { head, err = s.headOf(m) })
	return head, changed, err
}

func (s archiveSource) Freeze() (head logarchive.Head, frozen io.WriterTo, err error) {
	s.node.store.Exclusive(func(m *state.Machine) {
		if head, err = s.headOf(m); err == nil {
			frozen, err = m.Freeze()
		}
	})
	return head, frozen, err
}

func (s archiveSource) headOf(m *state.Machine) (head logarchive.Head, err error) {
	if s.node.DivergedAt() != 0 {
		return head, errDiverged
	}
	head = logarchive.Head{
		Index: m.Index(), Term: s.node.raft.CurrentTerm(), Archive: m.LogArchive(), Incarnation: m.Incarnation(),
		LastRun: m.LastRunNumber(), NeedsNumbers: m.NeedsNumbers(),
	}
	head.Key, err = logarchive.NewKey(archiveSecret(s.node.ring.Known(), m.Directory().Rotation()))
	return head, err
}

func (s archiveSource) Command(index uint64) ([]byte, error) {
	var entry raft.Log
	if err := s.node.disk.GetLog(index, &entry); errors.Is(err, raft.ErrLogNotFound) {
		return nil, logarchive.ErrCompacted
	} else if err != nil || entry.Type != raft.LogCommand {
		return nil, err
	}
	return entry.Data, nil
}

func (s archiveSource) Barrier(ctx context.Context) error { return s.node.Barrier(ctx) }

func (s archiveSource) Reserve(ctx context.Context, r *weirv1.ReserveNumbers) error {
	result, err := s.node.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_ReserveNumbers{ReserveNumbers: r}})
	return errors.Join(err, result.Err)
}

// archiveSecret selects the known secret that encrypts the archive. Until a rotation is complete it is the old secret,
// which a restore needs to finish the rotation.
func archiveSecret(known []string, rotation *weirv1.SecretRotation) string {
	want := rotation.GetFrom()
	if rotation.GetStep() == access.ForgetSecret {
		want = rotation.GetTo()
	}
	for _, secret := range known {
		if authority, err := pki.NewAuthority(secret); err == nil && string(authority.Digest()) == want {
			return secret
		}
	}
	return known[0]
}
