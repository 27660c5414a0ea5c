// Package control connects to a cluster's coordinators: it finds the leader, follows leader changes, and retries
// interrupted calls. Start with New. Users then call Client.Control, tasks Client.Join and agents Client.Node.
//
// Leader discovery works as follows. A follower fails every call with UNAVAILABLE and, if it knows the leader, a
// LeaderHint detail. The leader sends the headers of a stream immediately, before any message. Every response from the
// leader lists all coordinators, so a client keeps working even after all of them have been replaced. A hung
// coordinator keeps its connections open without responding, so a waiting client probes it every probeInterval.
package control

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control/overload"
	"github.com/weir-ml/weir/internal/security/pki"
)

// MaxMessageBytes bounds one message between a client and a coordinator, in both directions.
const MaxMessageBytes = 16 << 20

// AuthorizationKey is the metadata key that carries the token, as "Bearer <token>".
const AuthorizationKey = "authorization"

// UserKey is the metadata key that carries the user's login name. The "-bin" suffix allows non-ASCII names.
const UserKey = "weir-user-bin"

// TeamKey is the metadata key that selects the team a user acts for, which owns the resources that the call creates.
const TeamKey = "weir-team"

// CoordinatorsKey is the metadata key under which the leader lists the addresses of all coordinators.
const CoordinatorsKey = "weir-coordinators"

// ObstaclesKey is the metadata key by which a leader advertises support for the Obstacle and CheckpointDamage reports.
// Tasks of release 1.3.0 do not send them without it.
const ObstaclesKey = "weir-obstacles"

// ShortKey is the metadata key by which a client accepts references in place of the large values of runs, such as
// schemas and long file lists. See package cas for the format of references.
const ShortKey = "weir-short"

type fullValuesKey struct{}

// WithFullValues returns a context whose calls return large values inline rather than as references.
func WithFullValues(ctx context.Context) context.Context {
	return context.WithValue(ctx, fullValuesKey{}, true)
}

type teamKey struct{}

// WithTeam returns a context whose calls act for one of the caller's teams.
func WithTeam(ctx context.Context, team string) context.Context {
	if team == "" {
		return ctx
	}
	return context.WithValue(ctx, teamKey{}, team)
}

// StoreMarkKey is the metadata key under which the leader names a marker object that it wrote to the blob store. A
// client that cannot find the object is using a different store.
const StoreMarkKey = "weir-store-mark"

// WarningKey is the metadata key under which the leader warns the user about a call that succeeded.
const WarningKey = "weir-warning"

// IsAuthError reports whether a coordinator rejected a call as unauthenticated or unauthorized.
func IsAuthError(err error) bool {
	code := status.Code(err)
	return code == codes.Unauthenticated || code == codes.PermissionDenied
}

// AuthorityKey is the metadata key under which the leader announces the cluster's newest CA while the previous one is
// still valid.
const AuthorityKey = "weir-authority"

// Config specifies how to connect to a cluster.
type Config struct {
	// Addresses lists one or more coordinators as host:port.
	Addresses []string
	// Token is sent with every call. If it is empty, callers of Conn supply their own token.
	Token string
	// CurrentToken, if set, is called for each call instead, so that a long-lived client follows a rotation of the secret.
	CurrentToken func() string
	// User is the login name of a human caller. Runs record it as a label.
	User string
	// Keys verifies the coordinators, and supplies the client certificate if there is no token. Default: derived from
	// Token.
	Keys *pki.Keyring
	// AllowPlaintext reports whether the client falls back to plaintext after a failed handshake, as it may in a
	// cluster that does not require TLS. Default: never.
	AllowPlaintext func() bool
	// Dial opens connections; nil means TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Warn receives the leader's warnings about calls that succeeded; nil discards them.
	Warn func(warning string)
}

// Client sends calls to the leader. It is safe for concurrent use.
type Client struct {
	cfg Config

	mu           sync.Mutex                  // guards the fields below
	conns        map[string]*grpc.ClientConn // by address; opened lazily
	sockets      map[string]net.Conn         // by address; the latest socket that each of conns has dialed
	leader       string                      // the address to try first
	foundLeader  bool                        // whether a leader has ever responded
	known        []string                    // all coordinator addresses, advertised ones first
	advertised   []string                    // the addresses that the leader advertised
	suspects     map[string]time.Duration    // by address; see suspectTimeout
	slowProbes   overload.Delays             // the durations of recent probes that got a response
	storeMark    string                      // the last value of StoreMarkKey
	timeline     string                      // see TimelineKey; empty until a leader has sent it
	leaderSearch leaderSearch
	// untrusted holds the addresses whose server is not a coordinator of this cluster.
	untrusted map[string]bool
	closed    bool

	token atomic.Pointer[string] // sent with every call

	closing chan struct{} // closed by Close
}

