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

	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/exitcode"
)

// UnreachableError is what a newcomer meets first, so it says what to type.
func UnreachableError(c Cluster) error {
	if len(c.Addresses) == 0 {
		return exitcode.Wrap(exitcode.Unreachable, errors.New("no cluster is configured\nstart a local cluster:  weir dev\nor log in to one:       weir login TOKEN@HOST"))
	}
	next := "start a local cluster:  weir dev"
	if c.Directory == "" { // It is one of other machines.
		next = "restart a coordinator, or log in to one that is running:  weir login TOKEN@HOST"
	}
	return exitcode.Wrap(exitcode.Unreachable, fmt.Errorf("cannot reach a coordinator at %s\n%s", strings.Join(c.Addresses, ", "), next))
}

// ConnectTimeout bounds the search for a leader; an election on a busy machine takes a few seconds.
const ConnectTimeout = 10 * time.Second

// explainAfter is when that search is explained to the one who waits.
const explainAfter = 1500 * time.Millisecond

// WithCluster connects to the cluster of the context and calls f.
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
	explained := explainWaits(client.Control(), os.Stderr)
	defer explained.Stop()
	return exitcode.FromRPC(f(context.WithValue(ctx, clusterKey{}, c), explained))
}

// Connect returns a client once the cluster's leader has accepted the token. It records the leader and the current
// coordinator addresses for later connections, and writes warnings to log. The caller must close the client.
func (c Cluster) Connect(ctx context.Context, log io.Writer) (*control.Client, error) {
	if !c.IsListening(ctx) {
		return nil, UnreachableError(c)
	}
	addresses := leaderFirst(c.Addresses)
	client, err := control.New(control.Config{Addresses: addresses, Token: c.Token, User: User()})
	if err != nil {
		return nil, err
	}
	probe, cancel := context.WithTimeout(ctx, ConnectTimeout)
	defer cancel()
	explained := explainWaits(client.Control(), log)
	defer explained.Stop()
	cluster, err := explained.GetCluster(probe, &weirv1.GetClusterRequest{})
	if err != nil {
		client.Close()
		return nil, c.connectError(ctx, err)
	}
	if leader := client.Leader(); leader != addresses[0] {
		rememberLeader(leader)
	}
	if err := c.updateAddresses(cluster); err != nil {
		fmt.Fprintf(log, "warning: cannot save the new coordinator addresses: %v\n", err)
	}
	return client, nil
}

// connectError explains why the first call to the cluster failed.
func (c Cluster) connectError(ctx context.Context, err error) error {
	switch astray := new(control.AstrayError); {
	case errors.As(err, &astray):
		return exitcode.Wrap(exitcode.Unreachable, err)
	case control.Refused(err):
		return fmt.Errorf("the cluster at %s rejected the token: %s", strings.Join(c.Addresses, ", "), status.Convert(err).Message())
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

// clusterKey is where the context of a command has the Cluster that it talks to.
type clusterKey struct{}

// explainingClient says why a command waits, whenever it does so for want of a leader.
type explainingClient struct {
	weirv1.ControlClient
	// Stop is for those who tell it themselves from now on.
	Stop func()
}

func explainWaits(client weirv1.ControlClient, to io.Writer) explainingClient {
	ended := make(chan struct{})
	var explaining sync.WaitGroup
	explaining.Go(func() {
		ticker := time.NewTicker(explainAfter)
		defer ticker.Stop()
		for said := ""; ; {
			select {
			case <-ended:
				return
			case <-ticker.C:
			}
			why := LeaderlessReason(client)
			if why != "" && why != said {
				fmt.Fprintf(to, "waiting for a leader: %s\n", why)
			}
			said = why
		}
	})
	return explainingClient{client, sync.OnceFunc(func() {
		close(ended)
		explaining.Wait()
	})}
}

// Leaderless says why no leader has answered for a while.
func (c explainingClient) Leaderless() string { return LeaderlessReason(c.ControlClient) }

// IsListening tells a cluster that is down from one that elects a leader: the first needs no patience.
func (c Cluster) IsListening(ctx context.Context) bool {
	const headStart = 20 * time.Millisecond
	dialer := net.Dialer{Timeout: 2 * time.Second}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	listens := make(chan bool, len(c.Addresses))
	for i, address := range leaderFirst(c.Addresses) {
		go func() {
			if i > 0 { // The first one mostly answers, and then the others are left in peace.
				select {
				case <-time.After(headStart):
				case <-ctx.Done():
					listens <- false
					return
				}
			}
			connection, err := dialer.DialContext(ctx, "tcp", address)
			if err == nil {
				connection.Close()
			}
			listens <- err == nil
		}()
	}
	for range c.Addresses {
		if <-listens {
			return true
		}
	}
	return false
}

// LeaderlessReason says why no coordinator leads, if that has been so for more than an election.
func LeaderlessReason(client weirv1.ControlClient) string {
	if c, ok := client.(interface{ Leaderless() string }); ok {
		return c.Leaderless()
	}
	return ""
}

// A command asks the coordinator first that led when the last command ran. That saves it a connection with its TLS handshake in most
// calls. The address is only a hint: it counts if the context names it too, and a wrong one costs what having none does.

// lastLeaderPath returns "" for a user without a cache folder.
func lastLeaderPath() string {
	folder, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(folder, "weir", "leader")
}

// leaderFirst returns the addresses, with that of the last leader in front.
func leaderFirst(addresses []string) []string {
	last, _ := os.ReadFile(lastLeaderPath()) // There may be none.
	at := max(slices.Index(addresses, string(last)), 0)
	return slices.Concat(addresses[at:], addresses[:at])
}

// rememberLeader does its best: a command works without the hint.
func rememberLeader(address string) {
	if path := lastLeaderPath(); path != "" && os.MkdirAll(filepath.Dir(path), 0o700) == nil {
		_ = os.WriteFile(path, []byte(address), 0o600)
	}
}

// ConsoleURL returns where a browser is let into the console, once.
func (c Cluster) ConsoleURL(ctx context.Context, client weirv1.ControlClient) (string, error) {
	login, err := client.CreateLogin(ctx, &weirv1.CreateLoginRequest{})
	if err != nil {
		return "", err
	}
	return BaseURL(c.firstListening(ctx), true) + "/login?code=" + url.QueryEscape(login.GetCode()), nil
}

// firstListening returns the address of a coordinator. Any of them has the console.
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

// BaseURL returns where people ask a gateway. On its own machine it takes requests in clear.
func BaseURL(address string, closed bool) string {
	host, _, _ := net.SplitHostPort(address)
	if ip := net.ParseIP(host); closed && (ip == nil || !ip.IsLoopback()) {
		return "https://" + address
	}
	return "http://" + address
}
