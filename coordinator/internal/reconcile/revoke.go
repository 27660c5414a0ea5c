package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// IsRevocation reports whether a call can take access away, or rejects an approval.
func IsRevocation(record *weirv1.AuditRecord) bool {
	actions := []string{"RemoveToken", "RemovePerson", "ChangeTeam", "RemoveNode", "RemoveSecret", "RemoveDestination", "RequireTLS"}
	return slices.Contains(actions, record.Action) || isRejection(record)
}

// Revoke applies the revocations that m lacks and describes them.
func (e *Evidence) Revoke(m *state.Machine) (revoked []string) {
	r := &revoker{view: func(read func(*state.Machine)) { read(m) }, stateTime: e.stateTime, revokesJoinTokens: true}
	r.commit = func(entry *weirv1.Entry) bool {
		entry.Format, entry.Time = state.Format, timestamppb.New(r.recordTime)
		return m.Apply(m.Index()+1, entry).Err == nil
	}
	return r.replay(e.revocations)
}

// replay applies revocations in the order of the audit log. That overlaps the state, so a record does not affect anything that
// was created after it.
func (r *revoker) replay(revocations []*weirv1.AuditRecord) (revoked []string) {
	lastChange := make(map[[2]string]*weirv1.AuditRecord) // by team and member
	for _, record := range revocations {
		if record.Action == "ChangeTeam" {
			change := parseTeamChange(record.Subject)
			lastChange[[2]string{change.Team, change.Member}] = record
		}
	}
	for _, record := range revocations {
		r.recordTime = record.Time.AsTime()
		_, name, _ := strings.Cut(record.Subject, " ")
		switch record.Action {
		case "RemoveToken":
			r.revokeToken(name)
		case "RemovePerson":
			r.removeUser(strings.CutSuffix(name, ", keep_join_tokens"))
		case "RemoveNode":
			r.removeNode(name)
		case "RemoveSecret":
			r.removeSecret(cmp.Or(record.Team, rbac.DefaultTeam), name)
		case "RemoveDestination":
			r.removeDestination(name)
		case "DecideApproval":
			r.reject(record)
		case "RequireTLS":
			if !read(r, func(m *state.Machine) bool { return m.Directory().OnlyTLS() }) {
				r.apply(&weirv1.Entry{Command: &weirv1.Entry_Trust{Trust: &weirv1.TrustChange{TlsOnly: true}}}, "unencrypted calls")
			}
		case "ChangeTeam":
			if change := parseTeamChange(record.Subject); change.Member == "" {
				r.removeTeam(change)
			} else if lastChange[[2]string{change.Team, change.Member}] == record {
				r.lowerRole(change)
			}
		}
	}
	return r.done
}

// parseTeamChange reads "team T[, member M][, removed][, right R]".
func parseTeamChange(subject string) *weirv1.ChangeTeamRequest {
	change := &weirv1.ChangeTeamRequest{Right: weirv1.Right_RIGHT_SUBMITTER}
	for role := rbac.Viewer; role <= rbac.Admin; role++ {
		if rest, ok := strings.CutSuffix(subject, ", right "+role.String()); ok {
			subject, change.Right = rest, weirv1.Right(role)
			break
		}
	}
	subject, change.Removed = strings.CutSuffix(subject, ", removed")
	change.Team, change.Member, _ = strings.Cut(strings.TrimPrefix(subject, "team "), ", member ")
	return change
}

// revoker applies revocations to a restored state, or to that of a running cluster.
type revoker struct {
	view func(read func(*state.Machine))
	// commit applies an entry and reports whether the state accepted it.
	commit            func(*weirv1.Entry) bool
	revokesJoinTokens bool // The log format allows AccessChange.revokes_join_tokens.
	stateTime         time.Time
	recordTime        time.Time // the time of the current record
	done              []string
}

// read returns a value that is computed from the state. The value must not point into the state.
func read[T any](r *revoker, compute func(*state.Machine) T) (value T) {
	r.view(func(m *state.Machine) { value = compute(m) })
	return value
}

// apply applies an entry and reports whether the state accepted it. Most refusals mean that the state already has the
// revocation.
func (r *revoker) apply(entry *weirv1.Entry, description string) bool {
	if !r.commit(entry) {
		return false
	}
	if description != "" {
		r.done = append(r.done, description)
	}
	return true
}

func (r *revoker) applyChange(change *weirv1.AccessChange, description string) bool {
	return r.apply(&weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: change}}, description)
}

func (r *revoker) isNewer(created *timestamppb.Timestamp) bool {
	return created.AsTime().After(r.recordTime)
}

