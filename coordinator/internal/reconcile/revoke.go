package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/state"
	"github.com/weir-ml/weir/internal/state/access"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// IsRevocation reports whether a call can take access away, or rejects an approval.
func IsRevocation(record *weirv1.AuditRecord) bool {
	actions := []string{"RemoveToken", "RemovePerson", "ChangeTeam", "RemoveNode", "RemoveSecret", "RemoveDestination", "RequireTLS"}
	return slices.Contains(actions, record.Action) || isRejection(record)
}

// Revoke applies the revocations that m lacks and describes them. The audit log overlaps the state, so a record does
// not affect anything that was created after it.
func (e *Evidence) Revoke(m *state.Machine) (revoked []string) {
	r := &revoker{m: m, stateTime: e.stateTime}
	lastChange := make(map[[2]string]*weirv1.AuditRecord) // by team and member
	for _, record := range e.revocations {
		if record.Action == "ChangeTeam" {
			change := parseTeamChange(record.Subject)
			lastChange[[2]string{change.Team, change.Member}] = record
		}
	}
	for _, record := range e.revocations {
		r.recordTime = record.Time.AsTime()
		_, name, _ := strings.Cut(record.Subject, " ")
		switch record.Action {
		case "RemoveToken":
			r.revokeToken(name)
		case "RemovePerson":
			r.removeUser(name)
		case "RemoveNode":
			r.removeNode(name)
		case "RemoveSecret":
			r.removeSecret(cmp.Or(record.Team, rbac.DefaultTeam), name)
		case "RemoveDestination":
			r.removeDestination(name)
		case "DecideApproval":
			r.reject(record)
		case "RequireTLS":
			if !m.Directory().OnlyTLS() {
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

type revoker struct {
	m          *state.Machine
	stateTime  time.Time
	recordTime time.Time // the time of the current record
	done       []string
}

// apply applies an entry and reports whether the state accepted it. Most refusals mean that the state already has the
// revocation.
func (r *revoker) apply(entry *weirv1.Entry, description string) bool {
	entry.Format, entry.Time = state.Format, timestamppb.New(r.recordTime)
	if r.m.Apply(r.m.Index()+1, entry).Err != nil {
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
	if token := r.m.Directory().Token(id, time.Time{}); token != nil {
		description := fmt.Sprintf("token %s of %s", id, token.Person)
		r.applyChange(&weirv1.AccessChange{Change: &weirv1.AccessChange_RemoveToken{RemoveToken: id}}, description)
	}
}

// revokeTokensOf revokes all tokens of a user. It is the fallback when the state refuses to remove its last admin,
// because the entry that added another admin was lost.
func (r *revoker) revokeTokensOf(user string) {
	for _, token := range r.m.Directory().Tokens(time.Time{}) {
		if token.Person == user {
			r.revokeToken(token.Id)
		}
	}
}

func (r *revoker) userIsNewer(name string) bool {
	return slices.ContainsFunc(r.m.Access().GetPeople(), func(p *weirv1.Person) bool { return p.Name == name && r.isNewer(p.CreatedAt) })
}

func (r *revoker) removeUser(name string) {
	removal := &weirv1.AccessChange{Change: &weirv1.AccessChange_RemovePerson{RemovePerson: name}}
	if !r.userIsNewer(name) && !r.applyChange(removal, "user "+name) {
		r.revokeTokensOf(name)
	}
}

func (r *revoker) removeTeam(change *weirv1.ChangeTeamRequest) {
	isNewer := func(t *weirv1.Team) bool { return t.Name == change.Team && r.isNewer(t.CreatedAt) }
	if change.Removed && !slices.ContainsFunc(r.m.Access().GetTeams(), isNewer) {
		r.applyChange(&weirv1.AccessChange{Change: &weirv1.AccessChange_Team{Team: change}}, "team "+change.Team)
	}
}

// lowerRole lowers or removes a member's role. It never raises one.
func (r *revoker) lowerRole(change *weirv1.ChangeTeamRequest) {
	var current weirv1.Right
	for _, team := range r.m.Directory().Teams() {
		if team.Name == change.Team {
			current = team.Members[change.Member]
		}
	}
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
	if r.isNewer(r.m.Directory().Member(access.RoleNode, name).GetJoinedAt()) {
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
	if secret := r.m.Directory().Secret(team, name); secret != nil && !r.isNewer(secret.ChangedAt) {
		removal := &weirv1.SecretsChange{Removed: []*weirv1.Secret{{Team: team, Name: name}}}
		r.apply(&weirv1.Entry{Command: &weirv1.Entry_ChangeSecrets{ChangeSecrets: removal}}, "secret "+team+"/"+name)
	}
}

func (r *revoker) removeDestination(name string) {
	if d, err := r.m.Outboxes().Destination(name); err == nil && !r.isNewer(d.ChangedAt) {
		removal := &weirv1.NotifyChange{Change: &weirv1.NotifyChange_Remove{Remove: &weirv1.RemoveDestinationRequest{Name: name, Force: true}}}
		r.apply(&weirv1.Entry{Command: &weirv1.Entry_Notify{Notify: removal}}, "destination "+name)
	}
}
