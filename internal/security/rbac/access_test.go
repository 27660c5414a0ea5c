package rbac_test

import (
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/security/rbac"
)

func TestRights(t *testing.T) {
	anna := rbac.Caller{Name: "anna", Rights: map[string]rbac.Right{"vision": rbac.Submitter, rbac.DefaultTeam: rbac.Viewer}}
	root := rbac.Caller{Everywhere: rbac.Admin}
	for _, test := range []struct {
		caller rbac.Caller
		right  rbac.Right
		team   string
		may    bool
	}{
		{anna, rbac.Submitter, "vision", true},
		{anna, rbac.Operator, "vision", false},
		{anna, rbac.Viewer, "", true}, // from before there were teams
		{anna, rbac.Submitter, "", false},
		{anna, rbac.Viewer, "speech", false},
		{anna, rbac.None, "speech", false}, // a rule that nobody has written allows nothing
		{root, rbac.Admin, "speech", true},
		{rbac.Caller{}, rbac.Viewer, "", false},
	} {
		if got := test.caller.May(test.right, test.team); got != test.may {
			t.Errorf("%q with right %d in team %q: %v", test.caller.Name, test.right, test.team, got)
		}
	}
	if anna.Governs(rbac.Viewer) || !root.Governs(rbac.Admin) {
		t.Error("who has a right in a team alone governs nothing, and whoever has all rights does")
	}
}

func TestWorkForATeam(t *testing.T) {
	in := func(teams ...string) rbac.Caller {
		c := rbac.Caller{Name: "anna", Rights: make(map[string]rbac.Right)}
		for _, team := range teams {
			c.Rights[team] = rbac.Submitter
		}
		return c
	}
	for _, test := range []struct {
		caller     rbac.Caller
		said, team string
		refused    bool
	}{
		{caller: in("vision"), team: "vision"},
		{caller: in("vision", "default"), team: "default"},
		{caller: in("vision", "speech"), team: ""},
		{caller: in("vision", "speech"), said: "speech", team: "speech"},
		{caller: in("vision"), said: "speech", refused: true},
		{caller: in(), team: "default"},
		{caller: rbac.Caller{Everywhere: rbac.Admin}, team: "default"},
		{caller: rbac.Caller{Everywhere: rbac.Viewer, Rights: in("vision").Rights}, team: "default"},
	} {
		got, err := test.caller.For(test.said)
		if (err != nil) != test.refused || err == nil && (got.Team != test.team || got.Named != (test.said != "")) {
			t.Errorf("%v says %q: works for %q, %v", test.caller, test.said, got.Team, err)
		}
	}
	if err := in("vision", "speech").Lacks(rbac.Submitter, ""); err == nil || err.Error() != "anna is not a member of team default; use --team speech or --team vision" {
		t.Errorf("somebody with two teams hears: %v", err)
	}
}

func TestATokenGivesNoMoreThanItsPerson(t *testing.T) {
	anna := rbac.Caller{Name: "anna", Everywhere: rbac.Viewer, Rights: map[string]rbac.Right{"vision": rbac.Admin}}
	for _, test := range []struct {
		atMost         rbac.Right
		team           string
		vision, speech rbac.Right
		everywhere     rbac.Right
	}{
		{rbac.None, "", rbac.Admin, rbac.Viewer, rbac.Viewer},
		{rbac.Submitter, "", rbac.Submitter, rbac.Viewer, rbac.Viewer},
		{rbac.Submitter, "vision", rbac.Submitter, rbac.None, rbac.None},
		{rbac.Admin, "speech", rbac.None, rbac.Viewer, rbac.None},
	} {
		c := anna.Limited(test.atMost, test.team)
		if c.In("vision") != test.vision || c.In("speech") != test.speech || c.Everywhere != test.everywhere {
			t.Errorf("at most %s in team %q: %+v", test.atMost, test.team, c)
		}
	}
}

func TestTeamsThatExistForACall(t *testing.T) {
	anna := rbac.Caller{Name: "anna", Rights: map[string]rbac.Right{"vision": rbac.Submitter, rbac.DefaultTeam: rbac.Viewer, "left": rbac.None}}
	named := func(c rbac.Caller, team string) rbac.Caller { c.Team, c.Named = team, true; return c }
	root := rbac.Caller{Everywhere: rbac.Admin}
	for name, test := range map[string]struct {
		caller rbac.Caller
		seen   rbac.Teams
	}{
		"all teams of a person":        {anna, rbac.Teams{rbac.DefaultTeam, "vision"}},
		"the one that she names":       {named(anna, "vision"), rbac.Teams{"vision"}},
		"one that is not hers":         {named(anna, "speech"), rbac.Teams{}},
		"somebody without teams":       {rbac.Caller{Name: "otto"}, rbac.Teams{}},
		"an admin":                     {root, nil},
		"an admin who works in a team": {named(root, "speech"), rbac.Teams{"speech"}},
	} {
		if seen := test.caller.Seen(); !slices.Equal(seen, test.seen) || (seen == nil) != (test.seen == nil) {
			t.Errorf("%s: sees %v, want %v", name, seen, test.seen)
		}
	}
	if !(rbac.Teams{rbac.DefaultTeam}).Has("") || (rbac.Teams{}).Has("") || !rbac.Teams(nil).Has("speech") {
		t.Error("what has no team belongs to the first one, and nil means all")
	}
}
