package rbac_test

import (
	"testing"

	"github.com/weir-ml/weir/internal/security/rbac"
)

func TestTokenCreationCannotEscalatePrivileges(t *testing.T) {
	root := rbac.Caller{Name: "root", ClusterRole: rbac.Admin}
	lead := rbac.Caller{Name: "lead", Team: "vision", Roles: map[string]rbac.Role{"vision": rbac.Admin, "speech": rbac.Submitter}}
	anna := rbac.Caller{Name: "anna", Team: "vision", Roles: map[string]rbac.Role{"vision": rbac.Operator}}
	type bounds = rbac.TokenScope
	for name, test := range map[string]struct {
		caller             rbac.Caller
		person             string
		wanted, held, made bounds
		wantErr            bool
	}{
		"own token":                               {caller: anna, person: "anna"},
		"own token with a narrower scope":         {caller: anna, person: "anna", wanted: bounds{rbac.Viewer, "vision"}, made: bounds{rbac.Viewer, "vision"}},
		"the held scope is inherited":             {caller: anna, person: "anna", held: bounds{rbac.Viewer, "vision"}, made: bounds{rbac.Viewer, "vision"}},
		"held scope is for another team":          {caller: lead, person: "lead", held: bounds{Team: "vision"}, wanted: bounds{Team: "speech"}, wantErr: true},
		"for a colleague, without being an admin": {caller: anna, person: "lead", wantErr: true},
		"by a team admin, limited to the team":    {caller: lead, person: "anna", made: bounds{Team: "vision"}},
		"by the admin of another team":            {caller: lead, person: "anna", wanted: bounds{Team: "speech"}, wantErr: true},
		"cluster-wide, by a team admin":           {caller: lead, person: "anna", wanted: bounds{Team: rbac.Cluster}, wantErr: true},
		"by an admin of the cluster":              {caller: root, person: "anna", wanted: bounds{rbac.Viewer, ""}, made: bounds{rbac.Viewer, ""}},
		"with the cluster secret":                 {caller: rbac.Caller{ClusterRole: rbac.Admin}, person: "anna"},
		"anonymous caller and empty user":         {caller: rbac.Caller{}, person: "", wantErr: true},
	} {
		got, err := test.caller.NewTokenScope(test.person, test.wanted, test.held)
		if (err != nil) != test.wantErr || got != test.made {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	if anna.CanRevoke("lead", bounds{}) || lead.CanRevoke("anna", bounds{}) || !lead.CanRevoke("anna", bounds{Team: "vision"}) || !anna.CanRevoke("anna", bounds{}) || !root.CanRevoke("anna", bounds{}) {
		t.Error("a token must be revocable only by its user and by admins who could create it")
	}
}
