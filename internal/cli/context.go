package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/atomicfile"
)

// clusterContext says where the cluster is that commands talk to. 'weir dev' writes it; the environment wins over it.
type clusterContext struct {
	Addresses []string `json:"addresses"`
	Token     string   `json:"token"`
	// Directory of the cluster that wrote it; empty for one that was not started by 'weir dev'.
	Directory string `json:"directory,omitempty"`
	// Name is that under which 'weir login' keeps the cluster.
	Name string `json:"name,omitempty"`
}

// contextPath is $WEIR_CONTEXT or a file in the user's configuration folder.
func contextPath() (string, error) {
	if path := os.Getenv("WEIR_CONTEXT"); path != "" {
		return path, nil
	}
	folder, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("locate the context file: %w; set WEIR_CONTEXT to its path", err)
	}
	return filepath.Join(folder, "weir", "context.json"), nil
}

// loadContext reads the context file and lets WEIR_ADDR and WEIR_TOKEN win over it.
func loadContext() (clusterContext, error) {
	var c clusterContext
	path, err := contextPath()
	if err != nil {
		return c, err
	}
	if c, err = readContext(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return c, err
	}
	if addresses := os.Getenv("WEIR_ADDR"); addresses != "" {
		c.Addresses = strings.Split(addresses, ",")
	}
	if token := os.Getenv("WEIR_TOKEN"); token != "" {
		c.Token = token
	}
	return c, nil
}

// save writes the context for this user only.
func (c clusterContext) save(path string) error {
	content, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(path, 0o600, func(w io.Writer) error { // Several commands may save at the same time.
		_, err := w.Write(append(content, '\n'))
		return err
	})
}

// errNoCluster is what a newcomer meets first, so it says what to type.
func errNoCluster(c clusterContext) error {
	if len(c.Addresses) == 0 {
		return wrapExit(exitUnreachable, errors.New("no cluster is configured\nstart a local cluster:  weir dev\nor log in to one:       weir login TOKEN@HOST"))
	}
	next := "start a local cluster:  weir dev"
	if c.Directory == "" { // It is one of other machines.
		next = "restart a coordinator, or log in to one that is running:  weir login TOKEN@HOST"
	}
	return wrapExit(exitUnreachable, fmt.Errorf("cannot reach a coordinator at %s\n%s", strings.Join(c.Addresses, ", "), next))
}

// connectTimeout bounds the search for a leader; an election on a busy machine takes a few seconds.
const connectTimeout = 10 * time.Second

// explainAfter is when that search is explained to the one who waits.
const explainAfter = 1500 * time.Millisecond

// withCluster connects to the cluster of the context and calls f.
func withCluster(ctx context.Context, f func(ctx context.Context, client weirv1.ControlClient) error) error {
	c, err := loadContext()
	if err != nil {
		return err
	}
	return c.with(ctx, f)
}

// with connects to the cluster, calls f, and converts its error with exitcode.FromRPC. While a call waits for a leader,
// the reason is printed to standard error.
func (c clusterContext) with(ctx context.Context, f func(ctx context.Context, client weirv1.ControlClient) error) error {
	client, err := c.connect(ctx, os.Stderr)
	if err != nil {
		return err
	}
	defer client.Close()
	explained := explainWaits(client.Control(), os.Stderr)
	defer explained.Stop()
	return rpcError(f(context.WithValue(ctx, knownKey{}, c), explained))
}

// connect returns a client once the cluster's leader has accepted the token. It records the leader and the current
// coordinator addresses for later connections, and writes warnings to log. The caller must close the client.
func (c clusterContext) connect(ctx context.Context, log io.Writer) (*control.Client, error) {
	if !c.anyoneListens(ctx) {
		return nil, errNoCluster(c)
	}
	addresses := leaderFirst(c.Addresses)
	client, err := control.New(control.Config{Addresses: addresses, Token: c.Token, User: loginName()})
	if err != nil {
		return nil, err
	}
	probe, cancel := context.WithTimeout(ctx, connectTimeout)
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
	if err := c.follow(cluster); err != nil {
		fmt.Fprintf(log, "warning: cannot save the new coordinator addresses: %v\n", err)
	}
	return client, nil
}

