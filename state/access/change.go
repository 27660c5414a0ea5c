package access

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// maxTokens limits the unexpired tokens of one user.
const maxTokens = 200

// Apply changes a token, user, team or bucket grant, or advances the audit mark.
func (c Change) Apply(change *weirv1.AccessChange) error {
	switch request := change.GetChange().(type) {
	case *weirv1.AccessChange_Grant:
		return c.grant(request.Grant)
	case *weirv1.AccessChange_RemoveToken:
		return c.removeToken(request.RemoveToken)
	case *weirv1.AccessChange_Team:
		return c.changeTeam(request.Team)
	case *weirv1.AccessChange_RemovePerson:
		if err := c.removeUser(request.RemovePerson); err != nil || !change.RevokesJoinTokens || !c.Has(rules.Chains) {
			return err
		}
		list := c.edit()
		list.JoinTokens = slices.DeleteFunc(list.JoinTokens, func(t *weirv1.JoinToken) bool { return t.CreatedBy == request.RemovePerson })
		return nil
	case *weirv1.AccessChange_Buckets:
		if c.Has(rules.Scopes) {
			return c.changeBuckets(request.Buckets)
		}
	case *weirv1.AccessChange_Audited:
		if request.Audited.GetBatch() <= c.state.GetAccess().GetAudit().GetBatch() {
			return fmt.Errorf("%w: the audit log has already advanced past this point", rules.ErrStale)
		}
		c.edit().Audit = request.Audited
		*c.Changed = false // The audit mark affects no permissions.
		return nil
	}
	return fmt.Errorf("%w: unknown access change", rules.ErrInvalid)
}

// grant adds a token, and creates its user if the grant includes one.
func (c Change) grant(grant *weirv1.TokenGrant) error {
	token, user := grant.GetToken(), grant.GetPerson()
	if token.GetId() == "" || c.Token(token.GetId(), c.Now) != nil {
		return fmt.Errorf("%w: a token needs a unique id", rules.ErrInvalid)
	}
	if len(token.Note) > rules.MaxNote {
		return fmt.Errorf("%w: the note exceeds the limit of %d bytes", rules.ErrInvalid, rules.MaxNote)
	}
	if token.Team != "" && !c.HasTeam(token.Team) {
		return &UnknownTeamError{Name: token.Team}
	}
	if (user == nil && !c.HasUser(token.Person)) || (user != nil && user.Name != token.Person) {
		return fmt.Errorf("%w: user %q", rules.ErrNotFound, token.Person)
	}
	isOwnToken := func(t *weirv1.PersonToken) bool { return t.Person == token.Person && !isExpired(t, c.Now) }
	if rules.CountFunc(c.state.GetAccess().GetTokens(), isOwnToken) >= maxTokens {
		return fmt.Errorf("%w: user %s has reached the limit of %d tokens; revoke unused ones", rules.ErrInvalid, token.Person, maxTokens)
	}
	if user != nil {
		if err := c.upsertUser(user, grant.GetTeam(), grant.GetRight()); err != nil {
			return err
		}
	}
	list := c.edit()
	cutoff := purgeTime(c, list.Tokens)
	list.Tokens = slices.DeleteFunc(list.Tokens, func(t *weirv1.PersonToken) bool {
		return isExpired(t, cutoff) || (t.Id == token.Id && isExpired(t, c.Now))
	})
	token.CreatedAt = c.Timestamp()
	i, _ := findToken(list.Tokens, token.Id)
	list.Tokens = slices.Insert(list.Tokens, i, token)
	return nil
}

// upsertUser creates a user, and gives it a role in team if that is not empty. An existing user who signs in again
// keeps their roles, and their claims are refreshed.
func (c Change) upsertUser(user *weirv1.Person, team string, role weirv1.Right) error {
	if user.Name == "" || len(user.Name) > maxUserName || IsClaim(user.Name) {
		return fmt.Errorf("%w: %q is not a valid user name", rules.ErrInvalid, user.Name)
	}
	if team != "" && team != rbac.Cluster && !c.HasTeam(team) {
		return &UnknownTeamError{Name: team}
	}
	if role < 0 || role > weirv1.Right_RIGHT_ADMIN {
		return fmt.Errorf("%w: unknown role %d", rules.ErrInvalid, role)
	}
	people := c.edit().People
	i, found := findUser(people, user.Name)
	switch {
	case !found:
		user.CreatedAt = c.Timestamp()
		c.edit().People = slices.Insert(people, i, user)
	case user.Subject == "": // Two admins added the same user concurrently.
		return fmt.Errorf("%w: user %s already exists", rules.ErrStale, user.Name)
	case people[i].Subject != "" && (people[i].Subject != user.Subject || people[i].Issuer != user.Issuer):
		return fmt.Errorf("%w: user %s previously signed in with a different identity; ask an admin to remove the user", rules.ErrInvalid, user.Name)
	default:
		people[i].Issuer, people[i].Subject, people[i].Email, people[i].Claims = user.Issuer, user.Subject, user.Email, user.Claims
	}
	if team == "" {
		return nil
	}
	return c.changeTeam(&weirv1.ChangeTeamRequest{Team: team, Member: user.Name, Right: role})
}

