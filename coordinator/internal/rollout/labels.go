package rollout

import (
	"context"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
)

// joinLabels turns logged requests and their feedback into training data until ctx is canceled.
func (ctl *Controller) joinLabels(ctx context.Context) {
	if ctl.term.Blobs().Store != nil { // nil in some tests
		ctl.labels.Run(ctx, ctl.labeledDeployments)
	}
}

func (ctl *Controller) labeledDeployments() (found []*weirv1.Deployment, nodes []*weirv1.Node) {
	ctl.term.View(func(m *state.Machine) {
		found = stateview.LabeledDeployments(m)
		if len(found) > 0 {
			nodes = m.Nodes()
		}
	})
	return found, nodes
}

// LabelStatuses returns all statuses that are not nil, by deployment name.
func (ctl *Controller) LabelStatuses() map[string]*weirv1.LabelStatus {
	statuses := make(map[string]*weirv1.LabelStatus)
	var labeled []*weirv1.Deployment
	ctl.term.View(func(m *state.Machine) { labeled = stateview.LabeledDeployments(m) })
	for _, d := range labeled {
		if s := ctl.labels.Status(d); s != nil {
			statuses[d.Name] = s
		}
	}
	return statuses
}