// connectError explains why the first call to the cluster failed.
func (c clusterContext) connectError(ctx context.Context, err error) error {
	switch astray := new(control.AstrayError); {
	case errors.As(err, &astray):
		return wrapExit(exitUnreachable, err)
	case control.Refused(err):
		return fmt.Errorf("the cluster at %s rejected the token: %s", strings.Join(c.Addresses, ", "), status.Convert(err).Message())
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return wrapExit(exitUnreachable, fmt.Errorf("the cluster has no leader: %s", status.Convert(err).Message()))
}

// clusterOf returns the cluster of the enclosing call of Cluster.With, or the zero Cluster.
func clusterOf(ctx context.Context) clusterContext {
	c, _ := ctx.Value(knownKey{}).(clusterContext)
	return c
}

// stopExplaining stops a client of Cluster.With from printing why it waits for a leader.
func stopExplaining(client weirv1.ControlClient) {
	if c, ok := client.(explainedClient); ok {
		c.Stop()
	}
}

// knownKey is where the context of a command has the clusterContext that it talks to.
type knownKey struct{}

// explainedClient says why a command waits, whenever it does so for want of a leader.
type explainedClient struct {
	weirv1.ControlClient
	// Stop is for those who tell it themselves from now on.
	Stop func()
}

func explainWaits(client weirv1.ControlClient, to io.Writer) explainedClient {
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
			why := leaderless(client)
			if why != "" && why != said {
				fmt.Fprintf(to, "waiting for a leader: %s\n", why)
			}
			said = why
		}
	})
	return explainedClient{client, sync.OnceFunc(func() {
		close(ended)
		explaining.Wait()
	})}
}

// Leaderless says why no leader has answered for a while.
func (c explainedClient) Leaderless() string { return leaderless(c.ControlClient) }

// loginName is the label of the runs that this person submits, and says whose last run a command means. WEIR_USER can name another one.
func loginName() string {
	if name := os.Getenv("WEIR_USER"); name != "" {
		return name
	}
	if person, err := user.Current(); err == nil {
		return person.Username
	}
	return os.Getenv("USER")
}

// anyoneListens tells a cluster that is down from one that elects a leader: the first needs no patience.
func (c clusterContext) anyoneListens(ctx context.Context) bool {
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

// rpcError shows what a coordinator said without the framework's wrapping, and gives it its exit code.
func rpcError(err error) error {
	var exit exitError
	var inner interface{ GRPCStatus() *status.Status }
	// A step that reads the user's input and also calls the cluster marks all of its errors as usage errors. Those of the
	// cluster have their own exit codes.
	if err == nil || errors.As(err, &exit) && (exit.code != exitUsage || !errors.As(err, &inner)) {
		return err
	}
	s, ok := status.FromError(err)
	if !ok {
		return err
	}
	if errors.As(err, &inner) { // Words around it stay, those of gRPC go.
		said := inner.GRPCStatus()
		s = status.New(s.Code(), strings.Replace(err.Error(), said.Err().Error(), said.Message(), 1))
	}
	if control.IsStoreUnavailable(s) {
		return wrapExit(exitUnreachable, errors.New(s.Message()))
	}
	switch s.Code() {
	case codes.Unavailable, codes.DeadlineExceeded:
		return wrapExit(exitUnreachable, errors.New(s.Message()))
	case codes.InvalidArgument, codes.NotFound:
		return wrapExit(exitUsage, errors.New(s.Message()))
	case codes.Unimplemented:
		return errors.New("the coordinators run an older release that does not support this operation; upgrade them")
	case codes.Canceled:
		return errInterrupted
	default:
		return errors.New(s.Message())
	}
}
