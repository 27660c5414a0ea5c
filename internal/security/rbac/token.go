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

// NewTokenScope returns the scope of a token that the caller creates for user. requested is the desired scope, and
// callerScope is the scope of the token used for the call. It prevents privilege escalation, both through the caller's
// own tokens and through a token for a user who has, or later gains, more privileges than the caller.
func (c Caller) NewTokenScope(user string, requested, callerScope TokenScope) (TokenScope, error) {
	if c.Name == user && c.Name != "" {
		if callerScope.Team != "" && requested.Team != "" && requested.Team != callerScope.Team {
			return TokenScope{}, fmt.Errorf("this token is limited to team %s and cannot create tokens for other teams", callerScope.Team)
		}
		requested.Team = cmp.Or(callerScope.Team, requested.Team)
		if callerScope.MaxRole != None && (requested.MaxRole == None || requested.MaxRole > callerScope.MaxRole) {
			requested.MaxRole = callerScope.MaxRole
		}
		return requested, nil
	}
	if c.HasClusterRole(Admin) {
		return requested, nil
	}
	requested.Team = cmp.Or(requested.Team, c.Team)
	if !c.HasRole(Admin, requested.Team) || requested.Team == Cluster {
		return TokenScope{}, errors.New("only an admin of a user's team can create a token for that user")
	}
	return requested, nil
}

// CanRevoke reports whether the caller may revoke a token of user that has the given scope.
func (c Caller) CanRevoke(user string, scope TokenScope) bool {
	return (c.Name == user && c.Name != "") || c.HasClusterRole(Admin) || (scope.Team != "" && c.HasRole(Admin, scope.Team))
}
