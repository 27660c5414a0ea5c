// Package devcluster runs a development cluster on this machine: three coordinators and one or more agents.
//
// The cluster's processes are children of the running weir binary, and are restarted with backoff when they exit. They
// stop when the lock on the data directory is released. On Linux, a reaper process kills any that remain, so no process
// outlives the supervisor. Start with Run, or With for a temporary cluster.
package devcluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/bootstrap"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/workflow"
)

// NumCoordinators is the number of coordinators in a development cluster.
const NumCoordinators = 3

// Options configures a development cluster.
type Options struct {
	Directory   string
	Port        int
	ServePort   int
	Storage     string
	Clean       bool
	ContextPath string
	LogLevel    string
	LogFormat   string
	// Logger receives the warnings of the supervisor itself; nil discards them.
	Logger *slog.Logger
	// Nodes is the number of agents; 0 means one that is named after this machine.
	Nodes int
	// Faults is a directory with a fault injection file for each process, which receives its path as WEIR_FAULTS. Empty
	// disables fault injection.
	Faults string
	// Environment holds additional variables for all processes.
	Environment []string
	// Temporary is a directory that the caller deletes after the cluster has stopped. If the supervisor is killed, the
	// reaper deletes it.
	Temporary string
}

// DefaultDir returns the default data directory, following the XDG base directory specification.
func DefaultDir() (string, error) {
	if data := os.Getenv("XDG_DATA_HOME"); data != "" {
		return filepath.Join(data, "weir", "dev"), nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("locate the data directory: %w; set one with --dir", err)
	}
	return filepath.Join(home, ".local", "share", "weir", "dev"), nil
}

// cluster is a development cluster. Its exported fields are persisted in clusterFile. The ports are persisted because
// the Raft configuration contains them.
type cluster struct {
	Ports []int  `json:"ports"`
	Token string `json:"token"`
	// Storage is the URL of the blob store; empty means a subdirectory of the data directory. It cannot change, because
	// runs refer to its blobs.
	Storage string `json:"storage,omitempty"`

	directory string
	options   Options
	// metricsPorts holds a port for each coordinator and one for the first agent.
	metricsPorts []int
	// gateway is the host:port of the prediction endpoint. It is set when the cluster is ready.
	gateway string
}

// Run runs the cluster until ctx is canceled. If ready is not nil, it is called when the cluster accepts work.
func Run(ctx context.Context, options Options, out io.Writer, ready func(login.Cluster)) error {
	directory, err := filepath.Abs(options.Directory)
	if err != nil {
		return err
	}
	unlock, err := lockDirectory(directory)
	if err != nil {
		return err
	}
	defer unlock()
	stopReaper, err := startReaper(directory, options.Temporary)
	if err != nil {
		return fmt.Errorf("start the cleanup process: %w", err)
	}
	defer stopReaper()
	if options.Clean {
		if err := cleanDirectory(directory); err != nil {
			return err
		}
	}
	cluster, err := openCluster(directory, options)
	if err != nil {
		return err
	}
	if cluster.metricsPorts, err = cluster.chooseMetricsPorts(); err != nil {
		return err
	}
	// The directory of an existing cluster may not be mounted yet. Its coordinators check it before they write.
	_, isDirectory := blob.DirectoryOf(cluster.Storage)
	mayBeUnmounted := isDirectory && bootstrap.HasRaftLog(filepath.Join(directory, "c1"))
	if cluster.Storage != "" && !mayBeUnmounted {
		if err := bootstrap.CheckStorage(ctx, cluster.Storage); err != nil {
			return fmt.Errorf("cannot use the blob store %s: %w", cluster.Storage, err)
		}
	}
	local := cluster.loginContext()
	if options.ContextPath != "" {
		if err := local.Save(options.ContextPath); err != nil {
			return fmt.Errorf("write the context file: %w", err)
		}
		defer login.RemoveIfCurrent(options.ContextPath, local)
	}

	logger := cmp.Or(options.Logger, slog.New(slog.DiscardHandler))
	if _, warning := cluster.storageAndWarning(); warning != "" {
		logger.Warn(warning)
	}
	children := cluster.children()
	group, runCtx := errgroup.WithContext(ctx)
	supervise(runCtx, group, children[:NumCoordinators], children[NumCoordinators:], logger)
	group.Go(func() error {
		console, err := cluster.awaitReady(runCtx)
		if err != nil {
			return err
		}
		cluster.printReady(out, console)
		if ready != nil {
			ready(local)
		}
		return nil
	})
	stopKiller := killOnSecondSignal(runCtx, children, out)
	err = group.Wait()
	stopKiller()
	agent.KillAbandoned() // Clean up the tasks of an agent that had to be killed.
	if ctx.Err() != nil {
		fmt.Fprintln(out, "cluster stopped; unfinished runs resume with the next 'weir dev'")
		return nil
	}
	return err
}

