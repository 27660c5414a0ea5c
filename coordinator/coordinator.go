// Package coordinator implements a member of the Raft-replicated control plane. It keeps the log with the other peers,
// answers people, agents and tasks while it leads, and sends them to the leader while it does not.
//
// What is decided lies in the pure packages coordinator/state and coordinator/schedule; this one moves messages. Every
// method of its services demands a token, and does what the table in auth.go allows its role.
//
// Start with New and Coordinator.Run. All that needs leadership belongs to a term, see term.go; it ends with it.
package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runs"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/security/oidc"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/series/history"
	"github.com/weir-ml/weir/web"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"
)

// Peer is a coordinator of the cluster.
type Peer struct {
	ID string
	// Address is host:port of its gRPC services, RaftAddress that of its log replication.
	Address, RaftAddress string
}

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
	if _, ok := profiles[c.Profile]; !ok {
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

// Coordinator is one peer. Its exported methods may be called once each.
type Coordinator struct {
	cfg     Config
	self    Peer
	network Network
	storage *Storage
	blobs   *blob.Watched
	logger  *slog.Logger

	ring      *ring
	papers    *papers
	seal      *seal // set by openRaft
	store     *store
	raft      *raft.Raft
	opened    atomic.Bool // raft is set
	disk      *patientStorage
	canary    func() error // see Storage
	transport *raft.NetworkTransport
	hangUps   <-chan struct{} // of the transport, see hangup.go
	stuck     chan error      // holds why Run must not wait for anything any more
	health    *health.Server
	metrics   *metrics

	admission *admission
	memory    runMemory
	runs      *runs.Archive  // opened by Run
	shelf     *series.Shelf  // what people have looked at
	histories *history.Shelf // what programs have logged

	futures sync.WaitGroup // what goes on when its caller has gone: waits for answers of raft, and looks at the feedback of trials
	readers sync.WaitGroup // goroutines that read streams; they end with their handlers

	mu   sync.Mutex // guards term
	term *term      // nil while this coordinator does not lead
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
	c := &Coordinator{
		cfg:     cfg,
		self:    cfg.Peers[slices.IndexFunc(cfg.Peers, func(p Peer) bool { return p.ID == cfg.ID })],
		network: network,
		storage: storage,
		blobs:   &blob.Watched{Store: blobs, URL: cfg.Storage},
		logger:  logger.With("coordinator", cfg.ID),
		store:   newStore(),
		health:  health.NewServer(),
		stuck:   make(chan error, 1),

		admission: newAdmission(),
		metrics:   newMetrics(cfg.Registry),
	}
	var err error
	if c.ring, err = openRing(cfg.Directory, cfg.Token); err != nil {
		return nil, err
	}
	if c.papers, err = newPapers(cfg, c.ring, c.hosts()); err != nil {
		return nil, err
	}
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
	c.network.Listener = newStreamLayer(c.network.Listener, c.self.Address, nil)
	ended := make(chan error, 1)
	go func() { ended <- c.run(ctx) }()
	select {
	case err := <-ended:
		return err
	case err := <-c.stuck:
		// While a thread waits for the disk, the system keeps the connections of an ended process open.
		return errors.Join(err, c.network.Listener.Close())
	}
}

func (c *Coordinator) run(ctx context.Context) error {
	closeRaft, err := c.openRaft(ctx)
	if err != nil {
		err = errors.Join(err, c.network.Listener.Close())
		_ = c.network.RaftListener.Close() // openRaft may have closed it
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
	door := newDoorway(c.network.Listener, c.papers)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(door.run)
	group.Go(func() error { return c.serveHTTP(ctx, door.http) })
	group.Go(func() error {
		if err := server.Serve(door.grpc); err != nil && ctx.Err() == nil {
			return fmt.Errorf("coordinator: serve %s: %w", c.self.Address, err)
		}
		return nil
	})
	group.Go(func() error { c.followLeadership(ctx); return nil })
	group.Go(func() error { c.watchHangUps(ctx); return nil })
	group.Go(func() error { return c.keepPlace(ctx) })
	group.Go(func() error { c.rememberRuns(ctx); return nil })
	group.Go(func() error { c.followRuns(ctx); return nil })
	group.Go(func() error { return c.followFormat(ctx) })
	group.Go(func() error { return c.papers.renew(ctx) })
	group.Go(func() error { return c.followSecrets(ctx) })
	group.Go(func() error {
		<-ctx.Done()
		c.health.Shutdown()
		server.Stop()
		return nil
	})
	c.logger.Info("coordinator started", "address", c.self.Address, "raft", c.self.RaftAddress)
	if err = group.Wait(); errors.Is(err, errRemoved) {
		err = nil
	}
	c.readers.Wait()
	return errors.Join(err, closeRaft(), c.runs.Close())
}

// listen opens what New did not get.
func (c *Coordinator) listen() (err error) {
	if c.network.Dial == nil {
		c.network.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", address)
		}
	}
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
		grpc.WaitForHandlers(true), grpc.NumStreamWorkers(maxCalls), // which keep their stacks, as large as calls need them
		grpc.MaxRecvMsgSize(control.MaxMessageBytes), grpc.MaxSendMsgSize(control.MaxMessageBytes),
		// Ends the streams of processes that are gone or hang before a lease has passed.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 4 * time.Second, Timeout: 5 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.Creds(arrivals{}),
		grpc.ChainUnaryInterceptor(rewordUnary, c.guardUnary), grpc.ChainStreamInterceptor(rewordStream, c.guardStream),
	)
	weirv1.RegisterControlServer(server, &controlService{Coordinator: c})
	weirv1.RegisterNodeServiceServer(server, &nodeService{Coordinator: c})
	weirv1.RegisterMachineServiceServer(server, &machineService{Coordinator: c})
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
