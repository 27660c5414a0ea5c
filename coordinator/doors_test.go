package coordinator

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// rights is a cluster that takes encrypted calls only, and gives people rights.
type rights struct {
	*state.Machine
	t   *testing.T
	now time.Time
}

func newRights(t *testing.T) rights {
	r := rights{state.New(), t, time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	r.apply(&weirv1.Entry{Command: &weirv1.Entry_Trust{Trust: &weirv1.TrustChange{TlsOnly: true}}})
	return r
}

func (r rights) apply(entry *weirv1.Entry) {
	r.t.Helper()
	entry.Format, entry.Time = state.Format, timestamppb.New(r.now)
	if err := r.Apply(r.Index()+1, entry).Err; err != nil {
		r.t.Fatal(err)
	}
}

func (r rights) team(name, member string, right rbac.Right) {
	r.t.Helper()
	r.apply(&weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: &weirv1.AccessChange{
		Change: &weirv1.AccessChange_Team{Team: &weirv1.ChangeTeamRequest{Team: name, Member: member, Right: weirv1.Right(right)}},
	}}})
}

func (r rights) token(token *weirv1.PersonToken, person *weirv1.Person) {
	r.t.Helper()
	token.Hash = []byte(token.Id)
	r.apply(&weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: &weirv1.AccessChange{
		Change: &weirv1.AccessChange_Grant{Grant: &weirv1.TokenGrant{Token: token, Person: person}},
	}}})
}

func TestProgramsBesideAGatewayNeedATokenOnceThereIsASecondTeam(t *testing.T) {
	r := newRights(t)
	for _, step := range []struct {
		team string // which somebody joins
		open bool
	}{{rbac.DefaultTeam, true}, {rbac.Cluster, true}, {"vision", false}} {
		if step.team == "vision" {
			r.team(step.team, "", rbac.None)
		}
		r.team(step.team, "groups=ml", rbac.Submitter)
		if got := doorsOf(r.Machine, nil, r.now).OneTeam; got != step.open {
			t.Errorf("after somebody has joined %s, programs on the machine are let in without a token: %v, want %v", step.team, got, step.open)
		}
	}
}

func TestGatewaysGoByTheRightsOfTokens(t *testing.T) {
	r := newRights(t)
	r.team("vision", "", rbac.None)
	r.team("vision", "groups=ml", rbac.Viewer)
	r.team(rbac.Cluster, "groups=it", rbac.Viewer)
	r.token(&weirv1.PersonToken{Id: "of a group", Person: "anna"}, &weirv1.Person{Name: "anna", Subject: "1", Claims: []string{"groups=ml"}})
	r.token(&weirv1.PersonToken{Id: "of all teams", Person: "bob"}, &weirv1.Person{Name: "bob", Subject: "2", Claims: []string{"groups=it"}})
	r.token(&weirv1.PersonToken{Id: "for one team", Person: "bob", Team: "vision"}, nil)
	r.token(&weirv1.PersonToken{Id: "of nobody's team", Person: "eve"}, &weirv1.Person{Name: "eve"})
	r.token(&weirv1.PersonToken{Id: "over", Person: "anna", ExpiresAt: timestamppb.New(r.now.Add(time.Minute))}, nil)

	doors := doorsOf(r.Machine, nil, r.now.Add(time.Hour))
	want := map[string]*weirv1.Visitor{"of a group": {Teams: []string{"vision"}}, "of all teams": {Everywhere: true}, "for one team": {Teams: []string{"vision"}}}
	if len(doors.Visitors) != len(want) {
		t.Errorf("gateways let in %v", doors.Visitors)
	}
	for _, visitor := range doors.Visitors {
		if w := want[visitor.Id]; w == nil || visitor.Everywhere != w.Everywhere || !slices.Equal(visitor.Teams, w.Teams) {
			t.Errorf("the token %s sees %v", visitor.Id, visitor)
		}
	}
}