// With starts a cluster without any output, calls f with a connection to it, and stops the cluster.
func With(ctx context.Context, options Options, f func(ctx context.Context, client weirv1.ControlClient) error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ready, stopped := make(chan login.Cluster, 1), make(chan error, 1)
	go func() { stopped <- Run(ctx, options, io.Discard, func(c login.Cluster) { ready <- c }) }()
	select {
	case cluster := <-ready:
		err := cluster.With(ctx, f)
		stop()
		return cmp.Or(err, <-stopped)
	case err := <-stopped:
		return errors.Join(err, ctx.Err())
	}
}

// killOnSecondSignal kills the children if a signal arrives after ctx is canceled. The returned function stops the
// handler.
func killOnSecondSignal(ctx context.Context, children []*child, out io.Writer) func() {
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		select {
		case <-ctx.Done():
		case <-stop:
			return
		}
		fmt.Fprintln(out, "stopping; press Ctrl-C again to kill the remaining processes")
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
		defer signal.Stop(signals)
		select {
		case <-signals:
			fmt.Fprintln(out, "killing the remaining processes")
			for _, c := range children {
				c.kill()
			}
		case <-stop:
		}
	}()
	return func() { close(stop); <-done }
}

// lockFile is locked while the cluster runs. Its processes exit when the lock is released; see cancelOnUnlock in
// package cli.
const lockFile = client.LockFile

// lockDirectory takes an exclusive lock, so that only one cluster uses a data directory at a time.
func lockDirectory(directory string) (unlock func(), err error) {
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return nil, fmt.Errorf("create the data directory: %w", err)
	}
	lock, err := os.OpenFile(filepath.Join(directory, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the data directory: %w", err)
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		lock.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("the data directory %s is in use by another 'weir dev'; stop it, or choose another directory with --dir", directory)
		}
		return nil, fmt.Errorf("lock the data directory %s: %w", directory, err)
	}
	return func() { lock.Close() }, nil
}

// clusterFile also marks a data directory, so that --clean never deletes any other directory.
const clusterFile = client.ClusterFile

func cleanDirectory(directory string) error {
	entries, err := os.ReadDir(directory)
	if err != nil {
		return err
	}
	names := make([]string, 0, len(entries))
	for _, entry := range entries {
		if entry.Name() != lockFile && entry.Name() != reaperLockFile {
			names = append(names, entry.Name())
		}
	}
	if len(names) > 0 && !slices.Contains(names, clusterFile) {
		return fmt.Errorf("%s is not empty and is not a cluster's data directory; refusing to delete its files", directory)
	}
	for _, name := range names {
		if err := os.RemoveAll(filepath.Join(directory, name)); err != nil {
			return fmt.Errorf("clean the data directory: %w", err)
		}
	}
	return nil
}

