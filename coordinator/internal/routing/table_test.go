package routing

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/serve/traffic"
	"github.com/weir-ml/weir/state"
)

// accessFixture is the state of a TLS-only cluster, with helpers that change its access rules.
type accessFixture struct {
	*state.Machine
	t   *testing.T
	now time.Time
}

func newAccessFixture(t *testing.T) accessFixture {
	r := accessFixture{state.New(), t, time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	r.apply(&weirv1.Entry{Command: &weirv1.Entry_Trust{Trust: &weirv1.TrustChange{TlsOnly: true}}})
	return r
}

func (r accessFixture) apply(entry *weirv1.Entry) {
	r.t.Helper()
	entry.Format, entry.Time = state.Format, timestamppb.New(r.now)
	if err := r.Apply(r.Index()+1, entry).Err; err != nil {
		r.t.Fatal(err)
	}
}

func (r accessFixture) team(name, member string, role rbac.Role) {
	r.t.Helper()
	r.apply(&weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: &weirv1.AccessChange{
		Change: &weirv1.AccessChange_Team{Team: &weirv1.ChangeTeamRequest{Team: name, Member: member, Right: weirv1.Right(role)}},
	}}})
}

func (r accessFixture) token(token *weirv1.PersonToken, user *weirv1.Person) {
	r.t.Helper()
	token.Hash = []byte(token.Id)
	r.apply(&weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: &weirv1.AccessChange{
		Change: &weirv1.AccessChange_Grant{Grant: &weirv1.TokenGrant{Token: token, Person: user}},
	}}})
}

func TestLocalClientsNeedTokenWithSeveralTeams(t *testing.T) {
	r := newAccessFixture(t)
	for _, step := range []struct {
		team string // the team that gets a member
		open bool
	}{{rbac.DefaultTeam, true}, {rbac.Cluster, true}, {"vision", false}} {
		if step.team == "vision" {
			r.team(step.team, "", rbac.None)
		}
		r.team(step.team, "groups=ml", rbac.Submitter)
		if got := AccessRules(r.Machine, nil, r.now).OneTeam; got != step.open {
			t.Errorf("after adding a member to %s: local clients need no token = %v, want %v", step.team, got, step.open)
		}
	}
}

func TestAccessRulesFollowTokenRoles(t *testing.T) {
	r := newAccessFixture(t)
	r.team("vision", "", rbac.None)
	r.team("vision", "groups=ml", rbac.Viewer)
	r.team(rbac.Cluster, "groups=it", rbac.Viewer)
	r.token(&weirv1.PersonToken{Id: "of a group", Person: "anna"}, &weirv1.Person{Name: "anna", Subject: "1", Claims: []string{"groups=ml"}})
	r.token(&weirv1.PersonToken{Id: "of all teams", Person: "bob"}, &weirv1.Person{Name: "bob", Subject: "2", Claims: []string{"groups=it"}})
	r.token(&weirv1.PersonToken{Id: "for one team", Person: "bob", Team: "vision"}, nil)
	r.token(&weirv1.PersonToken{Id: "of nobody's team", Person: "eve"}, &weirv1.Person{Name: "eve"})
	r.token(&weirv1.PersonToken{Id: "over", Person: "anna", ExpiresAt: timestamppb.New(r.now.Add(time.Minute))}, nil)

	policy := AccessRules(r.Machine, nil, r.now.Add(time.Hour))
	want := map[string]*weirv1.Visitor{"of a group": {Teams: []string{"vision"}}, "of all teams": {Everywhere: true}, "for one team": {Teams: []string{"vision"}}}
	if len(policy.Visitors) != len(want) {
		t.Errorf("gateways accept %v", policy.Visitors)
	}
	for _, visitor := range policy.Visitors {
		if w := want[visitor.Id]; w == nil || visitor.Everywhere != w.Everywhere || !slices.Equal(visitor.Teams, w.Teams) {
			t.Errorf("token %s has access %v", visitor.Id, visitor)
		}
	}
}

func TestSummary(t *testing.T) {
	version := func(n uint64) *weirv1.ServedVersion { return &weirv1.ServedVersion{Model: "price", Version: n} }
	rollout := func(share uint32, plan string) *weirv1.Trial {
		return &weirv1.Trial{Version: version(2), Ready: true, Share: share, Plan: plan}
	}
	shadow := rollout(traffic.FullShare, "")
	shadow.Shadow = true
	serving := func(mutate func(d *weirv1.Deployment)) *weirv1.Deployment {
		d := &weirv1.Deployment{Name: "price", Model: "price", Version: 1}
		if mutate != nil {
			mutate(d)
		}
		return d
	}
	for _, c := range []struct {
		d    *weirv1.Deployment
		want string
	}{
		{&weirv1.Deployment{Name: "price", Next: &weirv1.Exchange{Version: version(1)}}, "price is not serving yet: version 1 is loading."},
		{&weirv1.Deployment{Name: "price", Problem: "no room"}, "price is not serving: no room."},
		{serving(nil), "price is serving version 1."},
		{serving(func(d *weirv1.Deployment) { d.Name = "live" }), "live is serving price@1."},
		{serving(func(d *weirv1.Deployment) { d.Next = &weirv1.Exchange{Version: version(2)} }), "price is serving version 1 until version 2 is loaded and replaces it."},
		{serving(func(d *weirv1.Deployment) { d.Trial = &weirv1.Trial{Version: version(2)} }), "price is serving version 1; the candidate, version 2, is loading."},
		{
			serving(func(d *weirv1.Deployment) { d.Trial = rollout(1000, "") }),
			"price is serving version 1; version 2 gets 10% of requests, until you promote it or roll back.",
		},
		{
			serving(func(d *weirv1.Deployment) { d.Trial = rollout(1000, `{"canary":{"steps":[0.1,0.5]}}`) }),
			"price is serving version 1; version 2 gets 10% of requests, in canary step 1 of 2.",
		},
		{
			serving(func(d *weirv1.Deployment) { d.Trial = rollout(5000, `{"test":{"metric":"clicked"}}`) }),
			"price is serving version 1; version 2 gets 50% of requests, in an A/B test of the metric \"clicked\".",
		},
		{serving(func(d *weirv1.Deployment) { d.Trial = shadow }), "price is serving version 1; version 2 shadows 100% of requests."},
		{
			serving(func(d *weirv1.Deployment) {
				d.Digest, d.Trial = "d", rollout(5000, `{"test":{"metric":"clicked"}}`)
				d.Trial.Version.Digest = "d"
			}),
			"price is serving version 1; version 2 gets 50% of requests, in an A/B test of the metric \"clicked\". Both are the same model, so this is an A/A test.",
		},
	} {
		if got := Summarize(c.d); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}
