package rbac_test

import (
	"testing"

	"github.com/weir-ml/weir/internal/security/rbac"
)

func TestNobodyGainsByMakingTokens(t *testing.T) {
	root := rbac.Caller{Name: "root", Everywhere: rbac.Admin}
	lead := rbac.Caller{Name: "lead", Team: "vision", Rights: map[string]rbac.Right{"vision": rbac.Admin, "speech": rbac.Submitter}}
	anna := rbac.Caller{Name: "anna", Team: "vision", Rights: map[string]rbac.Right{"vision": rbac.Operator}}
	type bounds = rbac.Token
	for name, test := range map[string]struct {
		caller             rbac.Caller
		person             string
		wanted, held, made bounds
		refused            bool
	}{
		"one's own":                                      {caller: anna, person: "anna"},
		"a smaller one of one's own":                     {caller: anna, person: "anna", wanted: bounds{rbac.Viewer, "vision"}, made: bounds{rbac.Viewer, "vision"}},
		"from a small one to a large one":                {caller: anna, person: "anna", held: bounds{rbac.Viewer, "vision"}, made: bounds{rbac.Viewer, "vision"}},
		"from a small one to another team":               {caller: lead, person: "lead", held: bounds{Team: "vision"}, wanted: bounds{Team: "speech"}, refused: true},
		"for a colleague, without being an admin":        {caller: anna, person: "lead", refused: true},
		"by the admin of a team, good there alone":       {caller: lead, person: "anna", made: bounds{Team: "vision"}},
		"by the admin of another team":                   {caller: lead, person: "anna", wanted: bounds{Team: "speech"}, refused: true},
		"over the cluster by the admin of a team":        {caller: lead, person: "anna", wanted: bounds{Team: rbac.Cluster}, refused: true},
		"by an admin of the cluster":                     {caller: root, person: "anna", wanted: bounds{rbac.Viewer, ""}, made: bounds{rbac.Viewer, ""}},
		"by whoever has the secret, who is no person":    {caller: rbac.Caller{Everywhere: rbac.Admin}, person: "anna"},
		"by nobody in particular for one without a name": {caller: rbac.Caller{}, person: "", refused: true},
	} {
		made, err := test.caller.Make(test.person, test.wanted, test.held)
		if (err != nil) != test.refused || made != test.made {
			t.Errorf("%s: %+v, %v", name, made, err)
		}
	}
	if anna.MayEnd("lead", bounds{}) || lead.MayEnd("anna", bounds{}) || !lead.MayEnd("anna", bounds{Team: "vision"}) || !anna.MayEnd("anna", bounds{}) || !root.MayEnd("anna", bounds{}) {
		t.Error("tokens are ended by their persons and by those who could have made them")
	}
}
