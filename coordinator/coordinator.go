// Package coordinator implements a member of the Raft-replicated control plane. It replicates the log with its peers,
// serves users, agents and tasks while it leads, and redirects them to the leader otherwise.
//
// This package starts, stops and connects the components in coordinator/internal, and serves the streams of agents and
// tasks. Decisions are made in the pure packages coordinator/state and coordinator/schedule. DESIGN.md has a map.
//
// Start with New and Coordinator.Run. Everything that needs leadership is created for one term, in leader.go.
package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/consensus"
	"github.com/weir-ml/weir/coordinator/internal/fsm"
	"github.com/weir-ml/weir/coordinator/internal/keyring"
	"github.com/weir-ml/weir/coordinator/internal/metrics"
	"github.com/weir-ml/weir/coordinator/internal/portmux"
	"github.com/weir-ml/weir/coordinator/internal/restore"
	"github.com/weir-ml/weir/coordinator/internal/retention"
	"github.com/weir-ml/weir/coordinator/internal/service/admin"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/runs"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/security/oidc"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/series/history"
	"github.com/weir-ml/weir/internal/telemetry"
	"github.com/weir-ml/weir/web"
)

// Peer identifies a coordinator: its ID, the Address of its gRPC services and the RaftAddress of its log replication.
type Peer = consensus.Peer

// Storage is where a coordinator keeps its Raft log, votes and snapshots.
type Storage = consensus.Storage

// Restoring specifies from what Restore recovers a cluster, and into which coordinator.
type Restoring = restore.Options

// Restored describes the result of Restore.
type Restored = restore.Result

// NewMemoryStorage returns an in-memory Storage for tests. A coordinator can be restarted on it.
func NewMemoryStorage() *Storage { return consensus.NewMemoryStorage() }

// Restore prepares a single coordinator from which the cluster continues, on a new timeline. Others then join it. No
// coordinator may be running.
func Restore(ctx context.Context, r Restoring) (*Restored, error) { return restore.Run(ctx, r) }

// CollectRaft registers the series of hashicorp/raft. They are global to the process, so call it once, before any
// Coordinator runs.
func CollectRaft(registry prometheus.Registerer) error { return consensus.CollectRaft(registry) }

// NodeToken returns the token of agents in the cluster with this secret.
func NodeToken(secret string) string { return keyring.NodeToken(secret) }

// Config says who this coordinator is.
type Config struct {
	// ID is this coordinator's name among Peers.
	ID string
	// Peers are the coordinators that found the cluster, this one included. Later the state knows who belongs to it.
	Peers []Peer
	// Join has addresses of a cluster that this coordinator joins instead, if it has no log yet. Peers then holds itself alone.
	Join []string
	// Directory holds the log and the snapshots.
	Directory string
	// Token is the cluster's secret: it opens everything that people may do, and the tokens of nodes and tasks follow from it.
	Token string
	// Storage is the URL of the blob store, to show it.
	Storage string
	// Credentials are the variables of the environment that open the blob store, for machines that join. Default: each has its own.
	Credentials map[string]string
	// Development is set for the cluster of 'weir dev', which runs as its only user: steps read buckets at any endpoint
	// with that user's credentials until an admin chooses a mode.
	Development bool
	// Profile is "local" (elections after 1 s without a leader; the default) or "lan" (200 ms), for machines that coordinators
	// do not share with other work.
	Profile string
	// Lease is how long a silent node keeps its tasks, and a silent task its place while its step stands still. Default 10 s.
	Lease time.Duration
	// Keep is how long logs and checkpoints of ended runs stay. Default: a month; less than 0 means for ever.
	Keep time.Duration
	// Numerics is the class of arithmetic of new runs, Version that of this program.
	Numerics, Version string
	// SignIn asks a provider of identities who people are; nil without one.
	SignIn *oidc.Provider
	// Listen is the host at which it listens for all but the log, such as 0.0.0.0 for every address of the machine. Default: that of its address.
	Listen string
	// Hostnames are further names under which browsers and programs reach this coordinator, such as that of a proxy.
	Hostnames []string
	// Certificate and Key are files with a certificate for a name that browsers know; empty for none. They are read again when they change.
	Certificate, Key string
	// Console has the files of the web console. Default: those of this program.
	Console fs.FS
	// Registry takes the series of this coordinator. Default: none.
	Registry prometheus.Registerer
	// Faults are planned for this process; nil means none.
	Faults *fault.Plan
}

