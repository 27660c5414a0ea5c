package login

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/wait"
)

// UnreachableError returns the error for a cluster that is not configured or not running. New users see it first, so it
// includes the command that fixes it.
func UnreachableError(c Cluster) error {
	if len(c.Addresses) == 0 {
		return exitcode.Wrap(exitcode.Unreachable,
			errors.New("no cluster is configured\nstart a local cluster:  weir dev\nor log in to one:       weir login TOKEN@HOST"))
	}
	next := "start a local cluster:  weir dev"
	if c.Directory == "" { // a remote cluster
		next = "check that a coordinator is running and that its name resolves here, or use another address:  weir login TOKEN@HOST"
	}
	return exitcode.Wrap(exitcode.Unreachable, fmt.Errorf("cannot reach a coordinator at %s\n%s", strings.Join(c.Addresses, ", "), next))
}

// ConnectTimeout bounds the search for a leader; an election on a busy machine takes a few seconds.
const ConnectTimeout = 10 * time.Second

// explainAfter is how long a call waits for a leader before the reason is printed.
const explainAfter = 1500 * time.Millisecond

// WithCluster connects to the current cluster and calls f; see Cluster.With.
func WithCluster(ctx context.Context, f func(ctx context.Context, client weirv1.ControlClient) error) error {
	c, err := Load()
	if err != nil {
		return err
	}
	return c.With(ctx, f)
}

// With connects to the cluster, calls f, and converts its error with exitcode.FromRPC. While a call waits for a leader,
// the reason is printed to standard error.
func (c Cluster) With(ctx context.Context, f func(ctx context.Context, client weirv1.ControlClient) error) error {
	client, err := c.Connect(ctx, os.Stderr)
	if err != nil {
		return err
	}
	defer client.Close()
	wrapped := explainWaits(client.Control(), os.Stderr)
	defer wrapped.Stop()
	return exitcode.FromRPC(f(context.WithValue(ctx, clusterKey{}, c), wrapped))
}

// Connect returns a client once the cluster's leader has accepted the token. It records the leader and the current
// coordinator addresses for later connections, and writes warnings to log. The caller must close the client.
func (c Cluster) Connect(ctx context.Context, log io.Writer) (*control.Client, error) {
	if !c.IsListening(ctx) {
		return nil, UnreachableError(c)
	}
	addresses := leaderFirst(c.Addresses)
	warn := func(warning string) { fmt.Fprintln(log, "warning:", warning) }
	client, err := control.New(control.Config{Addresses: addresses, Token: c.Token, User: User(), Warn: warn})
	if err != nil {
		return nil, err
	}
	probeCtx, cancel := context.WithTimeout(ctx, ConnectTimeout)
	defer cancel()
	wrapped := explainWaits(client.Control(), log)
	defer wrapped.Stop()
	cluster, err := wrapped.GetCluster(probeCtx, &weirv1.GetClusterRequest{})
	if err != nil {
		client.Close()
		return nil, c.connectError(ctx, err)
	}
	if leader := client.Leader(); leader != addresses[0] {
		rememberLeader(leader)
	}
	if err := c.updateAddresses(cluster); err != nil {
		warn("cannot save the new coordinator addresses: " + err.Error())
	}
	return client, nil
}

// connectError explains why the first call to the cluster failed.
func (c Cluster) connectError(ctx context.Context, err error) error {
	switch wrongCluster := new(control.WrongClusterError); {
	case errors.As(err, &wrongCluster):
		return exitcode.Wrap(exitcode.Unreachable, err)
	case control.IsAuthError(err):
		return fmt.Errorf("the cluster at %s rejected the token: %s", strings.Join(c.Addresses, ", "), status.Convert(err).Message())
	case status.Code(err) == codes.FailedPrecondition: // The leader waits for an admin.
		return exitcode.Wrap(exitcode.Unreachable, errors.New(status.Convert(err).Message()))
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return exitcode.Wrap(exitcode.Unreachable, fmt.Errorf("the cluster has no leader: %s", status.Convert(err).Message()))
}

// FromContext returns the cluster of the enclosing call of Cluster.With, or the zero Cluster.
func FromContext(ctx context.Context) Cluster {
	c, _ := ctx.Value(clusterKey{}).(Cluster)
	return c
}

// StopExplaining stops a client of Cluster.With from printing why it waits for a leader.
func StopExplaining(client weirv1.ControlClient) {
	if c, ok := client.(explainingClient); ok {
		c.Stop()
	}
}

// clusterKey is the context key for the connected Cluster.
type clusterKey struct{}

// explainingClient is a client that prints the reason whenever a call is waiting for a leader.
type explainingClient struct {
	weirv1.ControlClient
	// Stop ends the printing. It is idempotent.
	Stop func()
}

func explainWaits(client weirv1.ControlClient, w io.Writer) explainingClient {
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		ticks := time.Tick(explainAfter)
		for lastReason := ""; ; {
			select {
			case <-stop:
				return
			case <-ticks:
			}
			reason := LeaderlessReason(client)
			if reason != "" && reason != lastReason {
				fmt.Fprintf(w, "waiting for a leader: %s\n", reason)
			}
			lastReason = reason
		}
	})
	return explainingClient{client, sync.OnceFunc(func() {
		close(stop)
		wg.Wait()
	})}
}

