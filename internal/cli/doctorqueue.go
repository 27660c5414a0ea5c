package cli

import (
	"context"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// preemptionWarning returns a warning for an upgraded cluster whose admin has not yet decided on cross-team preemption.
func preemptionWarning(ctx context.Context, client weirv1.ControlClient) string {
	response, err := client.ShowShares(ctx, &weirv1.ShowSharesRequest{})
	// Other checks report an unreachable cluster, and older releases have no queue settings.
	if err != nil || response.GetSettings().GetCrossTeamPreemption() != 0 {
		return ""
	}
	return "any user can preempt other teams' work by submitting with a high priority; add 'cross_team_preemption: restricted' (or 'open', to keep " +
		"this behavior) to the output of 'weir queue settings', and apply it with 'weir queue set'"
}
