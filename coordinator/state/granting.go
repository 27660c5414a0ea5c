package state

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/workflow"
)

// maxTokens limits the unexpired tokens of one user.
const maxTokens = 200

func (c change) changeAccess(wanted *weirv1.AccessChange) error {
	switch wanted := wanted.GetChange().(type) {
	case *weirv1.AccessChange_Grant:
		return c.grant(wanted.Grant)
	case *weirv1.AccessChange_RemoveToken:
		return c.removeToken(wanted.RemoveToken)
	case *weirv1.AccessChange_Team:
		return c.changeTeam(wanted.Team)
	case *weirv1.AccessChange_RemovePerson:
		return c.removePerson(wanted.RemovePerson)
	case *weirv1.AccessChange_Buckets:
		if c.Has(RuleScopes) {
			return c.changeBuckets(wanted.Buckets)
		}
	case *weirv1.AccessChange_Audited:
		if wanted.Audited.GetBatch() <= c.state.GetAccess().GetAudit().GetBatch() {
			return fmt.Errorf("%w: the audit log has already advanced past this point", ErrStale)
		}
		c.access().Audit = wanted.Audited
		c.lookup.access = false // The audit mark affects no permissions.
		return nil
	}
	return fmt.Errorf("%w: unknown access change", ErrInvalid)
}

// grant adds a token, and creates its user if the grant includes one.
func (c change) grant(grant *weirv1.TokenGrant) error {
	token, person := grant.GetToken(), grant.GetPerson()
	if token.GetId() == "" || c.Token(token.GetId(), c.now) != nil {
		return fmt.Errorf("%w: a token needs a unique id", ErrInvalid)
	}
	if len(token.Note) > maxNote {
		return fmt.Errorf("%w: the note exceeds the limit of %d bytes", ErrInvalid, maxNote)
	}
	if token.Team != "" && !c.HasTeam(token.Team) {
		return c.noTeam(token.Team)
	}
	if person == nil && !c.KnowsPerson(token.Person) || person != nil && person.Name != token.Person {
		return fmt.Errorf("%w: user %q", ErrNotFound, token.Person)
	}
	if own := func(t *weirv1.PersonToken) bool { return t.Person == token.Person && !isOver(t, c.now) }; howMany(c.state.GetAccess().GetTokens(), own) >= maxTokens {
		return fmt.Errorf("%w: user %s has reached the limit of %d tokens; revoke unused ones", ErrInvalid, token.Person, maxTokens)
	}
	if person != nil {
		if err := c.meet(person, grant.GetTeam(), grant.GetRight()); err != nil {
			return err
		}
	}
	list := c.access()
	list.Tokens = slices.DeleteFunc(list.Tokens, func(t *weirv1.PersonToken) bool { return isOver(t, c.now) })
	token.CreatedAt = c.timestamp()
	i, _ := findToken(list.Tokens, token.Id)
	list.Tokens = slices.Insert(list.Tokens, i, token)
	return nil
}

// upsertUser creates a user, and gives it a role in team if that is not empty. An existing user who signs in again
// keeps their roles, and their claims are refreshed.
func (c change) meet(person *weirv1.Person, team string, right weirv1.Right) error {
	if person.Name == "" || len(person.Name) > maxPersonName || IsClaim(person.Name) {
		return fmt.Errorf("%w: %q is not a valid user name", ErrInvalid, person.Name)
	}
	if team != "" && team != rbac.Cluster && !c.HasTeam(team) {
		return c.noTeam(team)
	}
	if right < 0 || right > weirv1.Right_RIGHT_ADMIN {
		return fmt.Errorf("%w: unknown role %d", ErrInvalid, right)
	}
	people := c.access().People
	i, found := findPerson(people, person.Name)
	switch {
	case !found:
		person.CreatedAt = c.timestamp()
		c.access().People = slices.Insert(people, i, person)
	case person.Subject == "": // Two admins added the same user concurrently.
		return fmt.Errorf("%w: user %s already exists", ErrStale, person.Name)
	case people[i].Subject != "" && (people[i].Subject != person.Subject || people[i].Issuer != person.Issuer):
		return fmt.Errorf("%w: user %s previously signed in with a different identity; ask an admin to remove the user", ErrInvalid, person.Name)
	default:
		people[i].Issuer, people[i].Subject, people[i].Email, people[i].Claims = person.Issuer, person.Subject, person.Email, person.Claims
	}
	if team == "" {
		return nil
	}
	return c.changeTeam(&weirv1.ChangeTeamRequest{Team: team, Member: person.Name, Right: right})
}

