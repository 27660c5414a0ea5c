package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"math/big"
	"slices"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/audit"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// defaultTokenTTL is the default lifetime of a user token.
const defaultTokenTTL = 90 * 24 * time.Hour

func (h Handler) GetCaller(ctx context.Context, _ *weirv1.GetCallerRequest) (*weirv1.GetCallerResponse, error) {
	identity := auth.CallOf(ctx)
	response := &weirv1.GetCallerResponse{
		User: identity.User, Team: identity.Caller.Team, Rights: make(map[string]weirv1.Right),
		Everywhere: weirv1.Right(identity.Caller.ClusterRole), Token: identity.Token,
	}
	for _, team := range identity.Caller.Teams() {
		response.Rights[team] = weirv1.Right(identity.Caller.Roles[team])
	}
	h.newCall(ctx).View(func(m *state.Machine) {
		response.ExpiresAt = m.Directory().Token(identity.Token, time.Now()).GetExpiresAt()
	})
	return response, nil
}

// boundsOf returns the role and team limits of a token. A nil token, which stands for the cluster secret, has no limits.
func boundsOf(token *weirv1.PersonToken) rbac.TokenScope {
	return rbac.TokenScope{MaxRole: rbac.Role(token.GetAtMost()), Team: token.GetTeam()}
}

func (h Handler) CreateToken(ctx context.Context, request *weirv1.CreateTokenRequest) (*weirv1.CreateTokenResponse, error) {
	identity := auth.CallOf(ctx)
	c := h.newCall(ctx)
	user := cmp.Or(request.GetPerson(), identity.Caller.Name)
	if user == "" {
		return nil, status.Error(codes.InvalidArgument, "no user specified for the token; specify --user NAME")
	}
	lifetime := defaultTokenTTL
	if request.GetLifetime() != nil {
		lifetime = request.Lifetime.AsDuration()
	}
	if lifetime < 0 {
		return nil, status.Error(codes.InvalidArgument, "token lifetime: must not be negative")
	}
	var known bool
	var held rbac.TokenScope
	c.View(func(m *state.Machine) {
		known, held = m.Directory().HasUser(user), boundsOf(m.Directory().Token(identity.Token, time.Now()))
	})
	requested := rbac.TokenScope{MaxRole: rbac.Role(request.GetRight()), Team: request.GetTeam()}
	scope, err := identity.Caller.NewTokenScope(user, requested, held)
	if err != nil {
		return nil, status.Error(codes.PermissionDenied, err.Error())
	}
	grant := &weirv1.TokenGrant{}
	if !known {
		// For a new user, the role and team become a permanent membership. The token itself is unrestricted, unless a
		// team admin creates it.
		grant.Person = &weirv1.Person{Name: user}
		grant.Team, grant.Right = cmp.Or(scope.Team, identity.Caller.Team, rbac.DefaultTeam), cmp.Or(request.GetRight(), weirv1.Right_RIGHT_SUBMITTER)
		scope = (rbac.TokenScope{})
		if !identity.Caller.HasClusterRole(rbac.Admin) {
			scope.Team = grant.Team
		}
	}
	if scope.Team == rbac.Cluster {
		scope.Team = ""
	}
	secret := pki.NewToken(c.certs.Pins()[0])
	grant.Token = &weirv1.PersonToken{
		Id: secret.ID, Hash: secret.Hash(), Person: user, Note: request.GetNote(),
		AtMost: weirv1.Right(scope.MaxRole), Team: scope.Team, CreatedBy: identity.User,
	}
	if lifetime > 0 {
		grant.Token.ExpiresAt = timestamppb.New(time.Now().Add(lifetime))
	}
	if err := auth.ChangeAccess(ctx, c.Term, &weirv1.AccessChange{Change: &weirv1.AccessChange_Grant{Grant: grant}}); err != nil {
		return nil, err
	}
	grant.Token.Hash = nil
	return &weirv1.CreateTokenResponse{Token: secret.String(), About: grant.Token}, nil
}