const defaultLease = 10 * time.Second

func (c *Config) validate() error {
	if c.Token == "" {
		return errors.New("coordinator: a cluster token is required")
	}
	if !consensus.IsProfile(c.Profile) {
		return fmt.Errorf("coordinator: the profile must be 'local' or 'lan', got %q", c.Profile)
	}
	ids := make(map[string]bool)
	for _, peer := range c.Peers {
		if peer.ID == "" || ids[peer.ID] {
			return fmt.Errorf("coordinator: peer id %q is empty or a duplicate", peer.ID)
		}
		ids[peer.ID] = true
	}
	if !ids[c.ID] {
		return fmt.Errorf("coordinator: this coordinator's id %q is not in the list of peers", c.ID)
	}
	return nil
}

// Network is how a coordinator reaches the world. The zero value is TCP on the addresses of Config.
type Network struct {
	// Listener takes gRPC connections, RaftListener those of the other coordinators. Run closes both.
	Listener, RaftListener net.Listener
	// Dial opens connections to the other coordinators.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// Coordinator is one member of the control plane. Its exported methods may be called once each.
type Coordinator struct {
	cfg      Config
	self     Peer
	network  Network
	inMemory bool // New was given a Storage, so the index of runs is not on disk either
	blobs    *blob.Watched
	logger   *slog.Logger

	ring      *keyring.Ring
	certs     *keyring.Certificates
	feed      *changefeed.Feed
	store     *fsm.Store
	node      *consensus.Node
	auth      *auth.Authenticator
	admission *auth.Admission
	health    *health.Server
	metrics   *metrics.Metrics
	memory    retention.RunMemory
	shelf     *series.Shelf  // caches the metrics of steps
	histories *history.Shelf // caches the metrics that programs log
	runs      *runs.Archive  // opened by Run
	opened    atomic.Bool    // node and runs are open

	readers sync.WaitGroup // goroutines that read streams; they end with their handlers

	mu      sync.Mutex   // guards leading
	leading *leaderState // nil while this coordinator does not lead
}

// New returns a coordinator. storage is where the log lives; nil means Config.Directory. Nothing is started before Run.
func New(cfg Config, network Network, storage *Storage, blobs blob.Store, logger *slog.Logger) (*Coordinator, error) {
	if cfg.Profile == "" {
		cfg.Profile = "local"
	}
	if cfg.Keep == 0 {
		cfg.Keep = Keep
	}
	if cfg.Lease == 0 {
		cfg.Lease = defaultLease
	}
	if cfg.Console == nil {
		cfg.Console = web.Files()
	}
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	if network.Dial == nil {
		network.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", address)
		}
	}
	c := &Coordinator{
		cfg:       cfg,
		self:      cfg.Peers[slices.IndexFunc(cfg.Peers, func(p Peer) bool { return p.ID == cfg.ID })],
		network:   network,
		inMemory:  storage != nil,
		blobs:     &blob.Watched{Store: blobs, URL: cfg.Storage},
		logger:    logger.With("coordinator", cfg.ID),
		feed:      changefeed.New(),
		health:    health.NewServer(),
		admission: auth.NewAdmission(),
		metrics:   metrics.New(cfg.Registry),
	}
	var err error
	if c.ring, err = keyring.Open(cfg.Directory, cfg.Token); err != nil {
		return nil, err
	}
	if c.certs, err = keyring.NewCertificates(cfg.ID, cfg.Certificate, cfg.Key, c.ring, c.hosts()); err != nil {
		return nil, err
	}
	c.store = fsm.New(c.feed, cfg.Faults)
	nodeCfg := consensus.Config{Self: c.self, Peers: cfg.Peers, Join: cfg.Join, Directory: cfg.Directory, Profile: cfg.Profile, Faults: cfg.Faults, Dial: network.Dial}
	c.node = consensus.New(nodeCfg, storage, c.store, c.ring, c.certs, c.metrics, c.logger)
	c.auth = auth.NewAuthenticator(c.node, c.store, c.ring, c.certs, c.currentTerm)
	c.shelf = series.NewShelf(c.blobs, shelfBytes)
	c.histories = history.NewShelf(c.blobs, historyBytes)
	if cfg.Registry != nil {
		if err := cfg.Registry.Register(stateCollector{c}); err != nil {
			return nil, fmt.Errorf("coordinator: %w", err)
		}
	}
	return c, nil
}

