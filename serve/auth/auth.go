// Package auth authenticates and authorizes prediction requests.
//
// Clients on other machines must use TLS and present a token with access to the model's team. Gateways and coordinators
// authenticate with a shared secret (see ProcessSecrets). Local clients need neither TLS nor, while the cluster has only
// one team, a token. A cluster from an earlier release stays open to all clients until an admin closes it. Start with New.
package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
)

// Caller describes a client that is not yet authenticated.
type Caller struct {
	// Local is set for a client on this machine, and Encrypted for a TLS connection.
	Local, Encrypted bool
	// Token is the request's bearer token, if any.
	Token string
}

// Bearer returns the bearer token in an Authorization header, or "" if there is none.
func Bearer(header string) string {
	const scheme = "bearer "
	if len(header) > len(scheme) && strings.EqualFold(header[:len(scheme)], scheme) {
		return strings.TrimSpace(header[len(scheme):])
	}
	return ""
}

// Rules is an authentication policy. A nil *Rules admits every client.
type Rules struct {
	policy   *weirv1.Doors
	visitors map[[sha256.Size]byte]*weirv1.Visitor
}

// Pending is the policy until the real one arrives. It admits every client as Unauthenticated, a visitor that has
// access to no team and should retry.
var (
	Pending         = new(Rules)
	Unauthenticated = protocol.NewVisitor([]string{})
)

// New returns the Rules for a policy, which is nil in a cluster from an earlier release.
func New(policy *weirv1.Doors) *Rules {
	if !policy.GetClosed() {
		return nil
	}
	r := &Rules{policy, make(map[[sha256.Size]byte]*weirv1.Visitor, len(policy.Visitors))}
	for _, v := range policy.Visitors {
		if len(v.Hash) == sha256.Size {
			r.visitors[[sha256.Size]byte(v.Hash)] = v
		}
	}
	return r
}

// Denial is the reason why a client was not admitted.
type Denial struct {
	// NeedsToken is set if a valid token would grant access.
	NeedsToken bool
	Message    string
}

var (
	errTLSRequired   = &Denial{Message: "this cluster requires TLS for requests from other machines; use https:// instead of http://"}
	errTokenRequired = &Denial{true, "a token is required; send it as 'Authorization: Bearer TOKEN' (create one with 'weir token create')"}
	errInvalidToken  = &Denial{true, "invalid token: it was revoked, has expired or belongs to another cluster"}
)

// Admit authenticates a client. It returns the client's access, or the reason for denying it.
func (r *Rules) Admit(c Caller, now time.Time) (*protocol.Visitor, *Denial) {
	switch {
	case r == nil:
		return nil, nil
	case r == Pending:
		return Unauthenticated, nil
	case !c.Local && !c.Encrypted:
		return nil, errTLSRequired
	case c.Token == "" && c.Local && r.policy.OneTeam:
		return nil, nil
	case c.Token == "":
		return nil, errTokenRequired
	case r.IsClusterSecret(c.Token):
		return nil, nil
	}
	token, _, _ := strings.Cut(c.Token, "@") // Commands print tokens as TOKEN@ADDRESSES.
	secret := token[strings.LastIndexByte(token, '.')+1:]
	known := r.visitors[sha256.Sum256([]byte(secret))]
	if known == nil || !strings.Contains(token, "."+known.Id+".") || (known.ExpiresAt != nil && now.After(known.ExpiresAt.AsTime())) {
		return nil, errInvalidToken
	}
	if known.Everywhere {
		return nil, nil
	}
	return protocol.NewVisitor(known.Teams), nil
}

// IsClusterSecret reports whether token is a secret that gateways and coordinators authenticate with. It is always true
// for a nil policy.
func (r *Rules) IsClusterSecret(token string) bool {
	if r == nil {
		return true
	}
	found := 0
	for _, secret := range r.policy.GetSecrets() {
		found |= subtle.ConstantTimeCompare([]byte(secret), []byte(token))
	}
	return found == 1
}

// ProcessSecrets returns the secrets that a serving process accepts, given the policy of the gateways. The first is the
// active secret. If the cluster isolates deployments, the secrets are valid only for processes of the same pool and
// generation (DI2).
func ProcessSecrets(policy *weirv1.Doors, taskID string) []string {
	if !policy.GetPoolSecrets() {
		return policy.GetSecrets()
	}
	const poolParts = 3 // deployment/NAME/GENERATION
	parts := strings.Split(taskID, "/")
	pool := strings.Join(parts[:min(poolParts, len(parts))], "/")
	secrets := make([]string, len(policy.Secrets))
	for i, secret := range policy.Secrets {
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write([]byte(pool))
		secrets[i] = hex.EncodeToString(mac.Sum(nil))
	}
	return secrets
}
