package coordinator

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runs"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// term is a reign as somebody sees it. The leader's own loops see all of it. The handler of a call gets one with what the caller's teams have
// (see callOf): the state, the archive of runs and the entries that it proposes know no others. So no handler can forget to look who asks.
type term struct {
	*reign
	// store and runs hide those of the coordinator, which have everything.
	store sight
	runs  *runs.Archive
	// team is the one for which something is made; empty for the leader itself, and for callers with several teams who name none.
	team string
	// caller is whoever has called, and right what the call takes in the team whose things it changes. Nil for the leader itself.
	caller *rbac.Caller
	right  rbac.Right
}

// sight is the state as some teams see it.
type sight struct {
	*store
	teams rbac.Teams // nil for all
}

// view calls f with the state, which f must neither change nor keep.
func (s sight) view(f func(m *state.Machine)) {
	s.store.view(func(m *state.Machine) { f(s.of(m)) })
}

// watch is view for those who wait: the channel is closed when the topic may have changed since.
func (s sight) watch(about topic, f func(m *state.Machine)) (changed <-chan struct{}) {
	return s.store.watch(about, func(m *state.Machine) { f(s.of(m)) })
}

func (s sight) of(m *state.Machine) *state.Machine {
	if s.teams == nil {
		return m
	}
	return m.For(s.teams)
}

// whole returns a reign as the leader sees it.
func whole(r *reign) *term {
	return &term{reign: r, store: sight{store: r.Coordinator.store}, runs: r.Coordinator.runs}
}

// as returns the term for somebody whose call takes a right.
func (t *term) as(caller rbac.Caller, right rbac.Right) *term {
	who := whole(t.reign)
	who.team, who.caller, who.right = caller.Team, &caller, right
	if seen := caller.Seen(); seen != nil {
		who.see(seen)
	}
	return who
}

func (t *term) see(teams rbac.Teams) {
	t.store.teams = teams
	if t.runs != nil {
		t.runs = t.runs.For(teams)
	}
}

// within returns the term as one team sees it, for what the leader does in its name.
func (t *term) within(team string) *term {
	if team == "" {
		return t
	}
	own := whole(t.reign)
	own.team = team
	own.see(rbac.Teams{team})
	return own
}

// claim lets an entry of a caller act for the team that has what it names, or else for the one that the caller works for. The state refuses
// it if that has another team by then.
func (t *term) claim(entry *weirv1.Entry) error {
	if t.caller == nil || !t.has(state.RuleTeams) {
		return nil
	}
	team := ""
	for _, thing := range state.Things(entry) {
		owner, err := t.ownerOf(thing, entry)
		if err != nil {
			return err
		}
		if owner.Team == "" {
			continue // It is new, or the state says that it does not exist.
		}
		if err := t.mayChange(thing, owner); err != nil {
			return status.Error(codes.PermissionDenied, err.Error())
		}
		if team != "" && owner.Team != team {
			return status.Errorf(codes.InvalidArgument, "%s belongs to team %s, but other items in this request belong to team %s; send one request per team", thing.Name, owner.Team, team)
		}
		team = owner.Team
	}
	_, begins := entry.GetCommand().(*weirv1.Entry_Submit)
	if entry.Team = cmp.Or(team, t.team); entry.Team == "" && (begins || len(state.Things(entry)) > 0) {
		return status.Error(codes.PermissionDenied, t.caller.Lacks(rbac.Submitter, "").Error())
	}
	return nil
}

// ownerOf returns who has what an entry names. What another team has does not exist for the caller, but its name is taken.
func (t *term) ownerOf(thing state.Thing, entry *weirv1.Entry) (owner state.Owner, err error) {
	t.store.store.view(func(m *state.Machine) {
		owner = m.Owner(thing, entry)
		switch {
		case owner.Team == "" || t.store.teams.Has(owner.Team):
		case t.store.of(m).Sees(thing.Kind, thing.Name):
			err = status.Errorf(codes.PermissionDenied, "%s belongs to team %s, which shares it read-only", thing.Name, owner.Team)
		default:
			err = state.Foreign(thing)
		}
	})
	return owner, err
}

func (t *term) mayChange(thing state.Thing, owner state.Owner) error {
	if t.right == rbac.Submitter && !thing.Made && (thing.Kind == state.KindRun || thing.Kind == state.KindSchedule) {
		if t.caller.MayChange(owner.Team, owner.User) {
			return nil
		}
		if t.caller.May(rbac.Submitter, owner.Team) {
			return fmt.Errorf("%s owns this %s; changing it requires the operator role in team %s", cmp.Or(owner.User, "another user"), thing.Kind, owner.Team)
		}
	}
	return t.caller.Lacks(t.right, owner.Team)
}

// claimNames refuses a run whose steps would use names that other teams have, before it does any work.
func (t *term) claimNames(run *weirv1.Run) (err error) {
	if t.team != "" && t.has(state.RuleTeams) {
		t.store.store.view(func(m *state.Machine) { err = m.Claims(run.Steps, t.team) })
	}
	return err
}

// ShareName lets another team use a name.
func (s *controlService) ShareName(ctx context.Context, request *weirv1.ShareNameRequest) (*weirv1.ShareNameResponse, error) {
	t := callOf(ctx).term
	if err := t.knows(ctx, state.RuleTeams); err != nil {
		return nil, err
	}
	known := request.GetTeam() == rbac.DefaultTeam
	t.store.store.view(func(m *state.Machine) {
		for _, team := range m.Access().GetTeams() {
			known = known || team.Name == request.GetTeam()
		}
	})
	if !known && !request.GetEnded() {
		return nil, refusal(t.suggestTeam(&state.UnknownTeamError{Name: request.GetTeam()}))
	}
	if _, err := t.execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_ShareName{ShareName: request}}); err != nil {
		return nil, refusal(err)
	}
	response := new(weirv1.ShareNameResponse)
	t.store.view(func(m *state.Machine) { response.Teams = m.SharedWith(request.GetKind(), request.GetName()) })
	return response, nil
}
