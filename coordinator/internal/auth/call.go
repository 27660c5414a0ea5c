package auth

import (
	"cmp"
	"context"
	"crypto/hmac"
	"net"
	"strings"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// Call describes an authorized call. Handlers get it from CallOf.
type Call struct {
	Identity
	Rule Rule
	Term *leader.Term
	// User is the caller's name. With the cluster secret, it is an unverified label that the client supplies.
	User string
}

type callKey struct{}

// CallOf returns the call that ctx belongs to. It is zero in the leader's own loops, and in methods that any coordinator
// serves.
func CallOf(ctx context.Context) Call {
	c, _ := ctx.Value(callKey{}).(Call)
	return c
}

// WithCall returns a context from which CallOf returns c.
func WithCall(ctx context.Context, c Call) context.Context {
	return context.WithValue(ctx, callKey{}, c)
}

// NewContext returns the context for an authorized call in term t. A user gets a view of t that is limited to the user's
// teams.
func NewContext(ctx context.Context, id Identity, r Rule, t *leader.Term) context.Context {
	user := id.Caller.Name
	if id.HasClusterSecret {
		user = claimedUser(ctx)
	}
	if id.Role == RoleUser {
		t = t.For(id.Caller, r.minRole)
		if r.scope == scopeCluster { // Cluster-wide cleanup must see what every team needs.
			t = t.WithTeams(nil)
		}
	}
	return WithCall(ctx, Call{id, r, t, user})
}

// maxUserName limits a client-supplied user name, in bytes. It exceeds the limits of operating systems.
const maxUserName = 256

func claimedUser(ctx context.Context) string {
	names := metadata.ValueFromIncomingContext(ctx, control.UserKey)
	if len(names) != 1 || len(names[0]) > maxUserName || !utf8.ValidString(names[0]) {
		return ""
	}
	return names[0]
}

// requestedTeam returns the team in the call's metadata, or "".
func requestedTeam(ctx context.Context) string {
	return strings.Join(metadata.ValueFromIncomingContext(ctx, control.TeamKey), ",")
}

// CallerTeam returns the team that owns the resources that the caller creates.
func CallerTeam(ctx context.Context) string {
	if team, ok := ctx.Value(teamKey{}).(string); ok {
		return cmp.Or(team, rbac.DefaultTeam)
	}
	return cmp.Or(CallOf(ctx).Caller.Team, rbac.DefaultTeam)
}

type teamKey struct{}

// WithTeam overrides CallerTeam, for work that the leader does on behalf of a team.
func WithTeam(ctx context.Context, team string) context.Context {
	return context.WithValue(ctx, teamKey{}, team)
}

// originKey is the metadata key for the client address of an HTTP request that a coordinator forwards. The value is
// signed, because any client could set it.
const originKey = "weir-origin"

// forwardingConn adds originKey to each outgoing call.
type forwardingConn struct {
	grpc.ClientConnInterface
	secret string
}

type addressKey struct{}

func (c forwardingConn) withOrigin(ctx context.Context) context.Context {
	address, ok := ctx.Value(addressKey{}).(string)
	if !ok {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, originKey, address+" "+keyring.Derive(c.secret, "origin:"+address))
}

func (c forwardingConn) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	return c.ClientConnInterface.Invoke(c.withOrigin(ctx), method, request, response, options...)
}

func (c forwardingConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.ClientConnInterface.NewStream(c.withOrigin(ctx), desc, method, options...)
}

// originOf returns the client's host: the forwarded origin if its signature is valid, and otherwise the peer address.
func originOf(ctx context.Context, t *leader.Term) string {
	for _, origin := range metadata.ValueFromIncomingContext(ctx, originKey) {
		address, signature, _ := strings.Cut(origin, " ")
		for _, secret := range t.Keyring().Accepted() {
			if hmac.Equal([]byte(signature), []byte(keyring.Derive(secret, "origin:"+address))) {
				return address
			}
		}
	}
	if p, ok := peer.FromContext(ctx); ok {
		return hostOnly(p.Addr.String())
	}
	return ""
}

func hostOnly(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// ForwardOrigin returns a connection that adds to each call the signed client address from WithRemoteAddr.
func ForwardOrigin(conn grpc.ClientConnInterface, secret string) grpc.ClientConnInterface {
	return forwardingConn{conn, secret}
}

// WithRemoteAddr returns a context that carries the address of an HTTP client.
func WithRemoteAddr(ctx context.Context, address net.Addr) context.Context {
	return context.WithValue(ctx, addressKey{}, hostOnly(address.String()))
}