// New returns a client. It connects on the first call.
func New(cfg Config) (*Client, error) {
	if len(cfg.Addresses) == 0 {
		return nil, errors.New("control: no coordinator address specified")
	}
	if cfg.Keys == nil {
		cfg.Keys = pki.KeyringOf(cfg.Token)
	}
	c := &Client{
		cfg: cfg, conns: make(map[string]*grpc.ClientConn), sockets: make(map[string]net.Conn), leader: cfg.Addresses[0], known: distinct(cfg.Addresses),
		suspects: make(map[string]time.Duration), untrusted: make(map[string]bool), closing: make(chan struct{}),
	}
	c.token.Store(&cfg.Token)
	return c, nil
}

func (c *Client) currentToken() string {
	if c.cfg.CurrentToken != nil {
		return c.cfg.CurrentToken()
	}
	return *c.token.Load()
}

// Control returns the user-facing API. Unary calls go to the leader and are retried across leader changes until their
// context is done. The error then has the code UNAVAILABLE and describes the attempts. A stream fails with UNAVAILABLE
// when its leader is lost, and the caller must reopen it.
//
// The result also has a method Leaderless() string, which explains to a waiting user why there is no leader.
func (c *Client) Control() weirv1.ControlClient {
	return searchingClient{weirv1.NewControlClient(leaderConn{c}), c}
}

// Conn returns a connection to the current leader, for invoking methods by name. It retries like Control.
func (c *Client) Conn() grpc.ClientConnInterface { return leaderConn{c} }

// Node opens an agent's stream to the leader. It blocks until there is a leader or ctx is done. The stream ends when
// ctx is done or the leader is lost.
func (c *Client) Node(ctx context.Context) (weirv1.NodeService_ConnectClient, error) {
	return weirv1.NewNodeServiceClient(leaderConn{c}).Connect(ctx)
}

// Addresses returns the known coordinators: those that the leader last advertised, followed by those in Config.
func (c *Client) Addresses() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.known
}

// distinct returns addresses without duplicates, between which a client would cycle without trying the rest.
func distinct(addresses []string) (result []string) {
	for _, address := range addresses {
		if !slices.Contains(result, address) {
			result = append(result, address)
		}
	}
	return result
}

// updateFromHeader records the coordinator addresses, store marker, timeline and CA from a leader's response header.
func (c *Client) updateFromHeader(header metadata.MD) {
	advertised := distinct(header.Get(CoordinatorsKey))
	if len(advertised) == 0 {
		return
	}
	known := distinct(slices.Concat(advertised, c.cfg.Addresses))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known, c.advertised = known, advertised
	c.storeMark = strings.Join(header.Get(StoreMarkKey), "")
	c.timeline = strings.Join(header.Get(TimelineKey), "")
	c.leaderSearch = leaderSearch{}
	c.cfg.Keys.ObserveAuthority(pki.Digest(strings.Join(header.Get(AuthorityKey), "")))
}

// StoreMark returns the key of the marker object that the last leader wrote to the blob store, or "" if it sent none.
func (c *Client) StoreMark() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.storeMark
}

// Close closes all connections.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		close(c.closing)
	}
	c.closed = true
	var errs []error
	for _, conn := range c.conns {
		errs = append(errs, conn.Close())
	}
	clear(c.conns)
	return errors.Join(errs...)
}

// conn returns the connection to an address, creating it if necessary.
func (c *Client) conn(address string) (*grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errClosed
	}
	if conn, ok := c.conns[address]; ok {
		return conn, nil
	}
	conn, err := grpc.NewClient("passthrough:///"+address,
		grpc.WithContextDialer(c.dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()), // c.dial handles TLS
		grpc.WithPerRPCCredentials(callCredentials{c.currentToken, c.cfg.User}),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(MaxMessageBytes), grpc.MaxCallSendMsgSize(MaxMessageBytes)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: retryBackoff.Initial, Multiplier: 1.6, Jitter: 0.2, MaxDelay: retryBackoff.Max},
			MinConnectTimeout: attemptTimeout,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
	)
	if err != nil {
		return nil, err
	}
	c.conns[address] = conn
	return conn, nil
}

