package state

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// setQueueSettings replaces the settings of the queue. Settings that do not specify cross-team preemption keep the current
// value, so an older file or client never lifts the restriction by accident.
func (c change) setQueueSettings(settings *weirv1.QueueSettings) {
	current := c.state.QueueSettings.GetCrossTeamPreemption()
	if c.Has(RuleCrossTeamPreemption) && current != 0 && settings.GetCrossTeamPreemption() == 0 {
		settings = withCrossTeamPreemption(settings, current)
	}
	c.state.QueueSettings = settings
}

// restrictNewCluster gives a new cluster its initial cross-team preemption setting as soon as the format has one.
func (c change) restrictNewCluster() {
	if c.Has(RuleCrossTeamPreemption) && c.FoundedWith(RuleCrossTeamPreemption) && c.state.QueueSettings.GetCrossTeamPreemption() == 0 {
		c.state.QueueSettings = withCrossTeamPreemption(c.state.QueueSettings, weirv1.CrossTeamPreemption_CROSS_TEAM_PREEMPTION_RESTRICTED)
	}
}

// withCrossTeamPreemption returns a modified copy of settings, because readers may still hold the original.
func withCrossTeamPreemption(settings *weirv1.QueueSettings, value weirv1.CrossTeamPreemption) *weirv1.QueueSettings {
	settings = cmp.Or(proto.CloneOf(settings), new(weirv1.QueueSettings))
	settings.CrossTeamPreemption = value
	return settings
}
