package coordinator

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// NodeToken returns the token of agents in the cluster with this secret.
func NodeToken(secret string) string { return derive(secret, "node") }

// taskToken opens TaskService for one task. It names the task, so that it is of no use to another.
func taskToken(secret, taskID string) string { return taskID + "." + derive(secret, "task:"+taskID) }

// gangSecret opens the data plane of a training to its tasks. It is the same after every change of the gang.
func gangSecret(secret, training string) []byte { return mac(secret, "gang:"+training) }

func derive(secret, purpose string) string { return hex.EncodeToString(mac(secret, purpose)) }

func mac(secret, purpose string) []byte {
	h := hmac.New(sha256.New, []byte(secret))
	h.Write([]byte(purpose))
	return h.Sum(nil)
}

// identity is who calls.
type identity struct {
	role   role
	taskID string // set for roleTask
	// node is the name of a node with a certificate, and expired is set if that has to be renewed before all else.
	node    string
	expired bool
	// caller is a person, with their rights and the team for which they work.
	caller rbac.Caller
	// token is the id of the person's token.
	token string
	// secret is set for whoever has the secret of the cluster: an admin, and a coordinator of an earlier release.
	secret bool
	// job is set for a person whose batch job calls for them, and vouched as in its spec.
	job, vouched bool
	// joinToken is set for roleNewcomer.
	joinToken *weirv1.JoinToken
}

func (i identity) is(r role) bool { return i.role == r || i.secret && r == roleCoordinator }

// identify returns who a token belongs to.
func (c *Coordinator) identify(token string, now time.Time) (identity, bool) {
	equal := func(want string) bool { return hmac.Equal([]byte(token), []byte(want)) }
	for _, secret := range c.ring.counting() {
		if equal(secret) {
			return identity{role: rolePerson, caller: rbac.Caller{Everywhere: rbac.Admin}, secret: true}, true
		}
		if equal(NodeToken(secret)) {
			return identity{role: roleNode}, true
		}
		if end := strings.LastIndexByte(token, '.'); end >= 0 && equal(taskToken(secret, token[:end])) {
			return identity{role: roleTask, taskID: token[:end]}, true
		}
	}
	if strings.HasPrefix(token, jobPrefix) {
		return c.identifyJob(token)
	}
	if own, err := pki.ParseToken(token); err == nil {
		var caller rbac.Caller
		var ok bool
		c.store.view(func(m *state.Machine) { caller, ok = m.Caller(own.ID, own.Hash(), now) })
		if joining := c.newcomer(own, now); !ok && joining != nil {
			return identity{role: roleNewcomer, joinToken: joining}, true
		}
		return identity{role: rolePerson, caller: caller, token: own.ID}, ok
	}
	for _, secret := range c.ring.counting() {
		if id, ok := readBrowserToken(secret, token, now); ok {
			who := identity{role: rolePerson, token: id}
			c.store.view(func(m *state.Machine) {
				found := m.Token(id, now)
				if ok = found != nil; ok {
					who.caller = m.Bearer(found)
				}
			})
			return who, ok
		}
	}
	return identity{}, false
}

// browserToken lets a browser call as whoever has the token with this id, until then. Only coordinators can make one, and it is of no use when the
// token has gone. So nobody has to keep a secret in a cookie that opens more than the console.
func browserToken(secret, id string, until time.Time) string {
	text := browserPrefix + id + "." + strconv.FormatInt(until.Unix(), 10)
	return text + "." + derive(secret, text)
}

const browserPrefix = "browser:"

func readBrowserToken(secret, text string, now time.Time) (id string, ok bool) {
	id, rest, _ := strings.Cut(strings.TrimPrefix(text, browserPrefix), ".")
	seconds, _, _ := strings.Cut(rest, ".")
	until, err := strconv.ParseInt(seconds, 10, 64)
	return id, err == nil && now.Before(time.Unix(until, 0)) && hmac.Equal([]byte(text), []byte(browserToken(secret, id, time.Unix(until, 0))))
}

// whoCalls goes by the token of a call, or without one by the certificate of its connection.
func (c *Coordinator) whoCalls(header []string, arrival arrival) (identity, error) {
	if len(header) != 1 {
		return c.certified(arrival)
	}
	token := strings.TrimPrefix(header[0], "Bearer ")
	if who, ok := c.identify(token, time.Now()); ok {
		return who, nil
	}
	if _, err := pki.ParseToken(token); err == nil {
		return identity{}, c.unknown("invalid token: it is mistyped, expired, already used or revoked; ask an admin for a new one")
	}
	return identity{}, status.Error(codes.Unauthenticated, "the token is not valid in this cluster")
}

// authorize says who makes a call, if the rules let them.
func (c *Coordinator) authorize(ctx context.Context, method string) (identity, rule, error) {
	arrival := arrivalOf(ctx)
	if c.tooOpen(arrival) {
		return identity{}, rule{}, status.Error(codes.Unauthenticated, onlyTLS)
	}
	who, err := c.whoCalls(metadata.ValueFromIncomingContext(ctx, control.AuthorizationKey), arrival)
	if err != nil {
		return identity{}, rule{}, err
	}
	r := rules[method]
	switch {
	case who.expired && method != weirv1.MachineService_Enter_FullMethodName:
		// not Unauthenticated: nodes take that for their removal, and end
		err = status.Error(codes.FailedPrecondition, "the node's certificate is outdated; it is renewed within an hour, or when the agent restarts")
	case !slices.ContainsFunc(r.roles, who.is):
		err = status.Errorf(codes.PermissionDenied, "a %s may not call %s", who.role, method)
	case who.job && !slices.Contains(methodsOfJobs, method):
		err = status.Errorf(codes.PermissionDenied, "a batch job is not allowed to call the method %s", method)
	case who.role == rolePerson:
		who.caller, err = c.actFor(who.caller, teamOf(ctx), method, r)
	}
	return who, r, err
}

// teamOf returns the team for which a caller says to work, if any.
func teamOf(ctx context.Context) string {
	return strings.Join(metadata.ValueFromIncomingContext(ctx, control.TeamKey), ",")
}

// call is what a handler learns from its context.
type call struct {
	identity
	rule rule
	term *term
	// user is the name of the person. Whoever has the secret of the cluster says it, for people's convenience.
	user string
}

type callKey struct{}

// maxUserName is more than systems allow.
const maxUserName = 256

func userOf(ctx context.Context) string {
	names := metadata.ValueFromIncomingContext(ctx, control.UserKey)
	if len(names) != 1 || len(names[0]) > maxUserName || !utf8.ValidString(names[0]) {
		return ""
	}
	return names[0]
}

func callOf(ctx context.Context) call {
	c, _ := ctx.Value(callKey{}).(call)
	return c
}
