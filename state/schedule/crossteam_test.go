package schedule_test

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/state/schedule"
)

// runCommands runs commands in the language of TestTranscripts and returns the queue's output.
func runCommands(t *testing.T, commands ...string) string {
	s := &harness{T: t, queue: schedule.New(), now: startTime, gangs: make(map[string]schedule.Gang), allocs: make(map[string]schedule.Allocation)}
	for _, command := range commands {
		s.exec(strings.Fields(command))
	}
	return s.out.String()
}

func TestCrossTeamPreemptionNeedsPermission(t *testing.T) {
	const restricted = "cross_team_preemption: CROSS_TEAM_PREEMPTION_RESTRICTED "
	grant := func(section, name, priority string) string {
		return section + ` {key: "` + name + `" value {highest_priority: PRIORITY_` + priority + `}} `
	}
	for name, c := range map[string]struct {
		settings, victim, claimant string
		preempts                   bool
	}{
		"upgraded cluster":           {"", "normal", "blue/bob 1x4 high", true},
		"open":                       {"cross_team_preemption: CROSS_TEAM_PREEMPTION_OPEN", "normal", "blue/bob 1x4 high", true},
		"restricted":                 {restricted, "normal", "blue/bob 1x4 high", false},
		"restricted, low victim":     {restricted, "low", "blue/bob 1x4 normal", false},
		"own team":                   {restricted, "normal", "red/bob 1x4 high", true},
		"granted to the user":        {restricted + grant("people", "bob", "HIGH"), "normal", "blue/bob 1x4 high", true},
		"granted to the team":        {restricted + grant("teams", "blue", "HIGH"), "normal", "blue/bob 1x4 high", true},
		"granted to another user":    {restricted + grant("people", "eve", "HIGH"), "normal", "blue/bob 1x4 high", false},
		"normal for all, low victim": {restricted + grant("teams", "*", "NORMAL"), "low", "blue/bob 1x4 normal", true},
		"normal for all":             {restricted + grant("teams", "*", "NORMAL"), "normal", "blue/bob 1x4 high", false},
		"the lower grant applies":    {restricted + grant("teams", "blue", "NORMAL") + grant("people", "bob", "HIGH"), "normal", "blue/bob 1x4 high", false},
		"reclaiming a quota":         {restricted + `teams {key: "blue" value {quota {cpu_millis: 4000}}}`, "high", "blue/bob 1x4 low", true},
	} {
		out := runCommands(t, "nodes a=4", "settings "+c.settings, "submit victim red/ann 1x4 training "+c.victim, "pass", "submit claimant "+c.claimant, "pass")
		if !strings.Contains(out, "victim starts") || strings.Contains(out, "victim is preempted") != c.preempts {
			t.Errorf("%s: want preemption %v:\n%s", name, c.preempts, out)
		}
	}
}