func (h Handler) ListTokens(ctx context.Context, request *weirv1.ListTokensRequest) (*weirv1.ListTokensResponse, error) {
	identity := auth.CallOf(ctx)
	response := new(weirv1.ListTokensResponse)
	err := h.newCall(ctx).Read(ctx, func(m *state.Machine) {
		response.Tokens = m.Directory().Tokens(time.Now())
		if identity.Caller.HasClusterRole(rbac.Admin) {
			response.JoinTokens = m.Directory().JoinTokens(request.GetPerson(), time.Now())
		}
	})
	response.Tokens = slices.DeleteFunc(response.Tokens, func(token *weirv1.PersonToken) bool {
		return (request.GetPerson() != "" && token.Person != request.GetPerson()) || !identity.Caller.CanRevoke(token.Person, boundsOf(token))
	})
	slices.SortStableFunc(response.Tokens, func(a, b *weirv1.PersonToken) int { return b.CreatedAt.AsTime().Compare(a.CreatedAt.AsTime()) })
	return response, err
}

func (h Handler) RemoveToken(ctx context.Context, request *weirv1.RemoveTokenRequest) (*weirv1.RemoveTokenResponse, error) {
	c := h.newCall(ctx)
	identity := auth.CallOf(ctx)
	var allowed, isJoinToken bool
	c.View(func(m *state.Machine) {
		isJoinToken = m.Directory().JoinToken(request.GetId(), time.Now()) != nil && identity.Caller.HasClusterRole(rbac.Admin)
		token := m.Directory().Token(request.GetId(), time.Now())
		allowed = token != nil && identity.Caller.CanRevoke(token.Person, boundsOf(token))
	})
	if !isJoinToken && !allowed {
		return nil, status.Errorf(codes.NotFound, "token %q not found; list tokens with 'weir token ls'", request.GetId())
	}
	change := &weirv1.AccessChange{Change: &weirv1.AccessChange_RemoveToken{RemoveToken: request.GetId()}}
	return &weirv1.RemoveTokenResponse{}, auth.ChangeAccess(ctx, c.Term, change)
}

func (h Handler) ListTeams(ctx context.Context, _ *weirv1.ListTeamsRequest) (*weirv1.ListTeamsResponse, error) {
	identity := auth.CallOf(ctx)
	response := new(weirv1.ListTeamsResponse)
	err := h.newCall(ctx).Read(ctx, func(m *state.Machine) {
		for _, team := range m.Directory().Teams() {
			if identity.Caller.HasClusterRole(rbac.Viewer) || (team.Name != rbac.Cluster && identity.Caller.CanView(team.Name)) {
				response.Teams = append(response.Teams, team)
			}
		}
		if identity.Caller.HasClusterRole(rbac.Admin) {
			response.People = m.Directory().People()
		}
	})
	// List the cluster-wide scope first.
	if i := slices.IndexFunc(response.Teams, func(t *weirv1.Team) bool { return t.Name == rbac.Cluster }); i > 0 {
		clusterEntry := response.Teams[i]
		response.Teams = slices.Insert(slices.Delete(response.Teams, i, i+1), 0, clusterEntry)
	}
	return response, err
}

func (h Handler) ChangeTeam(ctx context.Context, request *weirv1.ChangeTeamRequest) (*weirv1.ChangeTeamResponse, error) {
	identity := auth.CallOf(ctx)
	c := h.newCall(ctx)
	// Only cluster admins may change teams themselves or cluster-wide roles.
	denied := identity.Caller.Require(rbac.Admin, request.GetTeam())
	if request.GetMember() == "" || request.GetTeam() == rbac.Cluster {
		denied = identity.Caller.RequireClusterRole(rbac.Admin)
	}
	if denied != nil {
		return nil, status.Error(codes.PermissionDenied, denied.Error())
	}
	suspended, err := c.changeRoles(ctx, &weirv1.AccessChange{Change: &weirv1.AccessChange_Team{Team: request}})
	if err != nil {
		return nil, err
	}
	if request.GetRemoved() && request.GetMember() == "" { // The team's block cache must not outlive it.
		c.retention.Collector().CollectSoon()
	}
	response := &weirv1.ChangeTeamResponse{SuspendedSchedules: suspended}
	c.View(func(m *state.Machine) {
		for _, team := range m.Directory().Teams() {
			if team.Name == request.Team {
				response.Team = team
			}
		}
	})
	return response, nil
}

