// Package control connects to a cluster's coordinators: it finds the leader, follows leader changes, and retries
// interrupted calls. Start with New; people go on with Client.Control, tasks with Client.Join and agents with
// Client.Node.
//
// How the leader is found: a coordinator that does not lead ends every call with UNAVAILABLE and, if it knows the leader,
// the detail LeaderHint. The leader answers a stream with its headers at once, before it has anything to say. Every answer of
// a leader says where all coordinators are, so a client finds its way after each of them was replaced. A coordinator that hangs
// keeps its connections and says nothing: so whoever waits for one asks it every second whether it lives.
package control

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/pki"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// MaxMessageBytes bounds one message between a client and a coordinator, in both directions.
const MaxMessageBytes = 16 << 20

// AuthorizationKey is the metadata key under which a token travels, as "Bearer <token>".
const AuthorizationKey = "authorization"

// UserKey is the metadata key under which people's clients say their login name. Its ending lets it have letters of all alphabets.
const UserKey = "weir-user-bin"

// TeamKey is the metadata key under which people say for which of their teams they work. What they make belongs to it.
const TeamKey = "weir-team"

// CoordinatorsKey is the metadata key under which a leader names the addresses of all coordinators.
const CoordinatorsKey = "weir-coordinators"

// ObstaclesKey is the metadata key by which a leader says that it knows the reports Obstacle and CheckpointDamage. One of the first release
// ends a task that sends them.
const ObstaclesKey = "weir-obstacles"

// ShortKey is the metadata key by which a client says that it can do without large values in what it is told of runs: schemas, say, and
// long lists of files. See package object for what it gets in their place.
const ShortKey = "weir-short"

type wholeKey struct{}

// Whole lets the calls of a context answer with all values as they are, for programs that read them.
func Whole(ctx context.Context) context.Context { return context.WithValue(ctx, wholeKey{}, true) }

type teamKey struct{}

// For lets the calls of a context be made for one team of the caller.
func For(ctx context.Context, team string) context.Context {
	if team == "" {
		return ctx
	}
	return context.WithValue(ctx, teamKey{}, team)
}

// StoreMarkKey is the metadata key under which a leader names an object that it has written to the blob store. Whoever does not find it
// has another store.
const StoreMarkKey = "weir-store-mark"

// Refused reports whether a coordinator has refused a call because of who made it.
func Refused(err error) bool {
	code := status.Code(err)
	return code == codes.Unauthenticated || code == codes.PermissionDenied
}

// AuthorityKey is the metadata key under which a leader names the newest authority of the cluster, while the one before still counts.
const AuthorityKey = "weir-authority"

// Config says where the cluster is.
type Config struct {
	// Addresses of some coordinators, host:port.
	Addresses []string
	// Token is sent with every call; empty means that callers of Conn add theirs.
	Token string
	// User is the login name of whoever calls, if it is a person. Runs have it as a label.
	User string
	// Keys say how to know the coordinators, and who calls where there is no token. Default: what Token says of its cluster.
	Keys *pki.Keyring
	// Older reports whether coordinators may still be of a release without TLS; then these are reached in clear. Default: never.
	Older func() bool
	// Dial opens connections; nil means TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// Client calls the leader. Its methods may be called from several goroutines at once.
type Client struct {
	cfg Config

	mu     sync.Mutex                  // guards the fields below
	conns  map[string]*grpc.ClientConn // by address, opened when first needed
	leader string                      // where to try first
	met    bool                        // a leader has answered
	known  []string                    // addresses of coordinators, first those that a leader has named
	named  []string                    // those of them that a leader has named
	doubts map[string]time.Duration    // see doubt; by address
	mark   string                      // what the last leader said under StoreMarkKey
	search search
	// strangers are addresses at which somebody else than a coordinator of the cluster answers.
	strangers map[string]bool
	closed    bool

	token atomic.Pointer[string] // sent with every call

	closing chan struct{} // closed by Close
}

// New returns a client; it connects at the first call.
func New(cfg Config) (*Client, error) {
	if len(cfg.Addresses) == 0 {
		return nil, errors.New("control: no coordinator address specified")
	}
	if cfg.Keys == nil {
		cfg.Keys = pki.KeyringOf(cfg.Token)
	}
	c := &Client{
		cfg: cfg, conns: make(map[string]*grpc.ClientConn), leader: cfg.Addresses[0], known: cfg.Addresses,
		doubts: make(map[string]time.Duration), strangers: make(map[string]bool), closing: make(chan struct{}),
	}
	c.token.Store(&cfg.Token)
	return c, nil
}

// Control returns the interface for people. Its unary calls go to the leader, and are repeated after a change of leader
// until their context ends; then the error has the code UNAVAILABLE and says what was tried. A stream ends with UNAVAILABLE
// when its leader is lost: the caller opens it anew.
//
// The client also has a method Leaderless() string, which says to those who wait why no coordinator leads.
func (c *Client) Control() weirv1.ControlClient {
	return searchingClient{weirv1.NewControlClient(leaderConn{c}), c}
}

// Conn returns a connection to whichever coordinator leads, for those who call methods by their names. It behaves as Control does.
func (c *Client) Conn() grpc.ClientConnInterface { return leaderConn{c} }

// Node opens the stream of an agent at the leader. It waits until there is one or ctx ends; the stream lives as long as
// ctx and the leader.
func (c *Client) Node(ctx context.Context) (weirv1.NodeService_ConnectClient, error) {
	return weirv1.NewNodeServiceClient(leaderConn{c}).Connect(ctx)
}

// Addresses returns where coordinators are, as far as is known: first as the last leader said, then as Config says.
func (c *Client) Addresses() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.known
}