// Run serves until ctx ends or the cluster has removed this coordinator, and then returns nil when everything that it started
// has ended. Any error comes from the start: a port or the data directory is in use, the data is not readable, or a cluster
// does not let this coordinator join.
//
// There is one exception: if the disk of a leader hangs, Run returns at once with an error, and the process has to end: some of
// what it started waits for the disk.
func (c *Coordinator) Run(ctx context.Context) error {
	if err := c.listen(); err != nil {
		return err
	}
	c.network.Listener = consensus.TrackConnections(c.network.Listener, c.self.Address)
	ended := make(chan error, 1)
	go func() { ended <- c.run(ctx) }()
	select {
	case err := <-ended:
		return err
	case err := <-c.node.Stuck():
		// While a thread waits for the disk, the system keeps the connections of an ended process open.
		return errors.Join(err, c.network.Listener.Close())
	}
}

func (c *Coordinator) run(ctx context.Context) error {
	closeRaft, err := c.node.Open(ctx, c.network.RaftListener)
	if err != nil {
		err = errors.Join(err, c.network.Listener.Close())
		_ = c.network.RaftListener.Close() // Open may have closed it
		if errors.Is(err, context.Canceled) {
			return nil // while it asked a cluster to let it join
		}
		return err
	}
	if err := c.openRuns(); err != nil {
		return errors.Join(err, c.network.Listener.Close(), closeRaft())
	}
	c.opened.Store(true)
	c.cfg.Faults.At(fault.CoordinatorStarted, fault.Whenever)
	server := c.newServer()
	mux := portmux.New(c.network.Listener, c.certs)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(mux.Run)
	group.Go(func() error { return c.serveHTTP(ctx, mux.HTTP) })
	group.Go(func() error {
		if err := server.Serve(mux.GRPC); err != nil && ctx.Err() == nil {
			return fmt.Errorf("coordinator: serve %s: %w", c.self.Address, err)
		}
		return nil
	})
	group.Go(func() error { c.node.Lead(ctx, c.runTerm); return nil })
	group.Go(func() error { return c.node.Run(ctx) })
	group.Go(func() error { c.memory.Run(ctx, c.store); return nil })
	group.Go(func() error { c.followRuns(ctx); return nil })
	group.Go(func() error { return c.certs.Run(ctx) })
	group.Go(func() error { return c.followSecrets(ctx) })
	group.Go(func() error {
		<-ctx.Done()
		c.health.Shutdown()
		server.Stop()
		return nil
	})
	c.logger.Info("coordinator started", "address", c.self.Address, "raft", c.self.RaftAddress)
	if err = group.Wait(); errors.Is(err, consensus.ErrRemoved) {
		err = nil
	}
	c.readers.Wait()
	return errors.Join(err, closeRaft(), c.runs.Close())
}

// listen opens what New did not get.
func (c *Coordinator) listen() (err error) {
	if c.network.Listener == nil {
		address := c.self.Address
		if _, port, err := net.SplitHostPort(address); err == nil && c.cfg.Listen != "" {
			address = net.JoinHostPort(c.cfg.Listen, port)
		}
		if c.network.Listener, err = net.Listen("tcp", address); err != nil {
			return fmt.Errorf("coordinator: %w", err)
		}
	}
	if c.network.RaftListener == nil {
		if c.network.RaftListener, err = net.Listen("tcp", c.self.RaftAddress); err != nil {
			return errors.Join(fmt.Errorf("coordinator: %w", err), c.network.Listener.Close())
		}
	}
	return nil
}

