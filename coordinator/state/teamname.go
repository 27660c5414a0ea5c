package state

import (
	"fmt"

	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/workflow"
)

// NearestTeam returns the team that a mistyped name most likely means, among those that the caller may see, or "".
func (m *Machine) NearestTeam(name string, caller rbac.Caller) string {
	var visible []string
	for _, team := range m.Teams() {
		if team.Name != rbac.Cluster && caller.Sees(team.Name) {
			visible = append(visible, team.Name)
		}
	}
	return workflow.Closest(name, visible)
}

// UnknownTeamError is the ErrNotFound for a team.
type UnknownTeamError struct {
	Name string
	// Nearest is a similar name, or empty. Transitions leave it empty, because it depends on what the caller may see.
	Nearest string
}

func (e *UnknownTeamError) Error() string {
	hint := ""
	if e.Nearest != "" {
		hint = fmt.Sprintf(" (did you mean %q?)", e.Nearest)
	}
	return fmt.Sprintf("team %q does not exist%s; 'weir team ls' lists the teams, and 'weir team add %s' creates it", e.Name, hint, e.Name)
}

// Unwrap returns ErrNotFound.
func (e *UnknownTeamError) Unwrap() error { return ErrNotFound }