func (r *revoker) revokeToken(id string) {
	token := read(r, func(m *state.Machine) *weirv1.PersonToken { return proto.CloneOf(m.Directory().Token(id, time.Time{})) })
	if token != nil {
		description := fmt.Sprintf("token %s of %s", id, token.Person)
		r.applyChange(&weirv1.AccessChange{Change: &weirv1.AccessChange_RemoveToken{RemoveToken: id}}, description)
	}
}

// revokeTokensOf revokes all tokens of a user. It is the fallback when the state refuses to remove its last admin,
// because the entry that added another admin was lost.
func (r *revoker) revokeTokensOf(user string) {
	tokens := read(r, func(m *state.Machine) []*weirv1.PersonToken { return rules.CloneAll(m.Directory().Tokens(time.Time{})) })
	for _, token := range tokens {
		if token.Person == user {
			r.revokeToken(token.Id)
		}
	}
}

func (r *revoker) userIsNewer(name string) bool {
	isNewer := func(p *weirv1.Person) bool { return p.Name == name && r.isNewer(p.CreatedAt) }
	return read(r, func(m *state.Machine) bool { return slices.ContainsFunc(m.Access().GetPeople(), isNewer) })
}

func (r *revoker) removeUser(name string, keepsJoinTokens bool) {
	removal := &weirv1.AccessChange{Change: &weirv1.AccessChange_RemovePerson{RemovePerson: name}}
	removal.RevokesJoinTokens = r.revokesJoinTokens && !keepsJoinTokens
	if !r.userIsNewer(name) && !r.applyChange(removal, "user "+name) {
		r.revokeTokensOf(name)
	}
}

func (r *revoker) removeTeam(change *weirv1.ChangeTeamRequest) {
	isNewer := func(t *weirv1.Team) bool { return t.Name == change.Team && r.isNewer(t.CreatedAt) }
	if change.Removed && !read(r, func(m *state.Machine) bool { return slices.ContainsFunc(m.Access().GetTeams(), isNewer) }) {
		r.applyChange(&weirv1.AccessChange{Change: &weirv1.AccessChange_Team{Team: change}}, "team "+change.Team)
	}
}

// lowerRole lowers or removes a member's role. It never raises one.
func (r *revoker) lowerRole(change *weirv1.ChangeTeamRequest) {
	var current weirv1.Right
	r.view(func(m *state.Machine) {
		for _, team := range m.Directory().Teams() {
			if team.Name == change.Team {
				current = team.Members[change.Member]
			}
		}
	})
	if current == 0 || (!change.Removed && change.Right >= current) || r.userIsNewer(change.Member) {
		return
	}
	description := fmt.Sprintf("role %s of %s in team %s", rbac.Role(current), change.Member, change.Team)
	if !r.applyChange(&weirv1.AccessChange{Change: &weirv1.AccessChange_Team{Team: change}}, description) {
		r.revokeTokensOf(change.Member)
	}
}

// removeNode removes a node. It also bars a node that joined and was removed in the lost period from rejoining.
func (r *revoker) removeNode(name string) {
	if read(r, func(m *state.Machine) bool {
		return r.isNewer(m.Directory().Member(access.RoleNode, name).GetJoinedAt())
	}) {
		return
	}
	entry := func(change *weirv1.NodeChange) *weirv1.Entry {
		return &weirv1.Entry{Command: &weirv1.Entry_ChangeNode{ChangeNode: change}}
	}
	if r.apply(entry(&weirv1.NodeChange{Node: name, Expelled: true}), "node "+name) {
		r.apply(entry(&weirv1.NodeChange{Node: name, Removed: true}), "") // refused while it has tasks
	}
}

func (r *revoker) removeSecret(team, name string) {
	isAffected := read(r, func(m *state.Machine) bool {
		secret := m.Directory().Secret(team, name)
		return secret != nil && !r.isNewer(secret.ChangedAt)
	})
	if isAffected {
		removal := &weirv1.SecretsChange{Removed: []*weirv1.Secret{{Team: team, Name: name}}}
		r.apply(&weirv1.Entry{Command: &weirv1.Entry_ChangeSecrets{ChangeSecrets: removal}}, "secret "+team+"/"+name)
	}
}

func (r *revoker) removeDestination(name string) {
	isAffected := read(r, func(m *state.Machine) bool {
		d, err := m.Outboxes().Destination(name)
		return err == nil && !r.isNewer(d.ChangedAt)
	})
	if isAffected {
		removal := &weirv1.NotifyChange{Change: &weirv1.NotifyChange_Remove{Remove: &weirv1.RemoveDestinationRequest{Name: name, Force: true}}}
		r.apply(&weirv1.Entry{Command: &weirv1.Entry_Notify{Notify: removal}}, "destination "+name)
	}
}
