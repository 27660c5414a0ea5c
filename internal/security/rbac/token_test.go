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
		caller                       rbac.Caller
		user                         string
		requested, callerScope, want bounds
		wantErr                      bool
	}{
		"own token":                               {caller: anna, user: "anna"},
		"own token with a narrower scope":         {caller: anna, user: "anna", requested: bounds{rbac.Viewer, "vision"}, want: bounds{rbac.Viewer, "vision"}},
		"the held scope is inherited":             {caller: anna, user: "anna", callerScope: bounds{rbac.Viewer, "vision"}, want: bounds{rbac.Viewer, "vision"}},
		"held scope is for another team":          {caller: lead, user: "lead", callerScope: bounds{Team: "vision"}, requested: bounds{Team: "speech"}, wantErr: true},
		"for a colleague, without being an admin": {caller: anna, user: "lead", wantErr: true},
		"by a team admin, limited to the team":    {caller: lead, user: "anna", want: bounds{Team: "vision"}},
		"by the admin of another team":            {caller: lead, user: "anna", requested: bounds{Team: "speech"}, wantErr: true},
		"cluster-wide, by a team admin":           {caller: lead, user: "anna", requested: bounds{Team: rbac.Cluster}, wantErr: true},
		"by an admin of the cluster":              {caller: root, user: "anna", requested: bounds{rbac.Viewer, ""}, want: bounds{rbac.Viewer, ""}},
		"with the cluster secret":                 {caller: rbac.Caller{ClusterRole: rbac.Admin}, user: "anna"},
		"anonymous caller and empty user":         {caller: rbac.Caller{}, user: "", wantErr: true},
	} {
		got, err := test.caller.NewTokenScope(test.user, test.requested, test.callerScope)
		if (err != nil) != test.wantErr || got != test.want {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	if anna.CanRevoke("lead", bounds{}) || lead.CanRevoke("anna", bounds{}) || !lead.CanRevoke("anna", bounds{Team: "vision"}) || !anna.CanRevoke("anna", bounds{}) || !root.CanRevoke("anna", bounds{}) {
		t.Error("a token must be revocable only by its user and by admins who could create it")
	}
}
