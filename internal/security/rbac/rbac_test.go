package rbac_test

import (
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/security/rbac"
)

func TestRoles(t *testing.T) {
	anna := rbac.Caller{Name: "anna", Roles: map[string]rbac.Role{"vision": rbac.Submitter, rbac.DefaultTeam: rbac.Viewer}}
	root := rbac.Caller{ClusterRole: rbac.Admin}
	for _, test := range []struct {
		caller rbac.Caller
		role   rbac.Role
		team   string
		want   bool
	}{
		{anna, rbac.Submitter, "vision", true},
		{anna, rbac.Operator, "vision", false},
		{anna, rbac.Viewer, "", true}, // a resource that predates teams
		{anna, rbac.Submitter, "", false},
		{anna, rbac.Viewer, "speech", false},
		{anna, rbac.None, "speech", false}, // an unset required role denies access
		{root, rbac.Admin, "speech", true},
		{rbac.Caller{}, rbac.Viewer, "", false},
	} {
		if got := test.caller.HasRole(test.role, test.team); got != test.want {
			t.Errorf("%q with role %d in team %q: got %v", test.caller.Name, test.role, test.team, got)
		}
	}
	if anna.HasClusterRole(rbac.Viewer) || !root.HasClusterRole(rbac.Admin) {
		t.Error("want a cluster role for the cluster admin, and none for a team member")
	}
}

func TestTeamSelection(t *testing.T) {
	in := func(teams ...string) rbac.Caller {
		c := rbac.Caller{Name: "anna", Roles: make(map[string]rbac.Role)}
		for _, team := range teams {
			c.Roles[team] = rbac.Submitter
		}
		return c
	}
	for _, test := range []struct {
		caller         rbac.Caller
		selected, team string
		wantErr        bool
	}{
		{caller: in("vision"), team: "vision"},
		{caller: in("vision", "default"), team: "default"},
		{caller: in("vision", "speech"), team: ""},
		{caller: in("vision", "speech"), selected: "speech", team: "speech"},
		{caller: in("vision"), selected: "speech", wantErr: true},
		{caller: in(), team: "default"},
		{caller: rbac.Caller{ClusterRole: rbac.Admin}, team: "default"},
		{caller: rbac.Caller{ClusterRole: rbac.Viewer, Roles: in("vision").Roles}, team: "default"},
	} {
		got, err := test.caller.ForTeam(test.selected)
		if (err != nil) != test.wantErr || (err == nil && (got.Team != test.team || got.TeamSelected != (test.selected != ""))) {
			t.Errorf("%v selects team %q: got %q, %v", test.caller, test.selected, got.Team, err)
		}
	}
	if err := in("vision", "speech").Require(rbac.Submitter, ""); err == nil || err.Error() != "anna is not a member of team default; use --team speech or --team vision" {
		t.Errorf("error for a user with two teams: %v", err)
	}
}

func TestTokenScopeNeverExceedsUserRoles(t *testing.T) {
	anna := rbac.Caller{Name: "anna", ClusterRole: rbac.Viewer, Roles: map[string]rbac.Role{"vision": rbac.Admin}}
	for _, test := range []struct {
		maxRole        rbac.Role
		team           string
		vision, speech rbac.Role
		clusterRole    rbac.Role
	}{
		{rbac.None, "", rbac.Admin, rbac.Viewer, rbac.Viewer},
		{rbac.Submitter, "", rbac.Submitter, rbac.Viewer, rbac.Viewer},
		{rbac.Submitter, "vision", rbac.Submitter, rbac.None, rbac.None},
		{rbac.Admin, "speech", rbac.None, rbac.Viewer, rbac.None},
	} {
		c := anna.Limited(test.maxRole, test.team)
		if c.RoleIn("vision") != test.vision || c.RoleIn("speech") != test.speech || c.ClusterRole != test.clusterRole {
			t.Errorf("at most %s in team %q: %+v", test.maxRole, test.team, c)
		}
	}
}

func TestVisibleTeams(t *testing.T) {
	anna := rbac.Caller{Name: "anna", Roles: map[string]rbac.Role{"vision": rbac.Submitter, rbac.DefaultTeam: rbac.Viewer, "left": rbac.None}}
	withTeam := func(c rbac.Caller, team string) rbac.Caller { c.Team, c.TeamSelected = team, true; return c }
	root := rbac.Caller{ClusterRole: rbac.Admin}
	for name, test := range map[string]struct {
		caller rbac.Caller
		want   rbac.Teams
	}{
		"all teams of a user":                {anna, rbac.Teams{rbac.DefaultTeam, "vision"}},
		"a selected team":                    {withTeam(anna, "vision"), rbac.Teams{"vision"}},
		"a selected team without membership": {withTeam(anna, "speech"), rbac.Teams{}},
		"a user without teams":               {rbac.Caller{Name: "otto"}, rbac.Teams{}},
		"an admin":                           {root, nil},
		"an admin with a selected team":      {withTeam(root, "speech"), rbac.Teams{"speech"}},
	} {
		if visible := test.caller.VisibleTeams(); !slices.Equal(visible, test.want) || (visible == nil) != (test.want == nil) {
			t.Errorf("%s: got %v, want %v", name, visible, test.want)
		}
	}
	if !(rbac.Teams{rbac.DefaultTeam}).Has("") || (rbac.Teams{}).Has("") || !rbac.Teams(nil).Has("speech") {
		t.Error("an empty team must mean the default team, and nil must mean all teams")
	}
}
