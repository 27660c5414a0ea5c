package state

import (
	"cmp"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// The leader orders the queue in memory, with package schedule. The state keeps only what the next leader needs to make
// the same decisions (QU7).

// QueueSettings returns the queue settings, or nil for the defaults. They are immutable, so the caller may retain them.
func (m *Machine) QueueSettings() *weirv1.QueueSettings { return m.state.QueueSettings }

func (c change) setPriority(request *weirv1.SetPriorityRequest) error {
	run := c.run(request.GetRun())
	switch {
	case run == nil:
		return fmt.Errorf("%w: run %s", rules.ErrNotFound, request.GetRun())
	case workflow.RunEnded(run.State):
		return fmt.Errorf("%w: run %d has already finished", rules.ErrInvalid, run.Number)
	}
	c.emitRun(run, c.phrase(wording.RunPriority, workflow.PriorityName(request.Priority)))
	c.prioritize(run, request.Priority)
	return nil
}

// prioritize sets the priority of a run and of its descendants.
func (c change) prioritize(run *weirv1.Run, priority weirv1.Priority) {
	run.Priority = priority
	c.touch(run)
	for _, step := range run.Steps {
		for _, child := range step.Children.GetList() {
			if started := c.run(child.RunId); started != nil {
				c.prioritize(started, priority)
			}
		}
	}
}

// setQueueSettings replaces the settings of the queue. Settings that do not specify cross-team preemption keep the current
// value, so an older file or client never lifts the restriction by accident.
func (c change) setQueueSettings(settings *weirv1.QueueSettings) {
	current := c.state.QueueSettings.GetCrossTeamPreemption()
	if c.Has(rules.CrossTeamPreemption) && current != 0 && settings.GetCrossTeamPreemption() == 0 {
		settings = withCrossTeamPreemption(settings, current)
	}
	c.state.QueueSettings = settings
}

// restrictNewCluster gives a new cluster its initial cross-team preemption setting as soon as the format supports that
// setting.
func (c change) restrictNewCluster() {
	if c.Has(rules.CrossTeamPreemption) && c.FoundedWith(rules.CrossTeamPreemption) && c.state.QueueSettings.GetCrossTeamPreemption() == 0 {
		c.state.QueueSettings = withCrossTeamPreemption(c.state.QueueSettings, weirv1.CrossTeamPreemption_CROSS_TEAM_PREEMPTION_RESTRICTED)
	}
}

// withCrossTeamPreemption returns a modified copy of settings, because readers may still hold the original.
func withCrossTeamPreemption(settings *weirv1.QueueSettings, value weirv1.CrossTeamPreemption) *weirv1.QueueSettings {
	settings = cmp.Or(proto.CloneOf(settings), new(weirv1.QueueSettings))
	settings.CrossTeamPreemption = value
	return settings
}
