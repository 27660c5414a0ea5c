package state_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func accessChanged(change *weirv1.AccessChange) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: change}}
}

// addUser adds a user with a role in a team, and a token whose secret equals its id.
func addUser(name, team string, role rbac.Role) *weirv1.Entry {
	return accessChanged(&weirv1.AccessChange{Change: &weirv1.AccessChange_Grant{Grant: &weirv1.TokenGrant{
		Token:  &weirv1.PersonToken{Id: name + "1", Hash: []byte(name + "1"), Person: name},
		Person: &weirv1.Person{Name: name}, Team: team, Right: weirv1.Right(role),
	}}})
}

func tokenFor(token *weirv1.PersonToken) *weirv1.Entry {
	return accessChanged(&weirv1.AccessChange{Change: &weirv1.AccessChange_Grant{Grant: &weirv1.TokenGrant{Token: token}}})
}

func teamChanged(team, member string, role rbac.Role) *weirv1.Entry {
	return accessChanged(&weirv1.AccessChange{Change: &weirv1.AccessChange_Team{Team: &weirv1.ChangeTeamRequest{Team: team, Member: member, Right: weirv1.Right(role)}}})
}

func memberRemoved(team, member string) *weirv1.Entry {
	return accessChanged(&weirv1.AccessChange{Change: &weirv1.AccessChange_Team{Team: &weirv1.ChangeTeamRequest{Team: team, Member: member, Removed: true}}})
}

func userRemoved(name string) *weirv1.Entry {
	return accessChanged(&weirv1.AccessChange{Change: &weirv1.AccessChange_RemovePerson{RemovePerson: name}})
}

func wantRejected(t *testing.T, l *log, entry *weirv1.Entry, reason error, words string) {
	t.Helper()
	if err := l.apply(entry).Err; !errors.Is(err, reason) || !strings.Contains(err.Error(), words) {
		t.Errorf("%v: %v, want %v with %q", entry, err, reason, words)
	}
}

func (l *log) authenticate(id string) (rbac.Caller, bool) {
	return l.Directory().Caller(id, []byte(id), l.now)
}

func TestTokenAuthentication(t *testing.T) {
	l := newLog()
	l.mustApply(t, teamChanged("vision", "", 0))
	l.mustApply(t, addUser("anna", "vision", rbac.Operator))
	if anna, ok := l.authenticate("anna1"); !ok || anna.RoleIn("vision") != rbac.Operator || anna.CanView(rbac.DefaultTeam) || anna.ClusterRole != rbac.None {
		t.Errorf("anna authenticates as %+v, %v", anna, ok)
	}
	if _, ok := l.Directory().Caller("anna1", []byte("another"), l.now); ok {
		t.Error("a wrong secret was accepted")
	}
	if _, ok := l.Directory().Caller("anna1", nil, l.now); ok {
		t.Error("an empty secret was accepted")
	}
	wantRejected(t, l, addUser("anna", "vision", rbac.Admin), rules.ErrInvalid, "unique id")
	wantRejected(t, l, addUser("bob", "speech", rbac.Viewer), rules.ErrNotFound, "weir team add speech")
	if l.Directory().HasUser("bob") {
		t.Error("a rejected entry created a user")
	}
	l.mustApply(t, tokenFor(&weirv1.PersonToken{Id: "small", Hash: []byte("small"), Person: "anna", AtMost: weirv1.Right_RIGHT_VIEWER, ExpiresAt: timestamppb.New(l.now.Add(time.Hour))}))
	if small, ok := l.authenticate("small"); !ok || small.RoleIn("vision") != rbac.Viewer {
		t.Errorf("a viewer token authenticates as %+v, %v", small, ok)
	}
	l.now = l.now.Add(time.Hour)
	if _, ok := l.authenticate("small"); ok {
		t.Error("an expired token was accepted")
	}
	wantRejected(t, l, tokenFor(&weirv1.PersonToken{Id: "x", Hash: []byte("x"), Person: "eve"}), rules.ErrNotFound, `"eve"`)
	l.mustApply(t, accessChanged(&weirv1.AccessChange{Change: &weirv1.AccessChange_RemoveToken{RemoveToken: "anna1"}}))
	if _, ok := l.authenticate("anna1"); ok {
		t.Error("a revoked token was accepted")
	}
}

