package paramserver

import (
	"errors"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/wait"
)

// damageTimeout is how long a server waits for a new assignment after it reports a corrupt checkpoint.
const damageTimeout = 15 * time.Second

// reportDamage reports that an assignment's checkpoint cannot be restored. The coordinators respond with an assignment
// that starts from an older checkpoint. If none arrives, because they run an older release or find the checkpoint
// intact, the server exits with the error.
func (s *host) reportDamage(a *weirv1.Assignment, reason error) {
	s.cfg.Logger.Warn("checkpoint is damaged", "manifest", a.GetRestore().GetManifest(), "err", reason)
	damage := &weirv1.CheckpointDamage{Training: a.GetTraining(), Manifest: a.GetRestore().GetManifest(), Reason: reason.Error()}
	if chunk, ok := errors.AsType[*checkpoint.ChunkError](reason); ok {
		damage.Chunk = chunk.Key
	}
	s.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Damage{Damage: damage}})
	s.group.Go(func() error {
		if !wait.Sleep(s.ctx, damageTimeout) || s.latest.Load() != a {
			return nil
		}
		return reason
	})
}
