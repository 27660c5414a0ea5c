package rbac_test

import (
	"testing"

	"github.com/weir-ml/weir/internal/security/rbac"
)

func TestTokenLimitAppliesToAClusterWideRole(t *testing.T) {
	admin := rbac.Caller{Name: "ada", Everywhere: rbac.Admin}
	for _, limit := range []rbac.Right{rbac.Viewer, rbac.Submitter, rbac.Operator} {
		if c := admin.Limited(limit, ""); !c.Governs(limit) || c.Governs(limit+1) || c.In("vision") != limit {
			t.Errorf("an admin's token limited to %v acts as %+v", limit, c)
		}
	}
}

func TestViewerMayNotChangeTheirOwnEarlierRuns(t *testing.T) {
	for role, want := range map[rbac.Right]bool{rbac.None: false, rbac.Viewer: false, rbac.Submitter: true} {
		lea := rbac.Caller{Name: "lea", Rights: map[string]rbac.Right{"vision": role}}
		if got := lea.MayChange("vision", "lea"); got != want {
			t.Errorf("with the role %v: %v", role, got)
		}
	}
}

func TestTeamAdminRevokesOnlyTokensScopedToTheTeam(t *testing.T) {
	tom := rbac.Caller{Name: "tom", Rights: map[string]rbac.Right{rbac.DefaultTeam: rbac.Admin}}
	for team, want := range map[string]bool{rbac.DefaultTeam: true, "vision": false, "": false} {
		if got := tom.MayEnd("ada", rbac.Token{Team: team}); got != want {
			t.Errorf("a token for team %q: %v", team, got)
		}
	}
}