func TestLastAdminCannotBeRemoved(t *testing.T) {
	l := newLog()
	l.mustApply(t, addUser("anna", rbac.Cluster, rbac.Admin))
	wantRejected(t, l, userRemoved("anna"), rules.ErrInvalid, "last admin")
	wantRejected(t, l, teamChanged(rbac.Cluster, "anna", rbac.Viewer), rules.ErrInvalid, "last admin")
	wantRejected(t, l, memberRemoved(rbac.Cluster, "anna"), rules.ErrInvalid, "last admin")
	l.mustApply(t, addUser("bob", "", 0))
	l.mustApply(t, teamChanged(rbac.Cluster, "bob", rbac.Admin))
	l.mustApply(t, teamChanged(rbac.DefaultTeam, "anna", rbac.Viewer))
	l.mustApply(t, userRemoved("anna"))
	if _, ok := l.authenticate("anna1"); ok || l.Directory().HasUser("anna") || len(l.Directory().Teams()) != 2 || len(l.Directory().Teams()[0].Members) != 0 {
		t.Errorf("after her removal anna is still in %v", l.Directory().Teams())
	}
}

func TestClaimsGrantTeamRoles(t *testing.T) {
	l := newLog()
	l.mustApply(t, teamChanged("vision", "", 0))
	l.mustApply(t, teamChanged("vision", "groups=ml", rbac.Submitter))
	l.mustApply(t, teamChanged(rbac.Cluster, "groups=it", rbac.Operator))
	signIn := func(id, subject string, claims ...string) *weirv1.Entry {
		return accessChanged(&weirv1.AccessChange{Change: &weirv1.AccessChange_Grant{Grant: &weirv1.TokenGrant{
			Token:  &weirv1.PersonToken{Id: id, Person: "anna@example.com"},
			Person: &weirv1.Person{Name: "anna@example.com", Issuer: "https://example.com", Subject: subject, Claims: l.Directory().KnownClaims(claims)},
		}}})
	}
	l.mustApply(t, signIn("first", "7", "groups=ml", "groups=it", "locale=de"))
	if anna := l.Directory().Person("anna@example.com"); anna.RoleIn("vision") != rbac.Operator || anna.Roles["vision"] != rbac.Submitter || !anna.HasClusterRole(rbac.Operator) {
		t.Errorf("with both groups: %+v", anna)
	}
	if _, ok := l.Directory().Caller("first", nil, l.now); ok {
		t.Error("a token without a secret was accepted outside a browser session")
	}
	l.mustApply(t, signIn("second", "7", "groups=ml"))
	if anna := l.Directory().Person("anna@example.com"); anna.HasClusterRole(rbac.Viewer) || !anna.HasRole(rbac.Submitter, "vision") {
		t.Errorf("without the second group: %+v", anna)
	}
	wantRejected(t, l, signIn("third", "8"), rules.ErrInvalid, "different identity")
}

func TestUserAndTeamNamesAreValidated(t *testing.T) {
	l := newLog()
	for _, name := range []string{"", "groups=ml", strings.Repeat("a", 101)} {
		wantRejected(t, l, addUser(name, "", 0), rules.ErrInvalid, "not a valid user name")
	}
	for _, name := range []string{"", "anna smith", "--admin", "groups=ml", "anna\n", strings.Repeat("a", 101)} {
		if access.CheckUserName(name) == "" {
			t.Errorf("the user name %q was accepted", name)
		}
	}
	if problem := access.CheckUserName("josé+ci@example.com"); problem != "" {
		t.Error(problem)
	}
	for _, team := range []string{"", "a b", "../x"} {
		wantRejected(t, l, teamChanged(team, "", 0), rules.ErrInvalid, "team")
	}
	wantRejected(t, l, teamChanged(rbac.Cluster, "", 0), rules.ErrInvalid, "built in")
	wantRejected(t, l, memberRemoved(rbac.DefaultTeam, ""), rules.ErrInvalid, "built in")
	wantRejected(t, l, teamChanged(rbac.DefaultTeam, "eve", 0), rules.ErrNotFound, "weir token create --user eve")
}
