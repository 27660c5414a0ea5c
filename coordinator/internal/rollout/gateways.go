package rollout

import (
	"cmp"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// noteMissingGateways adds a warning to deploy steps that are finishing if no gateway is available. If only some gateways
// are missing, it selects an available gateway for the steps' endpoint, because the replicated state may have selected a
// missing one.
func (ctl *Controller) noteMissingGateways(steps []*weirv1.Deploying) {
	gateways := ctl.routing.Gateways()
	replacesEndpoint := len(gateways.Missing) > 0 && len(gateways.Available) > 0
	for _, step := range steps {
		step.Problem = cmp.Or(gateways.Problem(), step.Problem)
		if replacesEndpoint {
			step.Gateway = gateways.Available[0].Address
		}
	}
}
