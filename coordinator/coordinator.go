// Package coordinator implements a member of the Raft-replicated control plane. It replicates the log with its peers,
// serves users, agents and tasks while it leads, and redirects them to the leader otherwise.
//
// This package starts, stops and connects the components in coordinator/internal, and serves the streams of agents and
// tasks. Decisions are made in the pure packages state and state/schedule. DESIGN.md has a map.
//
// Start with New and Coordinator.Run. Everything that needs leadership is created for one term, in leader.go.
package coordinator

import (
	"cmp"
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

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/alarm"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/clock"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/coordinator/internal/core/metrics"
	"github.com/weir-ml/weir/coordinator/internal/divergence"
	"github.com/weir-ml/weir/coordinator/internal/history"
	"github.com/weir-ml/weir/coordinator/internal/portmux"
	"github.com/weir-ml/weir/coordinator/internal/restore"
	"github.com/weir-ml/weir/coordinator/internal/retention"
	"github.com/weir-ml/weir/coordinator/internal/service/admin"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/identity"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/security/oidc"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/telemetry"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/web"
)

// Peer identifies a coordinator: its ID, the Address of its gRPC services and the RaftAddress of its log replication.
type Peer = consensus.Peer

// Storage is where a coordinator keeps its Raft log, votes and snapshots.
type Storage = consensus.Storage

// Restoring specifies the source from which Restore recovers a cluster, and the coordinator that receives it.
type Restoring = restore.Options

// Restored describes the result of Restore.
type Restored = restore.Result

// NewMemoryStorage returns an in-memory Storage for tests. A coordinator can be restarted on it.
func NewMemoryStorage() *Storage { return consensus.NewMemoryStorage() }

// Restore prepares a single coordinator from which the cluster continues, on a new timeline. Others then join it. It
// fails if it finds the cluster running, unless it is a rehearsal.
func Restore(ctx context.Context, r Restoring) (*Restored, error) { return restore.Run(ctx, r) }

// CollectRaft registers the metrics of hashicorp/raft. They are global to the process, so call it once, before any
// Coordinator runs.
func CollectRaft(registry prometheus.Registerer) error { return consensus.CollectRaft(registry) }

// NodeToken returns the token of agents in the cluster with this secret.
func NodeToken(secret string) string { return keyring.NodeToken(secret) }

