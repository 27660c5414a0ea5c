package coordinator

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// tokenLife is how long a token is good if nobody says it.
const tokenLife = 90 * 24 * time.Hour

func (s *controlService) GetCaller(ctx context.Context, _ *weirv1.GetCallerRequest) (*weirv1.GetCallerResponse, error) {
	who := callOf(ctx)
	response := &weirv1.GetCallerResponse{
		User: who.user, Team: who.caller.Team, Rights: make(map[string]weirv1.Right), Everywhere: weirv1.Right(who.caller.Everywhere), Token: who.token,
	}
	for _, team := range who.caller.Teams() {
		response.Rights[team] = weirv1.Right(who.caller.Rights[team])
	}
	who.term.store.view(func(m *state.Machine) { response.ExpiresAt = m.Token(who.token, time.Now()).GetExpiresAt() })
	return response, nil
}

// boundsOf returns those of a token; one that does not exist, such as the secret of the cluster, has none.
func boundsOf(token *weirv1.PersonToken) rbac.Token {
	return rbac.Token{AtMost: rbac.Right(token.GetAtMost()), Team: token.GetTeam()}
}

func (s *controlService) CreateToken(ctx context.Context, request *weirv1.CreateTokenRequest) (*weirv1.CreateTokenResponse, error) {
	who := callOf(ctx)
	t := who.term
	if err := t.knows(ctx, state.RuleAccess); err != nil {
		return nil, err
	}
	person := cmp.Or(request.GetPerson(), who.caller.Name)
	if person == "" {
		return nil, status.Error(codes.InvalidArgument, "no user specified for the token; specify --user NAME")
	}
	lifetime := tokenLife
	if request.GetLifetime() != nil {
		lifetime = request.Lifetime.AsDuration()
	}
	if lifetime < 0 {
		return nil, status.Error(codes.InvalidArgument, "token lifetime: must not be negative")
	}
	var known bool
	var held rbac.Token
	t.store.view(func(m *state.Machine) { known, held = m.KnowsPerson(person), boundsOf(m.Token(who.token, time.Now())) })
	wanted := rbac.Token{AtMost: rbac.Right(request.GetRight()), Team: request.GetTeam()}
	bounds, err := who.caller.Make(person, wanted, held)
	if err != nil {
		return nil, status.Error(codes.PermissionDenied, err.Error())
	}
	grant := &weirv1.TokenGrant{}
	if !known {
		// Somebody new has these rights for good, and a token without bounds, unless it comes from the admin of a team.
		grant.Person = &weirv1.Person{Name: person}
		grant.Team, grant.Right = cmp.Or(bounds.Team, who.caller.Team, rbac.DefaultTeam), cmp.Or(request.GetRight(), weirv1.Right_RIGHT_SUBMITTER)
		if bounds = (rbac.Token{}); !who.caller.Governs(rbac.Admin) {
			bounds.Team = grant.Team
		}
	}
	if bounds.Team == rbac.Cluster {
		bounds.Team = ""
	}
	secret := pki.NewToken(t.papers.pins()[0])
	grant.Token = &weirv1.PersonToken{
		Id: secret.ID, Hash: secret.Hash(), Person: person, Note: request.GetNote(), AtMost: weirv1.Right(bounds.AtMost), Team: bounds.Team, CreatedBy: who.user,
	}
	if lifetime > 0 {
		grant.Token.ExpiresAt = timestamppb.New(time.Now().Add(lifetime))
	}
	if err := t.changeAccess(ctx, &weirv1.AccessChange{Change: &weirv1.AccessChange_Grant{Grant: grant}}); err != nil {
		return nil, err
	}
	grant.Token.Hash = nil
	return &weirv1.CreateTokenResponse{Token: secret.String(), About: grant.Token}, nil
}

func (t *term) changeAccess(ctx context.Context, change *weirv1.AccessChange) error {
	if somebody := change.GetGrant().GetPerson(); somebody != nil {
		if problem := state.PersonProblem(somebody.Name); problem != "" {
			return status.Error(codes.InvalidArgument, problem)
		}
	}
	_, err := t.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: change}})
	return err
}

