// Package auth authenticates and authorizes the calls that a coordinator receives, limits how many run concurrently, and
// records them in the audit log.
//
// Authenticator.Authorize identifies the caller by token or certificate, and applies the method's entry in the rule table
// (rules.go); a method without an entry is denied. NewContext then attaches a Call, whose Term shows only the caller's
// teams, and handlers read it with CallOf. An Authenticator works on every coordinator, an Auditor only on the leader.
package auth

import (
	"context"
	"crypto/hmac"
	"crypto/subtle"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/portmux"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Authenticator identifies callers and checks their permissions. It is safe for concurrent use.
type Authenticator struct {
	node        *consensus.Node
	store       *fsm.Store
	ring        *keyring.Ring
	currentTerm func() *leader.Term
}

// NewAuthenticator returns an Authenticator. currentTerm must return nil unless the coordinator is the leader.
func NewAuthenticator(node *consensus.Node, store *fsm.Store, ring *keyring.Ring, currentTerm func() *leader.Term) *Authenticator {
	return &Authenticator{node: node, store: store, ring: ring, currentTerm: currentTerm}
}

// Identity is an authenticated caller.
type Identity struct {
	Role   Role
	TaskID string // set for RoleTask
	// Node is the name of a node that presented a certificate. expired is set if the certificate must be renewed before
	// any other call.
	Node    string
	expired bool
	// Caller is the user, with their roles and the team that they act for.
	Caller rbac.Caller
	// Token is the id of the user's token.
	Token string
	// HasClusterSecret is set if the caller presented the cluster secret, as admins and coordinators of earlier
	// releases do.
	HasClusterSecret bool
	// IsJob is set if a batch job calls on behalf of its owner. Vouched is set if that job was submitted with the
	// cluster secret.
	IsJob, Vouched bool
	// OwnRun is set for the MLflow token of a command: the id of the only run that it may use.
	OwnRun string
	// LoggingTask is the id of that command's task.
	LoggingTask string
	// JoinToken is set for RoleJoining.
	JoinToken *weirv1.JoinToken
}

func (i Identity) hasRole(r Role) bool {
	return i.Role == r || (i.HasClusterSecret && r == RoleCoordinator)
}

// Identify returns the identity that a token authenticates, and false if the token is invalid.
func (a *Authenticator) Identify(token string, now time.Time) (Identity, bool) {
	equal := func(want string) bool { return hmac.Equal([]byte(token), []byte(want)) }
	for _, secret := range a.ring.Accepted() {
		if equal(secret) {
			return Identity{Role: RoleUser, Caller: rbac.Caller{ClusterRole: rbac.Admin}, HasClusterSecret: true}, true
		}
		if equal(keyring.NodeToken(secret)) {
			return Identity{Role: RoleNode}, true
		}
		if end := strings.LastIndexByte(token, '.'); end >= 0 && equal(keyring.TaskToken(secret, token[:end])) {
			return Identity{Role: RoleTask, TaskID: token[:end]}, true
		}
	}
	if strings.HasPrefix(token, keyring.JobTokenPrefix) {
		return a.identifyJob(token)
	}
	if strings.HasPrefix(token, keyring.LoggingTokenPrefix) {
		return a.identifyLogger(token)
	}
	if parsed, err := pki.ParseToken(token); err == nil {
		var caller rbac.Caller
		var ok bool
		a.store.View(func(m *state.Machine) { caller, ok = m.Directory().Caller(parsed.ID, parsed.Hash(), now) })
		if joinToken := a.findJoinToken(parsed, now); !ok && joinToken != nil {
			return Identity{Role: RoleJoining, JoinToken: joinToken}, true
		}
		return Identity{Role: RoleUser, Caller: caller, Token: parsed.ID}, ok
	}
	for _, secret := range a.ring.Accepted() {
		if tokenID, ok := keyring.ParseBrowserToken(secret, token, now); ok {
			id := Identity{Role: RoleUser, Token: tokenID}
			a.store.View(func(m *state.Machine) {
				found := m.Directory().Token(tokenID, now)
				ok = found != nil
				if ok {
					id.Caller = m.Directory().Bearer(found)
				}
			})
			return id, ok
		}
	}
	return Identity{}, false
}

// authenticate identifies a caller by its bearer token or, if there is no token, by its client certificate.
func (a *Authenticator) authenticate(header []string, conn portmux.ConnInfo) (Identity, error) {
	if len(header) != 1 {
		return a.identifyCertificate(conn)
	}
	token := strings.TrimPrefix(header[0], "Bearer ")
	id, ok := a.Identify(token, time.Now())
	if ok {
		return id, nil
	}
	if _, err := pki.ParseToken(token); err == nil {
		return Identity{}, unknownCallerError("invalid token: it is mistyped, expired, already used or revoked; ask an admin for a new one")
	}
	const invalid = "the token is not valid in this cluster"
	// These tokens stand for a user's token or a live task, so their validity also depends on the state.
	isBrowser := id.Token != ""
	if isBrowser || strings.HasPrefix(token, keyring.JobTokenPrefix) || strings.HasPrefix(token, keyring.LoggingTokenPrefix) {
		return Identity{}, unknownCallerError(invalid)
	}
	return Identity{}, status.Error(codes.Unauthenticated, invalid)
}

// Authorize authenticates a call and checks it against the method's rule. If permission is denied, it still returns the
// identity, for the audit log.
func (a *Authenticator) Authorize(ctx context.Context, method string) (Identity, Rule, error) {
	conn := portmux.FromContext(ctx)
	if a.LacksTLS(conn) {
		return Identity{}, Rule{}, status.Error(codes.Unauthenticated, tlsRequiredMessage)
	}
	id, err := a.authenticate(metadata.ValueFromIncomingContext(ctx, control.AuthorizationKey), conn)
	if err != nil {
		return Identity{}, Rule{}, err
	}
	r := ruleByMethod[method]
	switch {
	case id.expired && method != weirv1.MachineService_Enter_FullMethodName:
		// Do not return Unauthenticated: the agent would conclude that its node had been removed, and exit.
		err = control.ErrOutdatedCertificate
	case !slices.ContainsFunc(r.roles, id.hasRole):
		err = status.Errorf(codes.PermissionDenied, "a %s may not call %s", id.Role, method)
	case id.IsJob && !slices.Contains(jobMethods, method):
		err = status.Errorf(codes.PermissionDenied, "a batch job is not allowed to call the method %s", method)
	case id.OwnRun != "" && !slices.Contains(loggingMethods, method):
		err = status.Errorf(codes.PermissionDenied, "a step's MLflow token is not allowed to call the method %s", method)
	case id.Role == RoleUser:
		id.Caller, err = a.actFor(id.Caller, requestedTeam(ctx), method, r)
	}
	return id, r, err
}

// tlsRequiredMessage is the error message for plaintext calls.
const tlsRequiredMessage = "this cluster requires TLS; use a client of the same release as the coordinators"

// LacksTLS reports whether a connection must be rejected because it is remote and unencrypted, and the cluster requires
// TLS.
func (a *Authenticator) LacksTLS(conn portmux.ConnInfo) bool {
	return !conn.Local && !conn.Secure && a.store.RequiresTLS()
}

// unknownCallerError refuses a caller that is not in the state.
type unknownCallerError string

func (e unknownCallerError) Error() string { return string(e) }

func (e unknownCallerError) GRPCStatus() *status.Status {
	return status.New(codes.Unauthenticated, string(e))
}

// DependsOnState reports whether a coordinator with a newer state might accept a call that Authorize has refused. It
// may know more tokens, tasks, nodes and roles.
func DependsOnState(id Identity, refusal error) bool {
	return id.Role == RoleUser || errors.As(refusal, new(unknownCallerError))
}

// identifyCertificate identifies a caller by its client certificate. A node's certificate is valid only while the state
// lists the node with the same key.
func (a *Authenticator) identifyCertificate(conn portmux.ConnInfo) (Identity, error) {
	// The clock may have been corrected since the handshake.
	expired := conn.Peer.Expired && !pki.IsValidAt(conn.Peer.Issued, time.Now())
	switch conn.Peer.Role {
	case pki.Coordinator:
		return Identity{Role: RoleCoordinator, expired: expired}, nil
	case pki.Node:
		var member *weirv1.JoinedMachine
		a.store.View(func(m *state.Machine) { member = m.Directory().Member(string(pki.Node), conn.Peer.Name) })
		if member.GetKey() != string(conn.Peer.Key) {
			if readmitted, err := a.readmit(conn.Peer); err != nil {
				return Identity{}, err
			} else if !readmitted {
				return Identity{}, unknownCallerError(fmt.Sprintf("node %s was removed from this cluster", conn.Peer.Name))
			}
		}
		return Identity{Role: RoleNode, Node: conn.Peer.Name, expired: expired}, nil
	}
	return Identity{}, status.Error(codes.Unauthenticated, "a token is required")
}

// identifyJob identifies a caller by the token of a batch job.
func (a *Authenticator) identifyJob(token string) (id Identity, ok bool) {
	key, err := a.ring.JobsKey(a.store.View)
	end := strings.LastIndexByte(token, '.')
	if err != nil || end < len(keyring.JobTokenPrefix) || !hmac.Equal([]byte(token), []byte(keyring.JobToken(key, token[len(keyring.JobTokenPrefix):end]))) {
		return Identity{}, false
	}
	id = Identity{Role: RoleUser, IsJob: true}
	a.store.View(func(m *state.Machine) {
		id.Caller, id.Vouched, ok = stateview.JobCaller(m, token[len(keyring.JobTokenPrefix):end])
	})
	return id, ok
}

// findJoinToken returns the stored join token that matches token, or nil if there is no valid one.
func (a *Authenticator) findJoinToken(token pki.Token, now time.Time) (found *weirv1.JoinToken) {
	a.store.View(func(m *state.Machine) { found = m.Directory().JoinToken(token.ID, now) })
	if found == nil || subtle.ConstantTimeCompare(found.Hash, token.Hash()) != 1 {
		return nil
	}
	return found
}

// actFor returns the caller acting for the team that a call names, if the team exists and the rule allows the call.
//
// A caller without a cluster-wide role gets the same error for a team that does not exist as for a team that the caller
// does not belong to. For a caller with a cluster-wide role, the team must exist only if it scopes the call. Such callers
// can thus still list and create teams, and a coordinator that inherits WEIR_TEAM can still call its peers.
func (a *Authenticator) actFor(caller rbac.Caller, team, method string, r Rule) (rbac.Caller, error) {
	caller, denyErr := caller.ForTeam(team)
	scoped := r.scope == scopeCallerTeam || (r.scope == scopeOwnerTeam && method != weirv1.Control_ChangeTeam_FullMethodName)
	var missing bool
	var nearest, hint string
	if team != "" {
		a.store.View(func(m *state.Machine) {
			missing = scoped && !m.Directory().HasTeam(team)
			if !missing && denyErr == nil {
				return
			}
			nearest = m.NearestTeam(team, caller)
			if nearest != "" {
				hint = fmt.Sprintf(" (did you mean %q?)", nearest)
			}
		})
	}
	switch {
	case denyErr != nil:
		return caller, status.Error(codes.PermissionDenied, denyErr.Error()+hint)
	case missing:
		return caller, status.Error(codes.NotFound, (&access.UnknownTeamError{Name: team, Nearest: nearest}).Error())
	}
	if err := r.checkRole(caller); err != nil {
		return caller, status.Error(codes.PermissionDenied, err.Error())
	}
	return caller, nil
}

// readmit adds a node back after a restore has lost its membership, and reports whether the node was added. After an error
// the node should retry: it must not conclude that it was removed.
func (a *Authenticator) readmit(node pki.Identity) (bool, error) {
	t, eligible := a.currentTerm(), false
	a.store.View(func(m *state.Machine) { eligible = m.Directory().MayRejoin(node.Name, node.Issued, time.Now()) })
	if t == nil || !eligible {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(t.Context(), consensus.RPCTimeout)
	defer cancel()
	member := &weirv1.JoinedMachine{Role: access.RoleNode, Name: node.Name, Key: string(node.Key), JoinedAt: timestamppb.New(node.Issued)}
	result, err := a.node.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_RejoinNode{RejoinNode: member}})
	if err != nil {
		return false, a.node.NotLeaderError(a.currentTerm() != nil)
	}
	if result.Err == nil {
		t.Logger().Info("node readmitted after a restore", "node", node.Name)
	}
	return result.Err == nil, nil
}

// WatchPermissions returns a context that is canceled with ErrPermissionsChanged when the caller's token expires or is
// revoked, or the caller's roles change. The client then retries and is authorized again.
func (a *Authenticator) WatchPermissions(ctx context.Context) (context.Context, context.CancelFunc) {
	id := CallOf(ctx)
	if id.Token == "" {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go func() { // exits when ctx is canceled
		for ctx.Err() == nil {
			var expiry time.Time
			changed := a.store.Watch(fsm.TopicAccess, func(m *state.Machine) {
				token := m.Directory().Token(id.Token, time.Now())
				if token == nil {
					cancel(ErrPermissionsChanged)
					return
				}
				if now, err := m.Directory().Bearer(token).ForTeam(requestedTeam(ctx)); err != nil || !reflect.DeepEqual(now, id.Caller) {
					cancel(ErrPermissionsChanged)
				}
				if token.ExpiresAt != nil {
					expiry = token.ExpiresAt.AsTime()
				}
			})
			wait.Until(ctx, changed, expiry)
		}
	}()
	return ctx, func() { cancel(nil) }
}

// ErrPermissionsChanged is the cancellation cause of a context from WatchPermissions.
var ErrPermissionsChanged = errors.New("the permissions of this token have changed")