func (c Change) removeToken(id string) error {
	list := c.edit()
	if i := slices.IndexFunc(list.JoinTokens, func(t *weirv1.JoinToken) bool { return t.Id == id }); i >= 0 && c.Has(rules.RevokedJoinTokens) {
		list.JoinTokens = slices.Delete(list.JoinTokens, i, i+1)
		return nil
	}
	i, found := findToken(list.Tokens, id)
	if !found {
		return fmt.Errorf("%w: token %s", rules.ErrNotFound, id)
	}
	list.Tokens = slices.Delete(list.Tokens, i, i+1)
	return nil
}

// changeTeam creates or removes a team, or changes the role of a member.
func (c Change) changeTeam(request *weirv1.ChangeTeamRequest) error {
	name, member := request.GetTeam(), request.GetMember()
	if problem := workflow.CheckBase(name); problem != "" {
		return fmt.Errorf("%w: team %q: %s", rules.ErrInvalid, name, problem)
	}
	teams := c.edit().Teams
	i, found := FindTeam(teams, name)
	switch {
	case member != "":
		return c.changeMember(request)
	case name == rbac.Cluster || name == rbac.DefaultTeam:
		return fmt.Errorf("%w: team %s is built in and cannot be removed", rules.ErrInvalid, name)
	case request.Removed && !found:
		return fmt.Errorf("%w: team %s", rules.ErrNotFound, name)
	case request.Removed:
		c.edit().Teams = slices.Delete(teams, i, i+1)
		c.TeamRemoved(name)
		c.dropBucketGrants(name)
		c.edit().Tokens = slices.DeleteFunc(c.edit().Tokens, func(t *weirv1.PersonToken) bool { return t.Team == name })
	case !found:
		c.edit().Teams = slices.Insert(teams, i, &weirv1.Team{Name: name, CreatedAt: c.Timestamp(), OwnershipRecorded: c.Has(rules.Scopes)})
	}
	return nil
}

func (c Change) changeMember(request *weirv1.ChangeTeamRequest) error {
	name := request.Team
	member := request.Member
	role := cmp.Or(request.Right, weirv1.Right_RIGHT_SUBMITTER)
	if role < 0 || role > weirv1.Right_RIGHT_ADMIN {
		return fmt.Errorf("%w: unknown role %d", rules.ErrInvalid, role)
	}
	if request.Removed {
		role = weirv1.Right_RIGHT_UNSPECIFIED
	}
	user, known := findUser(c.edit().People, member)
	if !known && !IsClaim(member) && !request.Removed {
		return fmt.Errorf("%w: user %q does not exist; add the user with 'weir token create --user %s --team %s'", rules.ErrNotFound, member, member, name)
	}
	if name == rbac.Cluster && known && !IsClaim(member) {
		if role < weirv1.Right_RIGHT_ADMIN && c.isLastAdmin(member) {
			return c.lastAdminError(member)
		}
		c.edit().People[user].Everywhere = role
		return nil
	}
	i, found := FindTeam(c.edit().Teams, name)
	if !found {
		if name != rbac.DefaultTeam && name != rbac.Cluster {
			return &UnknownTeamError{Name: name}
		}
		c.edit().Teams = slices.Insert(c.edit().Teams, i, &weirv1.Team{Name: name, CreatedAt: c.Timestamp()})
	}
	team := c.edit().Teams[i]
	if role == 0 {
		if team.Members[member] == 0 {
			return fmt.Errorf("%w: %s is not in team %s", rules.ErrNotFound, member, name)
		}
		delete(team.Members, member)
		return nil
	}
	if team.Members == nil {
		team.Members = make(map[string]weirv1.Right)
	}
	team.Members[member] = role
	return nil
}

// isLastAdmin reports whether the user is the only cluster admin.
func (c Change) isLastAdmin(name string) bool {
	isAdmin := func(p *weirv1.Person) bool { return p.Everywhere == weirv1.Right_RIGHT_ADMIN }
	isOtherAdmin := func(p *weirv1.Person) bool { return isAdmin(p) && p.Name != name }
	i, found := findUser(c.edit().People, name)
	return found && isAdmin(c.edit().People[i]) && !slices.ContainsFunc(c.edit().People, isOtherAdmin)
}

func (c Change) lastAdminError(name string) error {
	return fmt.Errorf("%w: %s is the last admin; first add another one with 'weir team set %s NAME admin'", rules.ErrInvalid, name, rbac.Cluster)
}

// removeUser removes a user with their tokens and memberships. The objects that they created stay with their teams.
func (c Change) removeUser(name string) error {
	i, found := findUser(c.edit().People, name)
	if !found {
		return fmt.Errorf("%w: user %q", rules.ErrNotFound, name)
	}
	if c.isLastAdmin(name) {
		return c.lastAdminError(name)
	}
	list := c.edit()
	list.People = slices.Delete(list.People, i, i+1)
	list.Tokens = slices.DeleteFunc(list.Tokens, func(t *weirv1.PersonToken) bool { return t.Person == name })
	for _, team := range list.Teams {
		delete(team.Members, name)
	}
	return nil
}