func (h Handler) RemovePerson(ctx context.Context, request *weirv1.RemovePersonRequest) (*weirv1.RemovePersonResponse, error) {
	c := h.newCall(ctx)
	var ids []string
	c.View(func(m *state.Machine) {
		for _, token := range m.Directory().JoinTokens(request.GetPerson(), time.Now()) {
			ids = append(ids, token.Id)
		}
	})
	change := &weirv1.AccessChange{Change: &weirv1.AccessChange_RemovePerson{RemovePerson: request.GetPerson()}}
	response := &weirv1.RemovePersonResponse{JoinTokens: ids}
	if len(ids) > 0 && !request.GetKeepJoinTokens() {
		if err := c.RequireRule(ctx, rules.Chains); err != nil {
			return nil, err
		}
		change.RevokesJoinTokens = true
		response = &weirv1.RemovePersonResponse{RevokedJoinTokens: ids}
	}
	var err error
	response.SuspendedSchedules, err = c.changeRoles(ctx, change)
	return response, err
}

// changeRoles commits a change of users or teams, and returns the schedules that it has suspended.
func (c *call) changeRoles(ctx context.Context, change *weirv1.AccessChange) (suspended []string, err error) {
	var prev []string
	c.View(func(m *state.Machine) { prev = stateview.SuspendedSchedules(m) })
	if err := auth.ChangeAccess(ctx, c.Term, change); err != nil {
		return nil, err
	}
	c.View(func(m *state.Machine) { suspended = stateview.SuspendedSchedules(m) })
	return slices.DeleteFunc(suspended, func(name string) bool { return slices.Contains(prev, name) }), nil
}

// ReadAudit returns audit records. Cluster admins see all records, and team admins see the records of their teams.
func (h Handler) ReadAudit(ctx context.Context, request *weirv1.ReadAuditRequest) (*weirv1.ReadAuditResponse, error) {
	identity := auth.CallOf(ctx)
	return h.newCall(ctx).auditor.Find(ctx, audit.Query{ReadAuditRequest: request, Visible: func(record *weirv1.AuditRecord) bool {
		return identity.Caller.HasClusterRole(rbac.Admin) || (record.Team != "" && identity.Caller.HasRole(rbac.Admin, record.Team))
	}})
}

const (
	// loginTTL is the lifetime of a console login code. It is long because a user may start a cluster and open the
	// console much later.
	loginTTL = time.Hour
	// maxLogins limits the number of pending codes. The oldest is evicted first.
	maxLogins = 1000
)

// loginCodes holds the pending console login codes. They exist only on the leader, which makes each single-use across
// the cluster.
type loginCodes struct {
	mu    sync.Mutex // guards the fields below
	codes map[string]login
	order []string // codes, oldest first
}

type login struct {
	user   string
	token  string // id of the creator's token; empty for the cluster secret
	expiry time.Time
}

func newLoginCodes() *loginCodes { return &loginCodes{codes: make(map[string]login)} }

// add creates a login code for a user.
func (l *loginCodes) add(user, token string, now time.Time) (code string, expiry time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	code, expiry = rand.Text(), now.Add(loginTTL)
	l.codes[code] = login{user, token, expiry}
	l.order = append(l.order, code)
	for len(l.order) > maxLogins || now.After(l.codes[l.order[0]].expiry) { // A used code has a zero expiry, so it is evicted too.
		delete(l.codes, l.order[0])
		l.order = l.order[1:]
	}
	return code, expiry
}