// learn takes in what a leader said of the coordinators.
func (c *Client) learn(header metadata.MD) {
	named := header.Get(CoordinatorsKey)
	if len(named) == 0 {
		return
	}
	known := slices.Clone(named)
	for _, address := range c.cfg.Addresses {
		if !slices.Contains(named, address) {
			known = append(known, address)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known, c.named = known, named
	c.mark = strings.Join(header.Get(StoreMarkKey), "")
	c.cfg.Keys.Hear(pki.Digest(strings.Join(header.Get(AuthorityKey), "")))
}

// StoreMark returns the key of an object that the last leader has written to the blob store, or "" if it has named none.
func (c *Client) StoreMark() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mark
}

// Close ends all connections.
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

// conn returns the connection to an address, opening it if need be.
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
		grpc.WithTransportCredentials(insecure.NewCredentials()), // the dialer has seen to that
		grpc.WithPerRPCCredentials(caller{&c.token, c.cfg.User}),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(MaxMessageBytes), grpc.MaxCallSendMsgSize(MaxMessageBytes)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: firstPause, Multiplier: 1.6, Jitter: 0.2, MaxDelay: longestPause},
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

// dial opens a connection to a coordinator, and to nobody else.
func (c *Client) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := pki.Dialer{Keys: c.cfg.Keys, Protocols: []string{"h2"}, Older: c.cfg.Older, Dial: c.cfg.Dial}.Connect(ctx, address)
	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.Is(err, pki.ErrStranger) {
		c.strangers[address] = true
	} else {
		delete(c.strangers, address)
	}
	return conn, err
}

// astray returns an error if no known address leads to the cluster. Only a person can change that.
func (c *Client) astray() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, address := range c.known {
		if !c.strangers[address] {
			return nil
		}
	}
	return &AstrayError{slices.Clone(c.known)}
}

// AstrayError says that somebody else than the cluster answers. To those who try again it is like any coordinator that does not lead.
type AstrayError struct {
	// Addresses are all that were tried.
	Addresses []string
}

func (e *AstrayError) Error() string {
	return strings.Join(e.Addresses, " and ") + ": not a coordinator of the cluster that issued the token; check the address, and that the token is current"
}

// GRPCStatus lets package status read the error.
func (e *AstrayError) GRPCStatus() *status.Status { return status.New(codes.Unavailable, e.Error()) }

// caller sends a token, and the name of a person, with every call.
type caller struct {
	token *atomic.Pointer[string]
	user  string
}

func (c caller) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	header := make(map[string]string)
	if token := *c.token.Load(); token != "" {
		header[AuthorizationKey] = "Bearer " + token
	}
	if c.user != "" {
		header[UserKey] = c.user
	}
	if team, named := ctx.Value(teamKey{}).(string); named {
		header[TeamKey] = team
	}
	if ctx.Value(wholeKey{}) == nil {
		header[ShortKey] = "1"
	}
	return header, nil
}

func (caller) RequireTransportSecurity() bool { return false }
