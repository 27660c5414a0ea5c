package state

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"google.golang.org/protobuf/proto"
)

// People have rights in teams, and tokens by which a cluster knows them. A team may have a claim such as "groups=ml" in the place of a person: it
// stands for everybody whom the provider of identities gives that claim.

const maxPersonName = 100

func findToken(list []*weirv1.PersonToken, id string) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(t *weirv1.PersonToken, id string) int { return cmp.Compare(t.Id, id) })
}

func findPerson(list []*weirv1.Person, name string) (int, bool) {
	return slices.BinarySearchFunc(list, name, func(p *weirv1.Person, name string) int { return cmp.Compare(p.Name, name) })
}

func findTeam(list []*weirv1.Team, name string) (int, bool) {
	return slices.BinarySearchFunc(list, name, func(t *weirv1.Team, name string) int { return cmp.Compare(t.Name, name) })
}

// Caller returns who may call with the token that has this id and hash. There is none if it was removed or its time is over.
func (m *Machine) Caller(id string, hash []byte, now time.Time) (caller rbac.Caller, ok bool) {
	token := m.Token(id, now)
	// The hash of a secret that nobody can guess: how long it takes to compare tells nothing.
	if token == nil || len(hash) == 0 || !bytes.Equal(token.Hash, hash) {
		return rbac.Caller{}, false
	}
	return m.Bearer(token), true
}

// Token returns a token that is good, or nil. It belongs to the state.
func (m *Machine) Token(id string, now time.Time) *weirv1.PersonToken {
	tokens := m.state.GetAccess().GetTokens()
	if i, found := findToken(tokens, id); found && !isOver(tokens[i], now) {
		return tokens[i]
	}
	return nil
}

func isOver(token *weirv1.PersonToken, now time.Time) bool {
	return token.ExpiresAt != nil && !now.Before(token.ExpiresAt.AsTime())
}

// Bearer returns what a token lets its person do.
func (m *Machine) Bearer(token *weirv1.PersonToken) rbac.Caller {
	return m.Person(token.GetPerson()).Limited(rbac.Right(token.GetAtMost()), token.GetTeam())
}

// Person returns somebody with all their rights; one who is not known has none.
func (m *Machine) Person(name string) rbac.Caller {
	caller := rbac.Caller{Name: name, Rights: make(map[string]rbac.Right)}
	var claims []string
	if i, found := findPerson(m.state.GetAccess().GetPeople(), name); found {
		person := m.state.Access.People[i]
		caller.Everywhere, claims = rbac.Right(person.Everywhere), person.Claims
	}
	for _, team := range m.state.GetAccess().GetTeams() {
		right := team.Members[name]
		for _, claim := range claims {
			right = max(right, team.Members[claim])
		}
		if team.Name == rbac.Cluster {
			caller.Everywhere = max(caller.Everywhere, rbac.Right(right))
		} else if right > 0 {
			caller.Rights[team.Name] = rbac.Right(right)
		}
	}
	return caller
}

// AdminCanEnter reports whether an admin of the cluster gets in without its secret: somebody has a token for that, or can sign in to get one.
func (m *Machine) AdminCanEnter(now time.Time) bool {
	known := m.state.GetAccess()
	if i, found := findTeam(known.GetTeams(), rbac.Cluster); found {
		for member, right := range known.Teams[i].Members {
			if IsClaim(member) && right == weirv1.Right_RIGHT_ADMIN {
				return true
			}
		}
	}
	return slices.ContainsFunc(known.GetTokens(), func(t *weirv1.PersonToken) bool { return !isOver(t, now) && m.Bearer(t).Governs(rbac.Admin) })
}

// KnowsPerson reports whether somebody has this name.
func (m *Machine) KnowsPerson(name string) bool {
	_, found := findPerson(m.state.GetAccess().GetPeople(), name)
	return found
}

// HasTeam reports whether there is a team; DefaultTeam always is.
func (m *Machine) HasTeam(name string) bool {
	_, found := findTeam(m.state.GetAccess().GetTeams(), name)
	return found && name != rbac.Cluster || name == rbac.DefaultTeam
}

// SeveralTeams reports whether anything has to be kept apart: DefaultTeam always is there, and access.Cluster is no team of its own.
func SeveralTeams(known *weirv1.Access) bool {
	return slices.ContainsFunc(known.GetTeams(), func(t *weirv1.Team) bool { return t.Name != rbac.DefaultTeam && t.Name != rbac.Cluster })
}

// People returns everybody, by name.
func (m *Machine) People() []*weirv1.Person { return copies(m.state.GetAccess().GetPeople()) }

// Tokens returns all tokens that are good, without their hashes, by id.
func (m *Machine) Tokens(now time.Time) []*weirv1.PersonToken {
	tokens := slices.DeleteFunc(copies(m.state.GetAccess().GetTokens()), func(t *weirv1.PersonToken) bool { return isOver(t, now) })
	for _, token := range tokens {
		token.Hash = nil
	}
	return tokens
}

// Teams returns all teams by name. access.Cluster is among them if somebody has a right there.
func (m *Machine) Teams() []*weirv1.Team {
	teams := copies(m.state.GetAccess().GetTeams())
	put := func(name string) *weirv1.Team {
		i, found := findTeam(teams, name)
		if !found {
			teams = slices.Insert(teams, i, &weirv1.Team{Name: name})
		}
		if teams[i].Members == nil {
			teams[i].Members = make(map[string]weirv1.Right)
		}
		return teams[i]
	}
	put(rbac.DefaultTeam)
	for _, person := range m.state.GetAccess().GetPeople() {
		if person.Everywhere > 0 {
			put(rbac.Cluster).Members[person.Name] = person.Everywhere
		}
	}
	return teams
}

func howMany[T any](list []T, fits func(T) bool) (n int) {
	for _, element := range list {
		if fits(element) {
			n++
		}
	}
	return n
}

func copies[T proto.Message](list []T) []T {
	copied := make([]T, len(list))
	for i := range list {
		copied[i] = proto.CloneOf(list[i])
	}
	return copied
}

// AuditMark returns the end of the audit trail as the log knows it.
func (m *Machine) AuditMark() *weirv1.AuditMark { return proto.CloneOf(m.state.GetAccess().GetAudit()) }

// KnownClaims returns those of somebody's claims that a team has as a member. All others are nobody's business.
func (m *Machine) KnownClaims(claims []string) []string {
	var known []string
	for _, team := range m.state.GetAccess().GetTeams() {
		for member := range maps.Keys(team.Members) {
			if IsClaim(member) && slices.Contains(claims, member) {
				known = append(known, member)
			}
		}
	}
	slices.Sort(known)
	return slices.Compact(known)
}

// PersonProblem says what is wrong with the name of somebody new; "" for nothing. It is for leaders, before they propose an entry: which letters
// there are depends on the Go of a program, and the state must not.
func PersonProblem(name string) string {
	// The punctuation is what Google and Entra ID allow in addresses, and "+" for subaddresses.
	odd := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("._-+@'!#^~", r)
	}
	if name == "" || len(name) > maxPersonName || strings.ContainsFunc(name, odd) || strings.HasPrefix(name, "-") {
		return fmt.Sprintf("%q is not a valid user name; use up to %d letters, digits and . _ - + @ ' ! # ^ ~", name, maxPersonName)
	}
	return ""
}

// IsClaim reports whether a member of a team is a claim, which stands for all who sign in with it.
func IsClaim(member string) bool { return strings.Contains(member, "=") }
