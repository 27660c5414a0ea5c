package rbac_test

import (
	"testing"

	"github.com/weir-ml/weir/internal/security/rbac"
)

func TestTokenLimitAppliesToAClusterWideRole(t *testing.T) {
	admin := rbac.Caller{Name: "ada", ClusterRole: rbac.Admin}
	for _, limit := range []rbac.Role{rbac.Viewer, rbac.Submitter, rbac.Operator} {
		if c := admin.Limited(limit, ""); !c.HasClusterRole(limit) || c.HasClusterRole(limit+1) || c.RoleIn("vision") != limit {
			t.Errorf("an admin's token limited to %v acts as %+v", limit, c)
		}
	}
}

func TestViewerMayNotChangeTheirOwnEarlierRuns(t *testing.T) {
	for role, want := range map[rbac.Role]bool{rbac.None: false, rbac.Viewer: false, rbac.Submitter: true} {
		lea := rbac.Caller{Name: "lea", Roles: map[string]rbac.Role{"vision": role}}
		if got := lea.CanModify("vision", "lea"); got != want {
			t.Errorf("with the role %v: %v", role, got)
		}
	}
}

func TestTeamAdminRevokesOnlyTokensScopedToTheTeam(t *testing.T) {
	tom := rbac.Caller{Name: "tom", Roles: map[string]rbac.Role{rbac.DefaultTeam: rbac.Admin}}
	for team, want := range map[string]bool{rbac.DefaultTeam: true, "vision": false, "": false} {
		if got := tom.CanRevoke("ada", rbac.TokenScope{Team: team}); got != want {
			t.Errorf("a token for team %q: %v", team, got)
		}
	}
}
