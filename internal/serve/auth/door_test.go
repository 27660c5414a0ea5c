package auth_test

import (
	"crypto/sha256"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/serve/auth"
)

func TestWhoMayAsk(t *testing.T) {
	now := time.Now()
	hash := func(secret string) []byte { sum := sha256.Sum256([]byte(secret)); return sum[:] }
	doors := &weirv1.Doors{Closed: true, OneTeam: true, Secrets: []string{"gate"}, Visitors: []*weirv1.Visitor{
		{Id: "a", Hash: hash("anna"), Teams: []string{"vision"}},
		{Id: "b", Hash: hash("bert"), Everywhere: true},
		{Id: "c", Hash: hash("late"), Everywhere: true, ExpiresAt: timestamppb.New(now.Add(-time.Second))},
	}}
	several := &weirv1.Doors{Closed: true}
	for _, test := range []struct {
		name   string
		doors  *weirv1.Doors
		caller auth.Caller
		sees   []string
		denied bool
	}{
		{"a cluster of an earlier release answers everybody", nil, auth.Caller{}, []string{"vision", "speech"}, false},
		{"in clear from another machine", doors, auth.Caller{Token: "x.b.bert"}, nil, true},
		{"without a token", doors, auth.Caller{Encrypted: true}, nil, true},
		{"on the machine, with one team", doors, auth.Caller{Here: true}, []string{"vision", "speech"}, false},
		{"on the machine, with several teams", several, auth.Caller{Here: true}, nil, true},
		{"somebody of a team", doors, auth.Caller{Encrypted: true, Token: "x.a.anna"}, []string{"vision"}, false},
		{"the secret of one with the name of another", doors, auth.Caller{Encrypted: true, Token: "x.a.bert"}, nil, true},
		{"an admin", doors, auth.Caller{Encrypted: true, Token: "x.b.bert"}, []string{"vision", "speech"}, false},
		{"a token that is over", doors, auth.Caller{Encrypted: true, Token: "x.c.late"}, nil, true},
		{"a coordinator", doors, auth.Caller{Encrypted: true, Token: "gate"}, []string{"vision", "speech"}, false},
	} {
		visitor, refusal := auth.New(test.doors).Admit(test.caller, now)
		if (refusal != nil) != test.denied {
			t.Errorf("%s: %v", test.name, refusal)
			continue
		}
		for _, team := range []string{"vision", "speech"} {
			want := false
			for _, seen := range test.sees {
				want = want || seen == team
			}
			if refusal == nil && visitor.Sees(team) != want {
				t.Errorf("%s: sees what team %s has: %v", test.name, team, !want)
			}
		}
	}
	if auth.New(several).Belongs("") || !auth.New(doors).Belongs("gate") || !auth.New(nil).Belongs("") {
		t.Error("only who knows the secret belongs to a closed cluster")
	}
}