func (s *controlService) ListTokens(ctx context.Context, request *weirv1.ListTokensRequest) (*weirv1.ListTokensResponse, error) {
	who := callOf(ctx)
	response := new(weirv1.ListTokensResponse)
	err := who.term.read(ctx, func(m *state.Machine) { response.Tokens = m.Tokens(time.Now()) })
	response.Tokens = slices.DeleteFunc(response.Tokens, func(token *weirv1.PersonToken) bool {
		return request.GetPerson() != "" && token.Person != request.GetPerson() || !who.caller.MayEnd(token.Person, boundsOf(token))
	})
	slices.SortStableFunc(response.Tokens, func(a, b *weirv1.PersonToken) int { return b.CreatedAt.AsTime().Compare(a.CreatedAt.AsTime()) })
	return response, err
}

func (s *controlService) RemoveToken(ctx context.Context, request *weirv1.RemoveTokenRequest) (*weirv1.RemoveTokenResponse, error) {
	who := callOf(ctx)
	if err := who.term.knows(ctx, state.RuleAccess); err != nil {
		return nil, err
	}
	var mine bool
	who.term.store.view(func(m *state.Machine) {
		token := m.Token(request.GetId(), time.Now())
		mine = token != nil && who.caller.MayEnd(token.Person, boundsOf(token))
	})
	if !mine {
		return nil, status.Errorf(codes.NotFound, "token %q not found; list tokens with 'weir token ls'", request.GetId())
	}
	return &weirv1.RemoveTokenResponse{}, who.term.changeAccess(ctx, &weirv1.AccessChange{Change: &weirv1.AccessChange_RemoveToken{RemoveToken: request.GetId()}})
}

func (s *controlService) ListTeams(ctx context.Context, _ *weirv1.ListTeamsRequest) (*weirv1.ListTeamsResponse, error) {
	who := callOf(ctx)
	response := new(weirv1.ListTeamsResponse)
	err := who.term.read(ctx, func(m *state.Machine) {
		for _, team := range m.Teams() {
			if who.caller.Governs(rbac.Viewer) || team.Name != rbac.Cluster && who.caller.Sees(team.Name) {
				response.Teams = append(response.Teams, team)
			}
		}
		if who.caller.Governs(rbac.Admin) {
			response.People = m.People()
		}
	})
	// First what holds everywhere.
	if i := slices.IndexFunc(response.Teams, func(t *weirv1.Team) bool { return t.Name == rbac.Cluster }); i > 0 {
		everywhere := response.Teams[i]
		response.Teams = slices.Insert(slices.Delete(response.Teams, i, i+1), 0, everywhere)
	}
	return response, err
}

func (s *controlService) ChangeTeam(ctx context.Context, request *weirv1.ChangeTeamRequest) (*weirv1.ChangeTeamResponse, error) {
	who := callOf(ctx)
	t := who.term
	if err := t.knows(ctx, state.RuleAccess); err != nil {
		return nil, err
	}
	// Teams themselves, and rights that hold everywhere, are the cluster's.
	lacks := who.caller.Lacks(rbac.Admin, request.GetTeam())
	if request.GetMember() == "" || request.GetTeam() == rbac.Cluster {
		lacks = who.caller.LacksOverCluster(rbac.Admin)
	}
	if lacks != nil {
		return nil, status.Error(codes.PermissionDenied, lacks.Error())
	}
	suspended, err := t.changeRoles(ctx, &weirv1.AccessChange{Change: &weirv1.AccessChange_Team{Team: request}})
	if err != nil {
		return nil, err
	}
	response := &weirv1.ChangeTeamResponse{SuspendedSchedules: suspended}
	t.store.view(func(m *state.Machine) {
		for _, team := range m.Teams() {
			if team.Name == request.Team {
				response.Team = team
			}
		}
	})
	return response, nil
}

func (s *controlService) RemovePerson(ctx context.Context, request *weirv1.RemovePersonRequest) (*weirv1.RemovePersonResponse, error) {
	t := callOf(ctx).term
	if err := t.knows(ctx, state.RuleAccess); err != nil {
		return nil, err
	}
	suspended, err := t.changeRoles(ctx, &weirv1.AccessChange{Change: &weirv1.AccessChange_RemovePerson{RemovePerson: request.GetPerson()}})
	return &weirv1.RemovePersonResponse{SuspendedSchedules: suspended}, err
}
