package access

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/proto"
)

// Users have roles in teams, and authenticate with tokens. A team member can also be a claim such as "groups=ml", which
// matches every user to whom the identity provider gives that claim.

const maxUserName = 100

func findToken(list []*weirv1.PersonToken, id string) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(t *weirv1.PersonToken, id string) int { return cmp.Compare(t.Id, id) })
}

func findUser(list []*weirv1.Person, name string) (int, bool) {
	return slices.BinarySearchFunc(list, name, func(p *weirv1.Person, name string) int { return cmp.Compare(p.Name, name) })
}

// FindTeam searches a list that is sorted by name, like slices.BinarySearch.
func FindTeam(list []*weirv1.Team, name string) (int, bool) {
	return slices.BinarySearchFunc(list, name, func(t *weirv1.Team, name string) int { return cmp.Compare(t.Name, name) })
}

// Caller authenticates the token with the given id and hash. ok is false if the token is unknown, revoked or expired,
// or the hash does not match.
func (dir Directory) Caller(id string, hash []byte, now time.Time) (caller rbac.Caller, ok bool) {
	token := dir.Token(id, now)
	// The comparison need not be constant-time, because the timing of a hash comparison reveals nothing about the
	// random secret.
	if token == nil || len(hash) == 0 || !bytes.Equal(token.Hash, hash) {
		return rbac.Caller{}, false
	}
	return dir.Bearer(token), true
}

// Token returns the unexpired token with the given id, or nil. The caller must not modify it.
func (dir Directory) Token(id string, now time.Time) *weirv1.PersonToken {
	tokens := dir.state.GetAccess().GetTokens()
	if i, found := findToken(tokens, id); found && !isExpired(tokens[i], now) {
		return tokens[i]
	}
	return nil
}

func isExpired(token *weirv1.PersonToken, now time.Time) bool {
	return token.ExpiresAt != nil && !now.Before(token.ExpiresAt.AsTime())
}

// Bearer returns the permissions of a token. They are the permissions of its user, limited by the token's scope.
func (dir Directory) Bearer(token *weirv1.PersonToken) rbac.Caller {
	return dir.Person(token.GetPerson()).Limited(rbac.Role(token.GetAtMost()), token.GetTeam())
}

// Person returns a user with all their roles. An unknown user has none.
func (dir Directory) Person(name string) rbac.Caller {
	caller := rbac.Caller{Name: name, Roles: make(map[string]rbac.Role)}
	var claims []string
	if i, found := findUser(dir.state.GetAccess().GetPeople(), name); found {
		user := dir.state.Access.People[i]
		caller.ClusterRole, claims = rbac.Role(user.Everywhere), user.Claims
	}
	for _, team := range dir.state.GetAccess().GetTeams() {
		role := team.Members[name]
		for _, claim := range claims {
			role = max(role, team.Members[claim])
		}
		if team.Name == rbac.Cluster {
			caller.ClusterRole = max(caller.ClusterRole, rbac.Role(role))
		} else if role > 0 {
			caller.Roles[team.Name] = rbac.Role(role)
		}
	}
	return caller
}

// AdminCanEnter reports whether a cluster admin can authenticate without the cluster secret, either with a token or by
// signing in with a claim.
func (dir Directory) AdminCanEnter(now time.Time) bool {
	known := dir.state.GetAccess()
	if i, found := FindTeam(known.GetTeams(), rbac.Cluster); found {
		for member, role := range known.Teams[i].Members {
			if IsClaim(member) && role == weirv1.Right_RIGHT_ADMIN {
				return true
			}
		}
	}
	return slices.ContainsFunc(known.GetTokens(), func(t *weirv1.PersonToken) bool {
		return !isExpired(t, now) && dir.Bearer(t).HasClusterRole(rbac.Admin)
	})
}

// HasUser reports whether a user exists.
func (dir Directory) HasUser(name string) bool {
	_, found := findUser(dir.state.GetAccess().GetPeople(), name)
	return found
}

// HasTeam reports whether a team exists. rbac.DefaultTeam always does.
func (dir Directory) HasTeam(name string) bool {
	_, found := FindTeam(dir.state.GetAccess().GetTeams(), name)
	return (found && name != rbac.Cluster) || name == rbac.DefaultTeam
}

// SeveralTeams reports whether the cluster has a team besides rbac.DefaultTeam, and so needs isolation. rbac.Cluster
// does not count as a team.
func SeveralTeams(known *weirv1.Access) bool {
	return slices.ContainsFunc(known.GetTeams(), func(t *weirv1.Team) bool { return t.Name != rbac.DefaultTeam && t.Name != rbac.Cluster })
}

// People returns all users, sorted by name.
func (dir Directory) People() []*weirv1.Person {
	return rules.CloneAll(dir.state.GetAccess().GetPeople())
}

// Tokens returns the unexpired tokens without their hashes, sorted by id.
func (dir Directory) Tokens(now time.Time) []*weirv1.PersonToken {
	tokens := slices.DeleteFunc(rules.CloneAll(dir.state.GetAccess().GetTokens()), func(t *weirv1.PersonToken) bool { return isExpired(t, now) })
	for _, token := range tokens {
		token.Hash = nil
	}
	return tokens
}

// Teams returns all teams, sorted by name. It includes rbac.Cluster if any user has a cluster-wide role.
func (dir Directory) Teams() []*weirv1.Team {
	teams := rules.CloneAll(dir.state.GetAccess().GetTeams())
	put := func(name string) *weirv1.Team {
		i, found := FindTeam(teams, name)
		if !found {
			teams = slices.Insert(teams, i, &weirv1.Team{Name: name})
		}
		if teams[i].Members == nil {
			teams[i].Members = make(map[string]weirv1.Right)
		}
		return teams[i]
	}
	put(rbac.DefaultTeam)
	for _, user := range dir.state.GetAccess().GetPeople() {
		if user.Everywhere > 0 {
			put(rbac.Cluster).Members[user.Name] = user.Everywhere
		}
	}
	return teams
}

// AuditMark returns the last position of the audit log that the state has recorded.
func (dir Directory) AuditMark() *weirv1.AuditMark {
	return proto.CloneOf(dir.state.GetAccess().GetAudit())
}

// KnownClaims returns the elements of claims that are members of some team. For privacy, no other claims are stored.
func (dir Directory) KnownClaims(claims []string) []string {
	var known []string
	for _, team := range dir.state.GetAccess().GetTeams() {
		for member := range team.Members {
			if IsClaim(member) && slices.Contains(claims, member) {
				known = append(known, member)
			}
		}
	}
	slices.Sort(known)
	return slices.Compact(known)
}

// CheckUserName returns the problem with a new user name, or "". The leader calls it before proposing an entry. The
// state machine must not, because the Unicode tables depend on the Go version.
func CheckUserName(name string) string {
	// The punctuation is what Google and Entra ID allow in addresses, and "+" for subaddresses.
	invalid := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("._-+@'!#^~", r)
	}
	if name == "" || len(name) > maxUserName || strings.ContainsFunc(name, invalid) || strings.HasPrefix(name, "-") {
		return fmt.Sprintf("%q is not a valid user name; use up to %d letters, digits and . _ - + @ ' ! # ^ ~", name, maxUserName)
	}
	return ""
}

// IsClaim reports whether a team member is a claim, which matches all users who sign in with it.
func IsClaim(member string) bool { return strings.Contains(member, "=") }