// redeem exchanges a code for its login and invalidates the code.
func (l *loginCodes) redeem(code string, now time.Time) (found login, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	found, ok = l.codes[code]
	delete(l.codes, code)
	return found, ok && now.Before(found.expiry)
}

func (h Handler) CreateLogin(ctx context.Context, _ *weirv1.CreateLoginRequest) (*weirv1.CreateLoginResponse, error) {
	caller := auth.CallOf(ctx)
	code, expiry := h.newCall(ctx).logins.add(caller.User, caller.Token, time.Now())
	return &weirv1.CreateLoginResponse{Code: code, ExpiresAt: timestamppb.New(expiry)}, nil
}

func (h Handler) UseLogin(ctx context.Context, request *weirv1.UseLoginRequest) (*weirv1.UseLoginResponse, error) {
	c := h.newCall(ctx)
	found, ok := c.logins.redeem(request.GetCode(), time.Now())
	if !ok {
		return nil, status.Error(codes.NotFound, "invalid login code: it was already used, is more than an hour old, or belongs to another cluster")
	}
	response := &weirv1.UseLoginResponse{User: found.user, Token: found.token}
	c.View(func(m *state.Machine) {
		response.ExpiresAt = m.Directory().Token(found.token, time.Now()).GetExpiresAt()
	})
	return response, nil
}

const (
	// terminalTTL is how long a terminal login waits for confirmation in a browser.
	terminalTTL = 10 * time.Minute
	// signInTTL is the lifetime of a token from an interactive sign-in.
	signInTTL = 12 * time.Hour
)

// terminalLogins holds pending terminal logins, as in the OAuth device flow: the CLI displays a code, a signed-in user
// confirms it in a browser, and the CLI polls for its token. They exist only on the leader.
type terminalLogins struct {
	mu     sync.Mutex // guards the fields below
	byCode map[string]*terminalLogin
	order  []string // codes, oldest first
}

type terminalLogin struct {
	host, key, token string
	expiry           time.Time
}

func newTerminalLogins() *terminalLogins {
	return &terminalLogins{byCode: make(map[string]*terminalLogin)}
}

// newTerminalCode returns a code of eight consonants, which are hard to confuse and form no words.
func newTerminalCode() string {
	const letters = "BCDFGHJKLMNPQRSTVWXZ"
	code := make([]byte, 0, 9)
	for len(code) < cap(code) {
		if len(code) == 4 {
			code = append(code, '-')
			continue
		}
		i, err := rand.Int(rand.Reader, big.NewInt(int64(len(letters))))
		if err != nil {
			panic("coordinator: generate random bytes: " + err.Error())
		}
		code = append(code, letters[i.Int64()])
	}
	return string(code)
}

func (t *terminalLogins) open(host string, now time.Time) (code string, pending terminalLogin) {
	t.mu.Lock()
	defer t.mu.Unlock()
	pending = terminalLogin{host: host, key: rand.Text(), expiry: now.Add(terminalTTL)}
	for code == "" || t.byCode[code] != nil {
		code = newTerminalCode()
	}
	t.byCode[code] = &pending
	t.order = append(t.order, code)
	for len(t.order) > maxLogins || !now.Before(t.lookup(t.order[0]).expiry) {
		delete(t.byCode, t.order[0])
		t.order = t.order[1:]
	}
	return code, pending
}

// lookup returns the login with a code, or an expired zero value if there is none. The caller holds mu.
func (t *terminalLogins) lookup(code string) *terminalLogin {
	if found := t.byCode[code]; found != nil {
		return found
	}
	return new(terminalLogin)
}

// find returns the host of an unconfirmed login.
func (t *terminalLogins) find(code string, now time.Time) (host string, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := t.lookup(code)
	return found.host, now.Before(found.expiry) && found.token == ""
}