// openCluster loads the cluster in a data directory, or creates one.
func openCluster(directory string, options Options) (*cluster, error) {
	cluster := &cluster{options: options, directory: directory}
	path := filepath.Join(directory, clusterFile)
	content, err := os.ReadFile(path)
	switch {
	case err == nil:
		if err := json.Unmarshal(content, cluster); err != nil || len(cluster.Ports) != 2*NumCoordinators {
			return nil, fmt.Errorf("%s is corrupt; 'weir dev --clean' creates a new cluster and deletes all existing runs", path)
		}
		if options.Storage != "" && options.Storage != cluster.storage() {
			return nil, exitcode.Usagef("the cluster in %s already uses the blob store %s; omit --storage, or create another cluster with --dir",
				directory, cluster.storage())
		}
		return cluster, CheckPorts(cluster.Ports, "the cluster in this data directory cannot change its ports; free the port, or start over with --clean")
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	}
	if err := bootstrap.CheckStorageURL(options.Storage); err != nil {
		return nil, err
	}
	cluster.Storage = options.Storage
	if options.Port == 0 {
		if cluster.Ports, err = freePorts(2 * NumCoordinators); err != nil {
			return nil, err
		}
	} else {
		for i := range 2 * NumCoordinators {
			cluster.Ports = append(cluster.Ports, options.Port+i)
		}
		if err := CheckPorts(cluster.Ports, "choose another range with --port, or use --port 0 to pick free ports"); err != nil {
			return nil, err
		}
	}
	token := make([]byte, 32)
	rand.Read(token)
	cluster.Token = hex.EncodeToString(token)
	if content, err = json.MarshalIndent(cluster, "", "  "); err != nil {
		return nil, err
	}
	return cluster, os.WriteFile(path, append(content, '\n'), 0o600)
}

// CheckPorts returns an error that ends in advice if one of the loopback ports is in use.
func CheckPorts(ports []int, advice string) error {
	for _, port := range ports {
		listener, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
		if err != nil {
			return fmt.Errorf("port %d is in use; %s", port, advice)
		}
		listener.Close()
	}
	return nil
}

// freePorts returns n unused ports below the kernel's ephemeral range. An ephemeral port could be taken by an outgoing
// connection while its coordinator restarts.
func freePorts(n int) ([]int, error) {
	const first, last = 20000, 32000
	var ports []int
	for range 1000 {
		var random [2]byte
		rand.Read(random[:])
		port := first + (int(random[0])<<8|int(random[1]))%(last-first)
		if !slices.Contains(ports, port) && CheckPorts([]int{port}, "") == nil {
			ports = append(ports, port)
		}
		if len(ports) == n {
			return ports, nil
		}
	}
	return nil, fmt.Errorf("cannot find %d free ports between %d and %d", n, first, last)
}

// chooseMetricsPorts returns a metrics port for each coordinator and the first agent. It prefers the ports that follow
// the coordinators' ports, so that Prometheus targets survive a restart.
func (c *cluster) chooseMetricsPorts() ([]int, error) {
	ports := make([]int, NumCoordinators+1)
	for i := range ports {
		ports[i] = slices.Max(c.Ports) + 1 + i
	}
	if CheckPorts(ports, "") == nil {
		return ports, nil
	}
	return freePorts(len(ports))
}

func (c *cluster) metricsAddresses() []string {
	addresses := make([]string, len(c.metricsPorts))
	for i, port := range c.metricsPorts {
		addresses[i] = fmt.Sprintf("127.0.0.1:%d", port)
	}
	return addresses
}

// peers returns the value for 'weir coordinator --peers'.
func (c *cluster) peers() string {
	peers := make([]string, NumCoordinators)
	for i := range peers {
		peers[i] = fmt.Sprintf("c%d=127.0.0.1:%d/127.0.0.1:%d", i+1, c.Ports[i], c.Ports[NumCoordinators+i])
	}
	return strings.Join(peers, ",")
}

func (c *cluster) loginContext() login.Cluster {
	local := login.Cluster{Token: c.Token, Directory: c.directory}
	for _, port := range c.Ports[:NumCoordinators] {
		local.Addresses = append(local.Addresses, fmt.Sprintf("127.0.0.1:%d", port))
	}
	return local
}

func (c *cluster) storage() string {
	url, _ := c.storageAndWarning()
	return url
}

// storageAndWarning returns the URL of the blob store, and a warning if that is not where the user intended it.
func (c *cluster) storageAndWarning() (url, warning string) {
	if c.Storage == "" {
		return bootstrap.DefaultStorage(c.directory, filepath.Join(c.directory, "c1"))
	}
	if err := bootstrap.CheckStorageURL(c.Storage); err != nil {
		warning = err.Error()
	}
	return c.Storage, warning
}

