package coordinator

import (
	"bufio"
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/backup"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
)

// partBytes is how much of a backup is sent at once.
const partBytes = 1 << 20

// BackUp sends the state as it is now, while entries are applied to it.
func (s *controlService) BackUp(request *weirv1.BackUpRequest, stream weirv1.Control_BackUpServer) error {
	ctx := stream.Context()
	t := callOf(ctx).term
	if err := t.read(ctx, func(*state.Machine) {}); err != nil { // It still leads, so this is the newest state.
		return err
	}
	frozen, err := t.store.freeze()
	if err != nil {
		return err
	}
	authority, err := pki.NewAuthority(t.ring.current())
	if err != nil {
		return err
	}
	secret := ""
	if request.GetWithSecret() {
		secret = t.ring.current()
	}
	parts := bufio.NewWriterSize(partWriter{stream}, partBytes)
	about := backup.About{
		Made: time.Now().UTC(), Version: t.cfg.Version, Cluster: string(authority.Digest()), Storage: t.cfg.Storage, Term: t.raft.CurrentTerm(),
	}
	if err := backup.Write(parts, about, secret, frozen); err != nil {
		return err
	}
	if err := parts.Flush(); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// partWriter sends what is written as parts of a backup.
type partWriter struct{ stream weirv1.Control_BackUpServer }

func (w partWriter) Write(p []byte) (int, error) {
	return len(p), w.stream.Send(&weirv1.BackUpResponse{Part: p})
}
