package auth_test

import (
	"crypto/sha256"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/auth"
)

func TestAdmit(t *testing.T) {
	now := time.Now()
	hash := func(secret string) []byte { sum := sha256.Sum256([]byte(secret)); return sum[:] }
	policy := &weirv1.Doors{Closed: true, OneTeam: true, Secrets: []string{"gate"}, Visitors: []*weirv1.Visitor{
		{Id: "a", Hash: hash("anna"), Teams: []string{"vision"}},
		{Id: "b", Hash: hash("bert"), Everywhere: true},
		{Id: "c", Hash: hash("late"), Everywhere: true, ExpiresAt: timestamppb.New(now.Add(-time.Second))},
	}}
	multiTeam := &weirv1.Doors{Closed: true}
	for _, test := range []struct {
		name         string
		policy       *weirv1.Doors
		caller       auth.Caller
		visibleTeams []string
		denied       bool
	}{
		{"a cluster of an earlier release admits all clients", nil, auth.Caller{}, []string{"vision", "speech"}, false},
		{"from another machine without TLS", policy, auth.Caller{Token: "x.b.bert"}, nil, true},
		{"without a token", policy, auth.Caller{Encrypted: true}, nil, true},
		{"on the machine, with one team", policy, auth.Caller{Local: true}, []string{"vision", "speech"}, false},
		{"on the machine, with several teams", multiTeam, auth.Caller{Local: true}, nil, true},
		{"a team member", policy, auth.Caller{Encrypted: true, Token: "x.a.anna"}, []string{"vision"}, false},
		{"a token as it is printed", policy, auth.Caller{Encrypted: true, Token: "x.a.anna@10.0.0.1:7070"}, []string{"vision"}, false},
		{"one token's secret with another's id", policy, auth.Caller{Encrypted: true, Token: "x.a.bert"}, nil, true},
		{"an admin", policy, auth.Caller{Encrypted: true, Token: "x.b.bert"}, []string{"vision", "speech"}, false},
		{"an expired token", policy, auth.Caller{Encrypted: true, Token: "x.c.late"}, nil, true},
		{"a coordinator", policy, auth.Caller{Encrypted: true, Token: "gate"}, []string{"vision", "speech"}, false},
	} {
		visitor, denial := auth.New(test.policy).Admit(test.caller, now)
		if (denial != nil) != test.denied {
			t.Errorf("%s: %v", test.name, denial)
			continue
		}
		for _, team := range []string{"vision", "speech"} {
			want := false
			for _, seen := range test.visibleTeams {
				want = want || seen == team
			}
			if denial == nil && visitor.Sees(team) != want {
				t.Errorf("%s: access to team %s is %v", test.name, team, !want)
			}
		}
	}
	if auth.New(multiTeam).IsClusterSecret("") || !auth.New(policy).IsClusterSecret("gate") || !auth.New(nil).IsClusterSecret("") {
		t.Error("IsClusterSecret must accept only the secret in a closed cluster, and anything in an open one")
	}
}