// children returns the coordinators, and then the agents. They can start in any order, because each waits for its dependencies.
func (c *cluster) children() []*child {
	metrics := c.metricsAddresses()
	var children []*child
	for i := range NumCoordinators {
		name := fmt.Sprintf("c%d", i+1)
		children = append(children, c.child(name,
			"coordinator", "--id", name, "--peers", c.peers(), "--dir", filepath.Join(c.directory, name),
			"--storage", c.storage(), "--metrics-listen", metrics[i]))
	}
	for i := range max(c.options.Nodes, 1) {
		name := AgentName(i)
		dir, prefix, servePort, metricsAddress := name, name+"-", 0, ""
		if i == 0 {
			dir = "agent"
			prefix = ""
			servePort = c.options.ServePort
			metricsAddress = metrics[NumCoordinators]
		}
		agent := c.child(name, "agent", "--coordinators", strings.Join(c.loginContext().Addresses, ","), "--storage", c.storage(),
			"--serve-port", strconv.Itoa(servePort), "--task-ports", "0", "--dir", filepath.Join(c.directory, dir),
			"--serving", filepath.Join(c.directory, prefix+"serving"), "--cache", filepath.Join(c.directory, prefix+"tables"),
			"--metrics-listen", metricsAddress)
		if c.options.Nodes > 0 {
			agent.args = append(agent.args, "--name", name)
		}
		if c.options.Temporary == "" {
			agent.extraGrace = workflow.MaxScriptGrace
		}
		children = append(children, agent)
	}
	return children
}

// AgentName returns the name of the log of agent i. If Options.Nodes is set, it is also the node name.
func AgentName(i int) string {
	if i == 0 {
		return "agent"
	}
	return fmt.Sprintf("agent%d", i+1)
}

func (c *cluster) child(name string, args ...string) *child {
	environment := append([]string{
		"WEIR_TOKEN=" + c.Token, "WEIR_LOG_LEVEL=" + cmp.Or(c.options.LogLevel, "info"), "WEIR_LOG_FORMAT=" + cmp.Or(c.options.LogFormat, "text"),
		"WEIR_WHILE_LOCKED=" + filepath.Join(c.directory, lockFile), bootstrap.DevelopmentVariable + "=true",
	}, c.options.Environment...)
	if c.options.Faults != "" {
		environment = append(environment, "WEIR_FAULTS="+filepath.Join(c.options.Faults, name))
	}
	return &child{name: name, log: filepath.Join(c.directory, "logs", name+".log"), environment: environment, args: args}
}

// awaitReady blocks until a leader is elected and an agent has connected. It returns a login URL for the console.
func (c *cluster) awaitReady(ctx context.Context) (console string, err error) {
	const timeout = time.Minute
	local := c.loginContext()
	client, err := control.New(control.Config{Addresses: local.Addresses, Token: local.Token, User: login.User()})
	if err != nil {
		return "", err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ticks := time.Tick(20 * time.Millisecond)
	for {
		response, err := client.Control().ListNodes(ctx, &weirv1.ListNodesRequest{})
		if i := slices.IndexFunc(response.GetNodes(), (*weirv1.Node).GetConnected); err == nil && i >= 0 {
			c.gateway = response.Nodes[i].Gateway
			return local.ConsoleURL(ctx, client.Control())
		}
		if status.Code(err) == codes.FailedPrecondition { // A leader refuses to list nodes for no other reason.
			return "", c.offerRestore()
		}
		if !wait.Tick(ctx, ticks) {
			if errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
				return "", fmt.Errorf("the cluster was not ready within %s; see the logs in %s", timeout, filepath.Join(c.directory, "logs"))
			}
			return "", ctx.Err()
		}
	}
}

func (c *cluster) printReady(out io.Writer, console string) {
	local := c.loginContext()
	predictionHint := "see 'weir deployment ls'"
	if c.gateway != "" { // The gateway has started.
		predictionHint = "http://" + c.gateway
	}
	fmt.Fprintf(out, `cluster ready
  console       %s  (single-use link; 'weir console' prints a new one)
  coordinators  %s
  predictions   %s
  metrics       %s  (at /metrics)
  data          %s
  logs          %s
Press Ctrl-C to stop the cluster. To run a workflow, use another terminal:
  weir submit FILE --watch
`, console, strings.Join(local.Addresses, "  "), predictionHint, strings.Join(c.metricsAddresses(), "  "), c.directory, filepath.Join(c.directory, "logs"))
}
