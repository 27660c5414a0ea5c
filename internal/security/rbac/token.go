package rbac

import (
	"errors"
	"fmt"
)

// Token is what bounds a token: no more than a right, and in one team alone. The zero value has no bounds.
type Token struct {
	AtMost Right
	Team   string
}

// Make returns the bounds of a token that the caller makes for a person; wanted are those asked for, and held those of the token with which they
// call. So nobody gets by a token what they could not do before: neither from their own, nor from one that they make for somebody who has more
// rights than they have, today or later.
func (c Caller) Make(person string, wanted, held Token) (Token, error) {
	if c.Name == person && c.Name != "" {
		if held.Team != "" && wanted.Team != "" && wanted.Team != held.Team {
			return Token{}, fmt.Errorf("this token is limited to team %s and cannot create tokens for other teams", held.Team)
		}
		if held.Team != "" {
			wanted.Team = held.Team
		}
		if held.AtMost != None && (wanted.AtMost == None || wanted.AtMost > held.AtMost) {
			wanted.AtMost = held.AtMost
		}
		return wanted, nil
	}
	if c.Governs(Admin) {
		return wanted, nil
	}
	if wanted.Team == "" {
		wanted.Team = c.Team
	}
	if !c.May(Admin, wanted.Team) || wanted.Team == Cluster {
		return Token{}, errors.New("only an admin of a user's team can create a token for that user")
	}
	return wanted, nil
}

// MayEnd reports whether the caller may end a token of a person.
func (c Caller) MayEnd(person string, bounds Token) bool {
	return c.Name == person && c.Name != "" || c.Governs(Admin) || bounds.Team != "" && c.May(Admin, bounds.Team)
}