// dial opens a connection and verifies that the peer is a coordinator of the cluster.
func (c *Client) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := pki.Dialer{Keys: c.cfg.Keys, Protocols: []string{"h2"}, AllowPlaintext: c.cfg.AllowPlaintext, Dial: c.cfg.Dial}.Connect(ctx, address)
	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.Is(err, pki.ErrUntrusted) {
		c.untrusted[address] = true
	} else {
		delete(c.untrusted, address)
	}
	if err == nil {
		c.sockets[address] = conn
	}
	return conn, err
}

// balancedSocket returns the current connection to an address that may be a load balancer's, or else nil. Closing it
// makes the next call dial again, and so perhaps reach another coordinator.
func (c *Client) balancedSocket(address string) net.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Contains(c.advertised, address) {
		return nil
	}
	return c.sockets[address]
}

// checkCluster returns an error if every known address leads to a server outside the cluster. Retrying cannot fix that.
func (c *Client) checkCluster() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, address := range c.known {
		if !c.untrusted[address] {
			return nil
		}
	}
	return &WrongClusterError{slices.Clone(c.known)}
}

// WrongClusterError reports that no address leads to a coordinator of the expected cluster. Its code is UNAVAILABLE, so
// retry loops treat it like a missing leader.
type WrongClusterError struct {
	// Addresses lists the addresses that were tried.
	Addresses []string
}

func (e *WrongClusterError) Error() string {
	return strings.Join(e.Addresses, " and ") + ": not a coordinator of the cluster that issued the token; " +
		"check the address, that the token is current and not mistyped, and that no proxy terminates TLS"
}

// GRPCStatus converts the error for package status.
func (e *WrongClusterError) GRPCStatus() *status.Status {
	return status.New(codes.Unavailable, e.Error())
}

// callCredentials attaches the token, the user name and per-context options to every call.
type callCredentials struct {
	token func() string
	user  string
}

func (c callCredentials) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	header := make(map[string]string)
	if token := c.token(); token != "" {
		header[AuthorizationKey] = "Bearer " + token
	}
	if c.user != "" {
		header[UserKey] = c.user
	}
	if team, ok := ctx.Value(teamKey{}).(string); ok {
		header[TeamKey] = team
	}
	if ctx.Value(fullValuesKey{}) == nil {
		header[ShortKey] = "1"
	}
	return header, nil
}

func (callCredentials) RequireTransportSecurity() bool { return false }

const storeAdvice = "; check that the store is up, and that the leader can reach it and has valid credentials"

// StoreUnavailable returns the error of a call that failed because the blob store does not respond. The code is not
// Unavailable, because clients would retry that until the store is back.
func StoreUnavailable(url string, cause error) error {
	return status.Errorf(codes.FailedPrecondition, "blob store %s: %v%s", url, cause, storeAdvice)
}

// IsStoreUnavailable reports whether a status was made by StoreUnavailable.
func IsStoreUnavailable(s *status.Status) bool {
	return s.Code() == codes.FailedPrecondition && strings.Contains(s.Message(), storeAdvice)
}

// FormatService returns the health service name under which a coordinator advertises support for a log format.
func FormatService(format uint32) string { return fmt.Sprintf("weir.format.%d", format) }

// SecretService returns the health service name under which a coordinator reports that it has completed a step of a
// cluster secret rotation. authority is the digest of the new CA.
func SecretService(authority string, step uint32) string {
	return fmt.Sprintf("weir.secret.%s.%d", authority, step)
}

// EmptyService returns the health service name under which a coordinator reports that it has no Raft log, and waits for
// its cluster to be restored.
func EmptyService(id string) string { return "weir.empty." + id }

// Serves reports whether the coordinator at address reports SERVING for a health service name.
func (c *Client) Serves(ctx context.Context, address, service string) (bool, error) {
	conn, err := c.conn(address)
	if err != nil {
		return false, err
	}
	response, err := healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{Service: service})
	if status.Code(err) == codes.NotFound {
		return false, nil
	}
	return response.GetStatus() == healthv1.HealthCheckResponse_SERVING, err
}
