package rbac

import (
	"cmp"
	"errors"
	"fmt"
)

// TokenScope limits a token to a maximum role and a single team. The zero value imposes no limits.
type TokenScope struct {
	MaxRole Role
	Team    string
}

// NewTokenScope returns the scope of a token that the caller creates for user. wanted is the requested scope, and held
// is the scope of the token used for the call. It prevents privilege escalation, both through the caller's own tokens
// and through a token for a user who has, or later gains, more privileges than the caller.
func (c Caller) NewTokenScope(user string, wanted, held TokenScope) (TokenScope, error) {
	if c.Name == user && c.Name != "" {
		if held.Team != "" && wanted.Team != "" && wanted.Team != held.Team {
			return TokenScope{}, fmt.Errorf("this token is limited to team %s and cannot create tokens for other teams", held.Team)
		}
		wanted.Team = cmp.Or(held.Team, wanted.Team)
		if held.MaxRole != None && (wanted.MaxRole == None || wanted.MaxRole > held.MaxRole) {
			wanted.MaxRole = held.MaxRole
		}
		return wanted, nil
	}
	if c.HasClusterRole(Admin) {
		return wanted, nil
	}
	wanted.Team = cmp.Or(wanted.Team, c.Team)
	if !c.HasRole(Admin, wanted.Team) || wanted.Team == Cluster {
		return TokenScope{}, errors.New("only an admin of a user's team can create a token for that user")
	}
	return wanted, nil
}

// CanRevoke reports whether the caller may revoke a token of user that has the given scope.
func (c Caller) CanRevoke(user string, scope TokenScope) bool {
	return c.Name == user && c.Name != "" || c.HasClusterRole(Admin) || scope.Team != "" && c.HasRole(Admin, scope.Team)
}
