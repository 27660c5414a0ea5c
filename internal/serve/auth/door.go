// Package auth authenticates and authorizes prediction requests.
//
// Callers from other machines encrypt, and have a token of somebody who may see the team of the model. Gateways and coordinators show by a
// secret that they belong to the cluster. Callers on the same machine need neither while there is one team alone. A cluster of an earlier
// release is open to everybody until an admin closes it. Start with New.
package auth

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// Caller is who asks, as far as the connection and the request tell.
type Caller struct {
	// Here is set for callers on this machine, Encrypted for those by TLS.
	Here, Encrypted bool
	// Token is the one that the request has; empty for none.
	Token string
}

// Bearer returns the token in a header Authorization.
func Bearer(header string) string {
	const scheme = "bearer "
	if len(header) > len(scheme) && strings.EqualFold(header[:len(scheme)], scheme) {
		return strings.TrimSpace(header[len(scheme):])
	}
	return ""
}

// Visitor is a caller who was let in, and sees what some teams have. A nil pointer sees everything.
type Visitor struct{ teams []string }

// Sees reports whether the visitor may know what one of these teams has. Without any it is access.DefaultTeam.
func (v *Visitor) Sees(teams ...string) bool {
	if v == nil {
		return true
	}
	if len(teams) == 0 {
		teams = []string{""}
	}
	return slices.ContainsFunc(teams, func(team string) bool { return slices.Contains(v.teams, cmp.Or(team, rbac.DefaultTeam)) })
}

// Teams returns the teams that the visitor sees; nil for all. The caller must not change them.
func (v *Visitor) Teams() []string {
	if v == nil {
		return nil
	}
	return v.teams
}

// Rules say who may come in. A nil pointer lets everybody in.
type Rules struct {
	doors    *weirv1.Doors
	visitors map[[sha256.Size]byte]*weirv1.Visitor
}

// Pending stands in for rules that have not arrived yet. It admits every caller as Unauthenticated, a visitor that sees no
// team and should retry.
var (
	Pending         = new(Rules)
	Unauthenticated = &Visitor{teams: []string{}}
)

// New returns the rules of a cluster; doors may be nil, as those of earlier releases are.
func New(doors *weirv1.Doors) *Rules {
	if !doors.GetClosed() {
		return nil
	}
	r := &Rules{doors, make(map[[sha256.Size]byte]*weirv1.Visitor, len(doors.Visitors))}
	for _, v := range doors.Visitors {
		if len(v.Hash) == sha256.Size {
			r.visitors[[sha256.Size]byte(v.Hash)] = v
		}
	}
	return r
}

// Refusal says why somebody may not come in.
type Refusal struct {
	// Unknown is set if a valid token would help.
	Unknown bool
	Message string
}

var (
	errPlain = &Refusal{Message: "this cluster requires TLS for requests from other machines; use https:// instead of http://"}
	errNone  = &Refusal{true, "a token is required; send it as 'Authorization: Bearer TOKEN' (create one with 'weir token create')"}
	errWrong = &Refusal{true, "invalid token: it was revoked, has expired or belongs to another cluster"}
)

// Admit returns who asks, or why they may not.
func (r *Rules) Admit(c Caller, now time.Time) (*Visitor, *Refusal) {
	switch {
	case r == nil:
		return nil, nil
	case r == Pending:
		return Unauthenticated, nil
	case !c.Here && !c.Encrypted:
		return nil, errPlain
	case c.Token == "" && c.Here && r.doors.OneTeam:
		return nil, nil
	case c.Token == "":
		return nil, errNone
	case r.Belongs(c.Token):
		return nil, nil
	}
	secret := c.Token[strings.LastIndexByte(c.Token, '.')+1:]
	known := r.visitors[sha256.Sum256([]byte(secret))]
	if known == nil || !strings.Contains(c.Token, "."+known.Id+".") || known.ExpiresAt != nil && now.After(known.ExpiresAt.AsTime()) {
		return nil, errWrong
	}
	if known.Everywhere {
		return nil, nil
	}
	return &Visitor{known.Teams}, nil
}

// Belongs reports whether a token is the secret by which gateways and coordinators know each other.
func (r *Rules) Belongs(token string) bool {
	if r == nil {
		return true
	}
	found := 0
	for _, secret := range r.doors.GetSecrets() {
		found |= subtle.ConstantTimeCompare([]byte(secret), []byte(token))
	}
	return found == 1
}