func (c *Coordinator) newServer() *grpc.Server {
	server := grpc.NewServer(
		grpc.WaitForHandlers(true), grpc.NumStreamWorkers(auth.MaxCalls), // which keep their stacks, as large as calls need them
		grpc.MaxRecvMsgSize(control.MaxMessageBytes), grpc.MaxSendMsgSize(control.MaxMessageBytes),
		// Ends the streams of processes that are gone or hang before a lease has passed.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 4 * time.Second, Timeout: 5 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.Creds(portmux.Credentials{}),
		grpc.ChainUnaryInterceptor(rewordUnary, c.interceptUnary), grpc.ChainStreamInterceptor(rewordStream, c.interceptStream),
	)
	weirv1.RegisterControlServer(server, newControlService())
	weirv1.RegisterNodeServiceServer(server, &nodeService{Coordinator: c})
	weirv1.RegisterMachineServiceServer(server, admin.MachineHandler{Control: newControlService().adminHandler, Config: c.leaderConfig(), Blobs: c.blobs})
	weirv1.RegisterTaskServiceServer(server, &taskService{Coordinator: c})
	healthv1.RegisterHealthServer(server, c.health)
	reflection.Register(server)
	for name := range server.GetServiceInfo() {
		c.health.SetServingStatus(name, healthv1.HealthCheckResponse_SERVING)
	}
	for format := range uint32(state.Format) {
		c.health.SetServingStatus(control.FormatService(format+1), healthv1.HealthCheckResponse_SERVING)
	}
	return server
}

// openRuns opens the index of ended runs, beside the log. Where its file cannot be written, as on a full disk, it is in memory until the next
// start: a coordinator has more to do than to list runs.
func (c *Coordinator) openRuns() (err error) {
	path := ""
	if !c.inMemory {
		path = filepath.Join(c.cfg.Directory, "runs.db")
	}
	if c.runs, err = runs.Open(path, c.blobs, c.logger); err != nil && path != "" {
		c.logger.Warn("keeping the index of finished runs in memory", "error", err)
		c.runs, err = runs.Open("", c.blobs, c.logger)
	}
	return err
}

// followRuns keeps the index up to the state until ctx ends.
func (c *Coordinator) followRuns(ctx context.Context) {
	told := ""
	for ctx.Err() == nil {
		var head runs.Head
		c.store.View(func(m *state.Machine) { head.Number, head.Digest = m.Archive() })
		problem := ""
		if err := c.runs.Follow(ctx, head); err != nil && ctx.Err() == nil {
			problem = err.Error()
		}
		if problem != told && problem != "" {
			c.logger.Warn("the index of finished runs is lagging", "error", problem)
		}
		told = problem
		wait.Until(ctx, nil, time.Now().Add(retention.ArchiveInterval))
	}
}

// followSecrets keeps the ring of this coordinator up to date until ctx ends, and lets the leader ask how far it is.
func (c *Coordinator) followSecrets(ctx context.Context) error {
	for ctx.Err() == nil {
		var now *weirv1.SecretRotation
		changed := c.store.Watch(fsm.TopicAccess, func(m *state.Machine) { now = m.Rotation() })
		news, err := c.ring.Apply(now)
		if err != nil {
			return err
		}
		if news {
			c.certs.Invalidate()
			if err := c.certs.Renew(); err != nil {
				return err
			}
			c.logger.Info("rotating the cluster secret", "step", now.Step, "authority", now.To)
		}
		if now != nil {
			for step := range now.Step {
				c.health.SetServingStatus(control.SecretService(now.To, step+1), healthv1.HealthCheckResponse_SERVING)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// Keep is how long the logs and checkpoints of an ended run stay if Config does not say: a month. That is long enough to look into what
// went wrong in the last weeks, and to let it go on; a daily training takes some thirty times its own space.
const Keep = 30 * 24 * time.Hour

// shelfBytes is the memory for series that somebody has looked at.
const shelfBytes = 128 << 20

// historyBytes is the memory for what programs have logged.
const historyBytes = 256 << 20

// ServingToken returns what opens gateways for whoever has a token of people, which is that, or the secret of the cluster.
func ServingToken(token string) string {
	if _, err := pki.ParseToken(token); err == nil {
		return token
	}
	return keyring.Derive(token, "serving")
}

// Guard lets those look at this process who may look at the cluster.
func (c *Coordinator) Guard() *telemetry.Guard {
	return &telemetry.Guard{Certificate: c.certs.GetCertificate, May: func(_ context.Context, token string) error {
		who, ok := c.auth.Identify(token, time.Now())
		if !ok || who.Role != auth.RoleUser {
			return errors.New("the token is not valid in this cluster")
		}
		return who.Caller.LacksOverCluster(rbac.Viewer)
	}}
}

// ServerAddr implements raft.ServerAddressProvider. Raft addresses peers by id, so it returns id.
func (c *Coordinator) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}