func (c change) removeToken(id string) error {
	list := c.access()
	i, found := findToken(list.Tokens, id)
	if !found {
		return fmt.Errorf("%w: token %s", ErrNotFound, id)
	}
	list.Tokens = slices.Delete(list.Tokens, i, i+1)
	return nil
}

func (c change) noTeam(name string) error {
	return &UnknownTeamError{Name: name}
}

// changeTeam creates or removes a team, or changes the role of a member.
func (c change) changeTeam(wanted *weirv1.ChangeTeamRequest) error {
	name, member := wanted.GetTeam(), wanted.GetMember()
	if problem := workflow.CheckBase(name); problem != "" {
		return fmt.Errorf("%w: team %q: %s", ErrInvalid, name, problem)
	}
	teams := c.access().Teams
	i, found := findTeam(teams, name)
	switch {
	case member != "":
		return c.changeMember(wanted)
	case name == rbac.Cluster || name == rbac.DefaultTeam:
		return fmt.Errorf("%w: team %s is built in and cannot be removed", ErrInvalid, name)
	case wanted.Removed && !found:
		return fmt.Errorf("%w: team %s", ErrNotFound, name)
	case wanted.Removed:
		c.access().Teams = slices.Delete(teams, i, i+1)
		c.dropBucketGrants(name)
		c.access().Tokens = slices.DeleteFunc(c.access().Tokens, func(t *weirv1.PersonToken) bool { return t.Team == name })
	case !found:
		c.access().Teams = slices.Insert(teams, i, &weirv1.Team{Name: name, CreatedAt: c.timestamp(), OwnershipRecorded: c.Has(RuleScopes)})
	}
	return nil
}

func (c change) changeMember(wanted *weirv1.ChangeTeamRequest) error {
	name, member, right := wanted.Team, wanted.Member, cmp.Or(wanted.Right, weirv1.Right_RIGHT_SUBMITTER)
	if right < 0 || right > weirv1.Right_RIGHT_ADMIN {
		return fmt.Errorf("%w: unknown role %d", ErrInvalid, right)
	}
	if wanted.Removed {
		right = weirv1.Right_RIGHT_UNSPECIFIED
	}
	person, known := findPerson(c.access().People, member)
	if !known && !IsClaim(member) && !wanted.Removed {
		return fmt.Errorf("%w: user %q does not exist; add the user with 'weir token create --user %s --team %s'", ErrNotFound, member, member, name)
	}
	if name == rbac.Cluster && known && !IsClaim(member) {
		if right < weirv1.Right_RIGHT_ADMIN && c.isLastAdmin(member) {
			return c.lastAdmin(member)
		}
		c.access().People[person].Everywhere = right
		return nil
	}
	i, found := findTeam(c.access().Teams, name)
	if !found {
		if name != rbac.DefaultTeam && name != rbac.Cluster {
			return c.noTeam(name)
		}
		c.access().Teams = slices.Insert(c.access().Teams, i, &weirv1.Team{Name: name, CreatedAt: c.timestamp()})
	}
	team := c.access().Teams[i]
	if right == 0 {
		if team.Members[member] == 0 {
			return fmt.Errorf("%w: %s is not in team %s", ErrNotFound, member, name)
		}
		delete(team.Members, member)
		return nil
	}
	if team.Members == nil {
		team.Members = make(map[string]weirv1.Right)
	}
	team.Members[member] = right
	return nil
}

// isLastAdmin reports whether the user is the only cluster admin.
func (c change) isLastAdmin(name string) bool {
	admin := func(p *weirv1.Person) bool { return p.Everywhere == weirv1.Right_RIGHT_ADMIN }
	others := func(p *weirv1.Person) bool { return admin(p) && p.Name != name }
	i, found := findPerson(c.access().People, name)
	return found && admin(c.access().People[i]) && !slices.ContainsFunc(c.access().People, others)
}

func (c change) lastAdmin(name string) error {
	return fmt.Errorf("%w: %s is the last admin; first add another one with 'weir team set %s NAME admin'", ErrInvalid, name, rbac.Cluster)
}

// removeUser removes a user with their tokens and memberships. The objects that they created stay with their teams.
func (c change) removePerson(name string) error {
	i, found := findPerson(c.access().People, name)
	if !found {
		return fmt.Errorf("%w: user %q", ErrNotFound, name)
	}
	if c.isLastAdmin(name) {
		return c.lastAdmin(name)
	}
	list := c.access()
	list.People = slices.Delete(list.People, i, i+1)
	list.Tokens = slices.DeleteFunc(list.Tokens, func(t *weirv1.PersonToken) bool { return t.Person == name })
	for _, team := range list.Teams {
		delete(team.Members, name)
	}
	return nil
}
