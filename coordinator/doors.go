package coordinator

import (
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// Gateways and serving processes answer without the coordinators, so they are told beforehand who may ask them: see package door.

// servingSecrets are those by which gateways, serving processes and coordinators know each other; the first one is in use.
func (c *Coordinator) servingSecrets() (secrets []string) {
	for _, secret := range c.ring.counting() {
		secrets = append(secrets, derive(secret, "serving"))
	}
	return secrets
}

// doorsOf says who may ask gateways. Tokens that are over are left out.
func doorsOf(m *state.Machine, secrets []string, now time.Time) *weirv1.Doors {
	known := m.Access()
	doors := &weirv1.Doors{Closed: known.GetTlsOnly(), Secrets: secrets, OneTeam: !state.SeveralTeams(known)}
	if !doors.Closed {
		return doors
	}
	for _, token := range known.GetTokens() {
		if m.Token(token.Id, now) == nil {
			continue
		}
		who := m.Bearer(token)
		visitor := &weirv1.Visitor{Id: token.Id, Hash: token.Hash, ExpiresAt: token.ExpiresAt, Everywhere: who.Governs(rbac.Viewer)}
		if !visitor.Everywhere {
			visitor.Teams = who.Teams()
		}
		if visitor.Everywhere || len(visitor.Teams) > 0 {
			doors.Visitors = append(doors.Visitors, visitor)
		}
	}
	return doors
}

// doorsOfProcesses is what serving processes have to know: people ask them through gateways.
func (t *term) doorsOfProcesses() *weirv1.Doors {
	var doors *weirv1.Doors
	t.store.view(func(m *state.Machine) { doors = doorsOf(m, t.servingSecrets(), time.Now()) })
	doors.Visitors = nil
	return doors
}

// ServingToken returns what opens gateways for whoever has a token of people, which is that, or the secret of the cluster.
func ServingToken(token string) string {
	if _, err := pki.ParseToken(token); err == nil {
		return token
	}
	return derive(token, "serving")
}
