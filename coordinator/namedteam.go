package coordinator

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// actFor returns the caller acting for the team that a call names, if the team exists and the rule allows the call.
//
// A caller without a cluster-wide role gets the same error for a missing team as for a foreign one. For the others, the
// team must exist only where it scopes the call: they can still list and create teams, and a coordinator that inherits
// WEIR_TEAM can still call its peers.
func (c *Coordinator) actFor(caller rbac.Caller, team, method string, r rule) (rbac.Caller, error) {
	caller, denied := caller.For(team)
	scoped := r.scope == ofOwnTeam || r.scope == ofItsTeam && method != weirv1.Control_ChangeTeam_FullMethodName
	var missing bool
	var nearest, hint string
	if team != "" {
		c.store.view(func(m *state.Machine) {
			if missing = scoped && !m.HasTeam(team); !missing && denied == nil {
				return
			}
			if nearest = m.NearestTeam(team, caller); nearest != "" {
				hint = fmt.Sprintf(" (did you mean %q?)", nearest)
			}
		})
	}
	switch {
	case denied != nil:
		return caller, status.Error(codes.PermissionDenied, denied.Error()+hint)
	case missing:
		return caller, status.Error(codes.NotFound, (&state.UnknownTeamError{Name: team, Nearest: nearest}).Error())
	}
	if err := r.allows(caller); err != nil {
		return caller, status.Error(codes.PermissionDenied, err.Error())
	}
	return caller, nil
}

// suggestTeam adds the nearest name that the caller may see to the error for an unknown team. Other errors are unchanged.
func (t *term) suggestTeam(err error) error {
	var unknown *state.UnknownTeamError
	if t.caller == nil || !errors.As(err, &unknown) {
		return err
	}
	suggested := &state.UnknownTeamError{Name: unknown.Name}
	t.store.store.view(func(m *state.Machine) { suggested.Nearest = m.NearestTeam(unknown.Name, *t.caller) })
	return suggested
}