// Leaderless returns the LeaderlessReason of the wrapped client.
func (c explainingClient) Leaderless() string { return LeaderlessReason(c.ControlClient) }

// IsListening reports whether any coordinator accepts TCP connections. It lets callers fail fast on a cluster that is
// down, while still waiting for one that is electing a leader.
func (c Cluster) IsListening(ctx context.Context) bool {
	const headStart = 20 * time.Millisecond
	dialer := net.Dialer{Timeout: 2 * time.Second}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan bool, len(c.Addresses))
	for i, address := range leaderFirst(c.Addresses) {
		go func() {
			if i > 0 { // The first address usually works, which avoids dialing the others.
				if !wait.Sleep(ctx, headStart) {
					results <- false
					return
				}
			}
			conn, err := dialer.DialContext(ctx, "tcp", address)
			if err == nil {
				conn.Close()
			}
			results <- err == nil
		}()
	}
	for range c.Addresses {
		if <-results {
			return true
		}
	}
	return false
}

// LeaderlessReason returns why the cluster has had no leader for longer than an election takes, or "".
func LeaderlessReason(client weirv1.ControlClient) string {
	if c, ok := client.(interface{ Leaderless() string }); ok {
		return c.Leaderless()
	}
	return ""
}

// The address of the last leader is cached, and the next command tries it first, which usually saves a connection and
// its TLS handshake. The address is only a hint: it is ignored unless the login lists it, and a stale hint costs no
// more than having none.

// lastLeaderPath returns the path of the cached leader address, or "" if the user has no cache directory.
func lastLeaderPath() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "weir", "leader")
}

// leaderFirst rotates addresses so that the last known leader is first.
func leaderFirst(addresses []string) []string {
	last, _ := os.ReadFile(lastLeaderPath()) // A missing file means no hint.
	i := max(slices.Index(addresses, string(last)), 0)
	return slices.Concat(addresses[i:], addresses[:i])
}

// rememberLeader caches the leader's address. Errors are ignored, because the hint is optional.
func rememberLeader(address string) {
	if path := lastLeaderPath(); path != "" && os.MkdirAll(filepath.Dir(path), 0o700) == nil {
		_ = os.WriteFile(path, []byte(address), 0o600)
	}
}

// ConsoleURL returns a single-use URL that logs a browser in to the console.
func (c Cluster) ConsoleURL(ctx context.Context, client weirv1.ControlClient) (string, error) {
	login, err := client.CreateLogin(ctx, &weirv1.CreateLoginRequest{})
	if err != nil {
		return "", err
	}
	return BaseURL(c.firstListening(ctx), true) + "/login?code=" + url.QueryEscape(login.GetCode()), nil
}

// firstListening returns the first address that accepts connections, or else the first address. Every coordinator
// serves the console.
func (c Cluster) firstListening(ctx context.Context) string {
	dialer := net.Dialer{Timeout: 2 * time.Second}
	for _, address := range c.Addresses {
		if connection, err := dialer.DialContext(ctx, "tcp", address); err == nil {
			connection.Close()
			return address
		}
	}
	return c.Addresses[0]
}

// BaseURL returns the URL of a gateway or coordinator. It uses HTTPS if the endpoint requires authentication, except on
// loopback, where plain HTTP is accepted.
func BaseURL(address string, authenticated bool) string {
	host, _, _ := net.SplitHostPort(address)
	if ip := net.ParseIP(host); authenticated && (ip == nil || !ip.IsLoopback()) {
		return "https://" + address
	}
	return "http://" + address
}
