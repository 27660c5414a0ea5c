package protocol

import (
	"cmp"
	"slices"

	"github.com/weir-ml/weir/internal/security/rbac"
)

// Visitor is an authenticated client with access to certain teams. A nil *Visitor has access to all teams.
type Visitor struct{ teams []string }

// NewVisitor returns a visitor with access to the given teams.
func NewVisitor(teams []string) *Visitor { return &Visitor{teams} }

// Sees reports whether the visitor has access to any of the given teams. An empty list or name means rbac.DefaultTeam.
func (v *Visitor) Sees(teams ...string) bool {
	if v == nil {
		return true
	}
	if len(teams) == 0 {
		teams = []string{""}
	}
	return slices.ContainsFunc(teams, func(team string) bool { return slices.Contains(v.teams, cmp.Or(team, rbac.DefaultTeam)) })
}

// Teams returns the teams to which the visitor has access, or nil for all. The caller must not modify the result.
func (v *Visitor) Teams() []string {
	if v == nil {
		return nil
	}
	return v.teams
}
