package coordinator

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/logarchive"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
)

// storeWait bounds how long a call waits for the log archive. The call succeeds either way.
const storeWait = 2 * time.Second

// newShipper returns nil for a coordinator without a blob store, as in some tests.
func newShipper(t *term) *logarchive.Shipper {
	if t.blobs.Store == nil {
		return nil
	}
	return logarchive.NewShipper(t.blobs, archiveSource{t.Coordinator}, t.logger)
}

func (t *term) shipLog(ctx context.Context) {
	if t.shipper != nil {
		t.shipper.Run(ctx)
	}
}

func (t *term) archiveStatus() logarchive.Status {
	if t.shipper == nil {
		return logarchive.Status{}
	}
	return t.shipper.Status()
}

// awaitFirstReservation delays the first run of a new cluster until it knows which run numbers others have used in
// its store.
func (t *term) awaitFirstReservation(ctx context.Context, entry *weirv1.Entry) {
	if entry.GetSubmit() == nil || t.shipper == nil {
		return
	}
	var first bool
	t.store.view(func(m *state.Machine) { first = m.LastRunNumber() == 0 && m.LogArchive().GetRunLimit() == 0 })
	if first {
		wait(ctx, t.shipper.Attempted(), time.Now().Add(storeWait))
	}
}

// archiveSource implements logarchive.Source.
type archiveSource struct{ c *Coordinator }

func (s archiveSource) Head() (head logarchive.Head, changed <-chan struct{}, err error) {
	changed = s.c.store.watch(aboutAnything, func(m *state.Machine) { head, err = s.headOf(m) })
	return head, changed, err
}

func (s archiveSource) Freeze() (logarchive.Head, io.WriterTo, error) {
	s.c.store.mu.Lock()
	defer s.c.store.mu.Unlock()
	head, err := s.headOf(s.c.store.machine)
	if err != nil {
		return head, nil, err
	}
	frozen, err := s.c.store.machine.Freeze()
	return head, frozen, err
}

func (s archiveSource) headOf(m *state.Machine) (head logarchive.Head, err error) {
	if !m.Has(state.RuleLogArchive) {
		return head, nil
	}
	head = logarchive.Head{
		Index: m.Index(), Term: s.c.raft.CurrentTerm(), Archive: m.LogArchive(), Incarnation: m.Incarnation(),
		LastRun: m.LastRunNumber(), NeedsNumbers: m.NeedsNumbers(),
	}
	head.Key, err = logarchive.NewKey(archiveSecret(s.c.ring.known(), m.Rotation()))
	return head, err
}

// archiveSecret returns the secret that encrypts a state, out of those that a coordinator knows. Until a rotation is
// complete that is the old one, which a restore needs to finish the rotation.
func archiveSecret(known []string, rotation *weirv1.SecretRotation) string {
	wanted := rotation.GetFrom()
	if rotation.GetStep() == state.ForgetSecret {
		wanted = rotation.GetTo()
	}
	for _, secret := range known {
		if authority, err := pki.NewAuthority(secret); err == nil && string(authority.Digest()) == wanted {
			return secret
		}
	}
	return known[0]
}

func (s archiveSource) Command(index uint64) ([]byte, error) {
	var entry raft.Log
	if err := s.c.disk.GetLog(index, &entry); errors.Is(err, raft.ErrLogNotFound) {
		return nil, logarchive.ErrCompacted
	} else if err != nil || entry.Type != raft.LogCommand {
		return nil, err
	}
	return entry.Data, nil
}

func (s archiveSource) Reserve(ctx context.Context, r *weirv1.ReserveNumbers) error {
	result, err := s.c.propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_ReserveNumbers{ReserveNumbers: r}})
	return errors.Join(err, result.Err)
}
