package rollout

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/protobuf/proto"
)

// compactionInterval is the time between compactions of the predictions and feedback of all deployments.
const compactionInterval = 5 * time.Minute

// compactFeedback bounds the stored predictions and feedback of deployments until ctx is canceled.
func (ctl *Controller) compactFeedback(ctx context.Context) {
	for ctl.term.Blobs().Store != nil && wait.Sleep(ctx, compactionInterval) { // The store is nil in some tests.
		var created map[string]time.Time
		ctl.term.View(func(m *state.Machine) { created = stateview.CreationTimes(m) })
		if err := ctl.feedback.Compact(ctx, created, time.Now()); err != nil && ctx.Err() == nil {
			ctl.term.Logger().Warn("cannot compact the feedback of deployments", "error", err)
		}
	}
}

// LiveFeedback returns the live accuracy of a deployment's versions, or nil if it has received no feedback. A slow read
// continues in the background, so that a later call finds its result.
func (ctl *Controller) LiveFeedback(ctx context.Context, d *weirv1.Deployment, now time.Time) *weirv1.LiveFeedback {
	if ctl.term.Blobs().Store == nil {
		return nil
	}
	name, created, result := d.Name, d.CreatedAt.AsTime(), make(chan *weirv1.LiveFeedback, 1)
	current := proto.CloneOf(deploy.CurrentVersion(d))
	rollout := proto.CloneOf(d.Trial)
	ctl.term.Go(func() {
		readCtx, cancel := context.WithTimeout(ctl.term.Context(), compactionInterval)
		defer cancel()
		live, err := ctl.feedback.Live(readCtx, name, created, now)
		if err != nil {
			ctl.term.Logger().Warn("cannot read the feedback of a deployment", "deployment", name, "error", err)
			live = &weirv1.LiveFeedback{Notes: []string{"Feedback cannot be read from the blob store; see the coordinator's log."}}
		} else if live != nil && rollout != nil {
			live = proto.CloneOf(live)
			live.Comparison = ctl.feedback.Compare(name, created, current, rollout)
		}
		result <- live
	})
	select {
	case live := <-result:
		return live
	case <-ctx.Done():
	case <-time.After(time.Until(now.Add(feedbackTimeout))):
	}
	return &weirv1.LiveFeedback{Notes: []string{"Feedback is still being read; try again in a moment."}}
}