// confirm confirms a login by storing its token. It returns false if the login has expired or is already confirmed.
func (t *terminalLogins) confirm(code, token string, now time.Time) (ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := t.lookup(code)
	if !now.Before(found.expiry) || found.token != "" {
		return false
	}
	found.token = token
	return true
}

// poll returns the token of the login with this key, at most once, or "" if it is not confirmed yet. ok is false if the
// login is unknown or expired.
func (t *terminalLogins) poll(key string, now time.Time) (token string, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for code, found := range t.byCode {
		if found.key == key && now.Before(found.expiry) {
			if found.token != "" {
				delete(t.byCode, code)
			}
			return found.token, true
		}
	}
	return "", false
}

func (h Handler) OpenTerminal(ctx context.Context, request *weirv1.OpenTerminalRequest) (*weirv1.OpenTerminalResponse, error) {
	c := h.newCall(ctx)
	code, pending := c.terminals.open(auth.Truncate(request.GetHost()), time.Now())
	return &weirv1.OpenTerminalResponse{Code: code, Key: pending.key, ExpiresAt: timestamppb.New(pending.expiry)}, nil
}

const noTerminal = "no pending login has this code; codes expire after ten minutes"

func (h Handler) AdmitTerminal(ctx context.Context, request *weirv1.AdmitTerminalRequest) (*weirv1.AdmitTerminalResponse, error) {
	c := h.newCall(ctx)
	identity := auth.CallOf(ctx)
	host, ok := c.terminals.find(request.GetCode(), time.Now())
	if !ok {
		return nil, status.Error(codes.NotFound, noTerminal)
	}
	if identity.Caller.Name == "" {
		return nil, status.Error(codes.FailedPrecondition,
			"this browser logged in with the cluster secret, which does not identify a user; create a user token with 'weir token create --user NAME'")
	}
	if request.GetAsk() {
		return &weirv1.AdmitTerminalResponse{Host: host}, nil
	}
	created, err := h.CreateToken(ctx, &weirv1.CreateTokenRequest{Lifetime: durationpb.New(signInTTL), Note: "weir login on " + host})
	if err != nil {
		return nil, err
	}
	if !c.terminals.confirm(request.GetCode(), created.Token, time.Now()) {
		return nil, status.Error(codes.NotFound, noTerminal)
	}
	return &weirv1.AdmitTerminalResponse{Host: host}, nil
}

func (h Handler) TakeTerminal(ctx context.Context, request *weirv1.TakeTerminalRequest) (*weirv1.TakeTerminalResponse, error) {
	token, ok := h.newCall(ctx).terminals.poll(request.GetKey(), time.Now())
	if !ok {
		return nil, status.Error(codes.NotFound, "the login timed out or the leader changed; log in again")
	}
	return &weirv1.TakeTerminalResponse{Token: token}, nil
}

// SignIn creates a token for a user whom the identity provider has authenticated. The token has no secret: a
// coordinator refers to it in a signed browser cookie.
func (h Handler) SignIn(ctx context.Context, request *weirv1.SignInRequest) (*weirv1.SignInResponse, error) {
	c := h.newCall(ctx)
	user := request.GetPerson()
	c.View(func(m *state.Machine) { user.Claims = m.Directory().KnownClaims(request.GetClaims()) })
	expiry := timestamppb.New(time.Now().Add(signInTTL))
	token := &weirv1.PersonToken{
		Id: strings.ToLower(rand.Text()[:8]), Person: user.GetName(), Note: "signed in with a browser", ExpiresAt: expiry, CreatedBy: user.GetName(),
	}
	grant := &weirv1.TokenGrant{Token: token, Person: user}
	if err := auth.ChangeAccess(ctx, c.Term, &weirv1.AccessChange{Change: &weirv1.AccessChange_Grant{Grant: grant}}); err != nil {
		return nil, err
	}
	return &weirv1.SignInResponse{Token: token.Id, ExpiresAt: expiry}, nil
}