// Config configures a Coordinator.
type Config struct {
	// ID is this coordinator's name among Peers.
	ID string
	// Peers lists the coordinators that bootstrap the cluster, including this one. Afterward, the replicated state
	// defines the membership.
	Peers []Peer
	// Join lists addresses of an existing cluster to join instead of bootstrapping, if this coordinator has no log yet.
	// Peers then contains only this coordinator.
	Join []string
	// RaftSeeds lists Raft addresses at which this coordinator looks for the other members while it has no leader, in
	// case they have moved.
	RaftSeeds []string
	// Bootstrap selects how a coordinator starts if it has no log, Join is empty, and the blob store has a log archive
	// that Token decrypts. With "auto", the default, the coordinator joins a leader among Peers if there is one.
	// Otherwise the peers restore the archive, once all of them have confirmed that they have no log. Run fails instead
	// if there is only one peer, or if the archived cluster had different coordinators. "restore" restores in those cases
	// too, and fails without an archive. "new" creates an empty cluster.
	Bootstrap string
	// Directory holds the log and the snapshots.
	Directory string
	// Token is the cluster secret. It grants all user permissions, and node and task tokens are derived from it.
	Token string
	// Storage is the URL of the blob store, which is reported to clients and joining machines.
	Storage string
	// Credentials holds the environment variables with blob store credentials that joining machines receive. By default
	// each machine uses its own.
	Credentials map[string]string
	// Development is set for the cluster of 'weir dev', which runs as its only user: steps read buckets at any endpoint
	// with that user's credentials until an admin chooses a mode.
	Development bool
	// Profile selects the Raft timeouts: "local" (1 s election timeout; the default), or "lan" (200 ms) for
	// coordinators on dedicated machines.
	Profile string
	// Lease is how long a node may miss heartbeats before it is marked lost, and how long a task of a stalled step may
	// be unreachable before it is replaced. Default: 10 s.
	Lease time.Duration
	// Keep is the retention period for the logs, checkpoints and large outputs of finished runs. A negative value keeps them
	// forever. By default only logs and superseded checkpoints expire, after 30 days.
	Keep time.Duration
	// KeepsOutputs limits Keep to logs and superseded checkpoints. It is implied if Keep is 0.
	KeepsOutputs bool
	// Numerics is the numerics class of new runs, and Version is the version of this binary.
	Numerics, Version string
	// SignIn is the OpenID Connect provider that authenticates users, or nil.
	SignIn *oidc.Provider
	// Listen is the host on which the API port and the Raft port listen, such as 0.0.0.0. Default: the hosts of this
	// peer's Address and RaftAddress.
	Listen string
	// Hostnames lists additional names by which clients reach this coordinator, such as the name of a proxy.
	Hostnames []string
	// Certificate and Key are the optional paths of a TLS certificate that browsers trust, and of its key. The files
	// are reloaded when they change.
	Certificate, Key string
	// Console holds the static files of the web console. Default: the files embedded in this binary.
	Console fs.FS
	// Registry receives this coordinator's metrics. Default: none.
	Registry prometheus.Registerer
	// Faults is the fault injection plan for this process, or nil.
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
	if !slices.Contains([]string{restore.ModeAuto, restore.ModeRestore, restore.ModeNew}, c.Bootstrap) {
		return fmt.Errorf("coordinator: bootstrap must be 'auto', 'restore' or 'new', got %q", c.Bootstrap)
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

// Network overrides how a coordinator listens and dials. The zero value uses TCP and the addresses in Config.
type Network struct {
	// Listener accepts gRPC and HTTP connections, and RaftListener accepts Raft connections. Run closes both.
	Listener, RaftListener net.Listener
	// Dial opens connections to the other coordinators.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// Coordinator is one member of the control plane. Run may be called only once.
type Coordinator struct {
	cfg      Config
	self     Peer
	network  Network
	inMemory bool // New received a Storage, so the run index is kept in memory too
	blobs    *blob.Watched
	logger   *slog.Logger

	ring         *keyring.Ring
	certs        *keyring.Certificates
	clock        *clock.Clock
	feed         *changefeed.Feed
	store        *fsm.Store
	node         *consensus.Node
	alarms       *alarm.Set // empty unless Raft has elected this coordinator
	replica      *divergence.Replica
	auth         *auth.Authenticator
	admission    *auth.Admission
	health       *health.Server
	metrics      *metrics.Metrics
	seriesCache  *series.Cache  // metrics of steps
	historyCache *history.Store // metrics that programs log
	runs         *runs.Archive  // opened by Run
	opened       atomic.Bool    // set once node and runs are open
	serveGRPC    func()         // set by Run; starts the gRPC server at its first call

	guardedBlobs *identity.Store // the store within blobs; nil in tests that pass a plain one
	// hasNoSuccessor is set while the store is unusable, once no other coordinator has taken over.
	hasNoSuccessor  atomic.Bool
	cachedClusterID atomic.Pointer[string] // see clusterID
	inTerm          atomic.Bool            // set during runTerm, when the state has all committed entries
	hasLed          atomic.Bool            // see adoptStore
	storeEvidence   storeEvidence

	behindArchive atomic.Pointer[logarchive.BehindError]  // see resignIfBehind
	oldMember     atomic.Pointer[control.OldReleaseError] // see prepareState

	readers sync.WaitGroup // stream readers started by receive

	mu          sync.Mutex   // guards leaderState
	leaderState *leaderState // nil unless this coordinator is the leader
}

// New returns a coordinator that keeps its Raft log in storage, or in Config.Directory if storage is nil. It starts no
// goroutines.
func New(cfg Config, network Network, storage *Storage, blobs blob.Store, logger *slog.Logger) (*Coordinator, error) {
	cfg.Profile = cmp.Or(cfg.Profile, "local")
	cfg.Bootstrap = cmp.Or(cfg.Bootstrap, restore.ModeAuto)
	if cfg.Keep == 0 {
		cfg.Keep, cfg.KeepsOutputs = Keep, true
	}
	cfg.Lease = cmp.Or(cfg.Lease, defaultLease)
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
		clock:     clock.New(),
		feed:      changefeed.New(),
		health:    health.NewServer(),
		admission: auth.NewAdmission(),
		metrics:   metrics.New(cfg.Registry),
	}
	var err error
	if c.ring, err = keyring.Open(cfg.Directory, cfg.Token); err != nil {
		return nil, err
	}
	if c.certs, err = keyring.NewCertificates(cfg.ID, cfg.Certificate, cfg.Key, c.ring, c.hosts(), c.logger); err != nil {
		return nil, err
	}
	c.alarms = alarm.NewSet(c.logger)
	c.store = fsm.New(c.feed, cfg.Faults)
	if guarded, ok := blobs.(*identity.Store); ok {
		guarded.Bind(identity.Owner{ID: c.clusterID, Adopt: c.adoptStore, Reject: c.rejectStore, Generation: c.storeEvidence.generation.Load})
		c.guardedBlobs = guarded
	}
	nodeCfg := consensus.Config{
		Self: c.self, Peers: cfg.Peers, Join: cfg.Join, Directory: cfg.Directory, Profile: cfg.Profile, Faults: cfg.Faults, Dial: network.Dial,
		RaftSeeds: cfg.RaftSeeds,
	}
	if blobs != nil {
		nodeCfg.Bootstrap = c.bootstrap
	}
	c.node = consensus.New(nodeCfg, storage, c.store, c.ring, c.certs, c.metrics, c.logger)
	c.replica = divergence.NewReplica(c.self, c.node, c.store, c.memberStatus, c.logger)
	c.auth = auth.NewAuthenticator(c.node, c.store, c.ring, c.currentTerm)
	c.seriesCache = series.NewCache(c.blobs, seriesCacheBytes)
	c.historyCache = history.NewStore(c.blobs, historyCacheBytes)
	if cfg.Registry != nil {
		if err := cfg.Registry.Register(stateCollector{c}); err != nil {
			return nil, fmt.Errorf("coordinator: %w", err)
		}
	}
	return c, nil
}

// Run serves until ctx is canceled or this coordinator is removed from the cluster. It then waits for its goroutines
// and returns nil. It returns an error if a port or the data directory is in use, the data is unreadable or was written
// by a newer release, the cluster rejects its join request, or Config.Bootstrap rules out a start without a log.
//
// If the leader's disk hangs, Run returns an error without waiting, and the caller must exit the process: some
// goroutines are still blocked on the disk.
func (c *Coordinator) Run(ctx context.Context) error {
	if err := c.listen(); err != nil {
		return err
	}
	c.network.Listener = consensus.TrackConnections(c.network.Listener, c.self.Address)
	done := make(chan error, 1)
	go func() { done <- c.run(ctx) }()
	select {
	case err := <-done:
		return err
	case err := <-c.node.Stuck():
		// Close the connections explicitly. The kernel keeps an exiting process's connections open while one of its
		// threads is blocked on the disk.
		return errors.Join(err, c.network.Listener.Close())
	}
}

func (c *Coordinator) run(ctx context.Context) error {
	server := c.newServer()
	mux := portmux.New(c.network.Listener, c.certs)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	c.serveGRPC = sync.OnceFunc(func() {
		group.Go(mux.Run)
		group.Go(func() error {
			if err := server.Serve(mux.GRPC); err != nil && ctx.Err() == nil {
				return fmt.Errorf("coordinator: serve %s: %w", c.self.Address, err)
			}
			return nil
		})
	})
	stopServing := func() {
		_ = mux.Close() // Errors from closing connections are irrelevant at shutdown.
		server.Stop()
	}
	abort := func(err error) error {
		cancel()
		stopServing()
		return errors.Join(err, group.Wait())
	}
	closeRaft, err := c.node.Open(ctx, c.network.RaftListener)
	if err != nil {
		_ = c.network.RaftListener.Close() // Open may have closed it
		if errors.Is(err, context.Canceled) {
			err = nil // canceled while waiting for a cluster
		}
		return abort(err)
	}
	if err := c.openRuns(); err != nil {
		return errors.Join(abort(err), closeRaft())
	}
	c.opened.Store(true)
	c.cfg.Faults.At(fault.CoordinatorStarted, fault.LatestVersion)
	c.serveGRPC()
	drained := make(chan struct{})
	group.Go(func() error { defer close(drained); return c.serveHTTP(ctx, mux.HTTP) })
	group.Go(func() error { c.node.Lead(ctx, c.whileElected); return nil })
	group.Go(func() error { c.replica.Run(ctx); return nil })
	group.Go(func() error { c.yieldWhileStoreFails(ctx); return nil })
	group.Go(func() error { return c.node.Run(ctx) })
	group.Go(func() error { c.syncRunIndex(ctx); return nil })
	group.Go(func() error { return c.certs.Run(ctx) })
	group.Go(func() error { return c.watchSecretRotation(ctx) })
	group.Go(func() error {
		<-ctx.Done()
		c.health.Shutdown()
		<-drained
		stopServing()
		return nil
	})
	c.logger.Info("coordinator started", "address", c.self.Address, "raft", c.self.RaftAddress)
	if err = group.Wait(); errors.Is(err, consensus.ErrRemoved) {
		err = nil
	}
	c.readers.Wait()
	return errors.Join(err, closeRaft(), c.runs.Close())
}

// bootstrap implements consensus.Config.Bootstrap.
func (c *Coordinator) bootstrap(ctx context.Context, storage *Storage) (create bool, err error) {
	if c.guardedBlobs != nil {
		// Without a state there is no identity to require, so this creates the directory of a new cluster's store.
		if err := c.guardedBlobs.Check(ctx); err != nil {
			return false, err
		}
	}
	b := restore.Bootstrap{
		Mode: c.cfg.Bootstrap, ID: c.cfg.ID, Directory: c.cfg.Directory, Peers: c.cfg.Peers, Development: c.cfg.Development,
		Node: c.node, Ring: c.ring, Blobs: c.blobs, Dial: c.network.Dial, Logger: c.logger,
		Announce: func() (withdraw func()) {
			c.health.SetServingStatus(control.EmptyService(c.cfg.ID), healthv1.HealthCheckResponse_SERVING)
			c.serveGRPC()
			return func() {
				c.health.SetServingStatus(control.EmptyService(c.cfg.ID), healthv1.HealthCheckResponse_NOT_SERVING)
			}
		},
	}
	return b.Run(ctx, storage)
}

// listen opens the listeners that were not passed to New.
func (c *Coordinator) listen() (err error) {
	listen := func(address string) (net.Listener, error) {
		if _, port, err := net.SplitHostPort(address); err == nil && c.cfg.Listen != "" {
			address = net.JoinHostPort(c.cfg.Listen, port)
		}
		return net.Listen("tcp", address)
	}
	if c.network.Listener == nil {
		if c.network.Listener, err = listen(c.self.Address); err != nil {
			return fmt.Errorf("coordinator: %w", err)
		}
	}
	if c.network.RaftListener == nil {
		if c.network.RaftListener, err = listen(c.self.RaftAddress); err != nil {
			return errors.Join(fmt.Errorf("coordinator: %w", err), c.network.Listener.Close())
		}
	}
	return nil
}

func (c *Coordinator) newServer() *grpc.Server {
	server := grpc.NewServer(
		grpc.WaitForHandlers(true), grpc.NumStreamWorkers(auth.MaxCalls), // Reusing workers avoids growing a new stack per call.
		grpc.MaxRecvMsgSize(control.MaxMessageBytes), grpc.MaxSendMsgSize(control.MaxMessageBytes),
		// Keepalives close the streams of dead or hung processes before their lease expires.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 4 * time.Second, Timeout: 5 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.Creds(portmux.Credentials{}),
		grpc.ChainUnaryInterceptor(rewordUnary, c.interceptUnary), grpc.ChainStreamInterceptor(rewordStream, c.interceptStream),
	)
	api := newControlService()
	weirv1.RegisterControlServer(server, api)
	weirv1.RegisterNodeServiceServer(server, &nodeService{Coordinator: c})
	weirv1.RegisterMachineServiceServer(server, admin.MachineHandler{
		Control: api.adminHandler, Config: c.leaderConfig(), Blobs: c.blobs, Status: c.memberStatus,
	})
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

// openRuns opens the index of finished runs in the data directory. If the file cannot be written, for example because
// the disk is full, it uses an in-memory index until the next restart rather than fail to start.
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

// syncRunIndex keeps the index of finished runs up to date with the run archive until ctx is canceled.
func (c *Coordinator) syncRunIndex(ctx context.Context) {
	lastProblem := ""
	for ctx.Err() == nil {
		var head runs.Head
		c.store.View(func(m *state.Machine) { head.Number, head.Digest = m.Archive() })
		problem := ""
		if err := c.runs.Follow(ctx, head); err != nil && ctx.Err() == nil {
			problem = err.Error()
		}
		if problem != lastProblem && problem != "" {
			c.logger.Warn("the index of finished runs is lagging", "error", problem)
		}
		lastProblem = problem
		wait.Until(ctx, nil, time.Now().Add(retention.ArchiveInterval))
	}
}

// watchSecretRotation applies each step of a secret rotation to the keyring and certificates until ctx is canceled. It
// publishes the completed steps through the health service, where the leader polls them.
func (c *Coordinator) watchSecretRotation(ctx context.Context) error {
	for ctx.Err() == nil {
		var rotation *weirv1.SecretRotation
		var earlier *weirv1.Secret
		changed := c.store.Watch(fsm.TopicAccess, func(m *state.Machine) {
			rotation, earlier = m.Directory().Rotation(), m.Directory().Secret(rbac.Cluster, access.EarlierSecrets)
		})
		adopted, err := c.ring.AdoptEarlier(earlier)
		if err != nil {
			return err
		}
		updated, err := c.ring.Apply(rotation)
		if err != nil {
			return err
		}
		if updated || adopted {
			c.certs.Invalidate()
			if err := c.certs.Renew(); err != nil {
				return err
			}
		}
		if updated {
			c.logger.Info("rotating the cluster secret", "step", rotation.Step, "authority", rotation.To)
		}
		if rotation != nil {
			for step := range rotation.Step {
				c.health.SetServingStatus(control.SecretService(rotation.To, step+1), healthv1.HealthCheckResponse_SERVING)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// Keep is how long logs, caches and superseded checkpoints are kept by default. A month leaves time to investigate a failure.
const Keep = 30 * 24 * time.Hour

// seriesCacheBytes is the size of the cache for step metrics.
const seriesCacheBytes = 128 << 20

// historyCacheBytes is the size of the cache for metrics that programs log.
const historyCacheBytes = 256 << 20

// ServingToken returns the token to present to gateways. A user token is returned unchanged. Any other value is treated
// as the cluster secret, from which the serving token is derived.
func ServingToken(token string) string {
	if _, err := pki.ParseToken(token); err == nil {
		return token
	}
	return keyring.Derive(token, "serving")
}

// Guard returns the access control for this process's telemetry endpoints. It requires the cluster-wide viewer role.
func (c *Coordinator) Guard() *telemetry.Guard {
	return &telemetry.Guard{Certificate: c.certs.GetCertificate, May: func(_ context.Context, token string) error {
		identity, ok := c.auth.Identify(token, time.Now())
		if !ok || identity.Role != auth.RoleUser {
			return errors.New("the token is not valid in this cluster")
		}
		return identity.Caller.RequireClusterRole(rbac.Viewer)
	}}
}

// RotationFile is the file in a coordinator's directory that has the value of weirv1.EnterResponse.rotation.
const RotationFile = keyring.FileName
