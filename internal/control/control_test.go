package control_test

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/memnet"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// peer is a fake coordinator that is either the leader or redirects to it.
type peer struct {
	weirv1.UnimplementedControlServer
	weirv1.UnimplementedTaskServiceServer
	healthv1.UnimplementedHealthServer

	address string
	cluster *cluster
	joined  chan *weirv1.TaskReport // every report of every stream
}

type cluster struct {
	network *memnet.Network
	header  metadata.MD // of every response to GetCluster

	mu       sync.Mutex // guards the fields below
	leader   string
	dropAcks bool   // the leader does not acknowledge reports
	busy     bool   // the leader fails all calls
	pings    uint64 // number of sequential pings that the leader sends to each task
}

func (c *cluster) setLeader(address string, silent bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader, c.dropAcks = address, silent
}

func (p *peer) check() error {
	p.cluster.mu.Lock()
	defer p.cluster.mu.Unlock()
	message := "not the leader"
	if p.cluster.leader == p.address {
		if !p.cluster.busy {
			return nil
		}
		message = "the disk is full"
	}
	s, err := status.New(codes.Unavailable, message).WithDetails(&weirv1.LeaderHint{Address: p.cluster.leader})
	if err != nil {
		return err
	}
	return s.Err()
}

// Check reports whether the peer is the leader, like a coordinator's health service.
func (p *peer) Check(_ context.Context, request *healthv1.HealthCheckRequest) (*healthv1.HealthCheckResponse, error) {
	if request.Service == control.LeaderService && p.check() != nil {
		return &healthv1.HealthCheckResponse{Status: healthv1.HealthCheckResponse_NOT_SERVING}, nil
	}
	return &healthv1.HealthCheckResponse{Status: healthv1.HealthCheckResponse_SERVING}, nil
}

func (p *peer) GetCluster(ctx context.Context, _ *weirv1.GetClusterRequest) (*weirv1.GetClusterResponse, error) {
	if err := grpc.SetHeader(ctx, p.cluster.header); err != nil {
		return nil, err
	}
	if err := p.check(); err != nil {
		return nil, err
	}
	token := metadata.ValueFromIncomingContext(ctx, control.AuthorizationKey)
	if len(token) != 1 || token[0] != "Bearer secret" {
		return nil, status.Errorf(codes.Unauthenticated, "token %q", token)
	}
	return &weirv1.GetClusterResponse{Version: p.address}, nil
}

func (p *peer) Join(stream weirv1.TaskService_JoinServer) error {
	if err := p.check(); err != nil {
		return err
	}
	if err := stream.SendHeader(metadata.MD{}); err != nil {
		return err
	}
	for {
		report, err := stream.Recv()
		if err != nil {
			return err
		}
		p.joined <- report
		p.cluster.mu.Lock()
		silent := p.cluster.dropAcks
		p.cluster.mu.Unlock()
		if ping := report.GetPong() + 1; ping <= p.cluster.pings {
			if err := stream.Send(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Ping{Ping: ping}}); err != nil {
				return err
			}
		}
		if report.GetNumber() == 0 || silent {
			continue
		}
		ack := &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Received{Received: report.GetNumber()}}
		if err := stream.Send(ack); err != nil {
			return err
		}
	}
}

// start serves the peers a:1 and b:1, and returns a function that stops one of them.
func start(t *testing.T) (c *cluster, peers map[string]*peer, stop func(address string)) {
	c = &cluster{network: memnet.New()}
	peers = make(map[string]*peer)
	servers := make(map[string]*grpc.Server)
	var wg sync.WaitGroup
	for _, address := range []string{"a:1", "b:1"} {
		l, err := c.network.Listen(address)
		if err != nil {
			t.Fatal(err)
		}
		p := &peer{address: address, cluster: c, joined: make(chan *weirv1.TaskReport, 100)}
		authority, err := pki.NewAuthority("secret")
		if err != nil {
			t.Fatal(err)
		}
		certificate, err := authority.IssueWithKey(pki.Identity{Role: pki.Coordinator, Name: address}, nil, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		tlsConfig := pki.Server(func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate, nil }, []string{"h2"})
		server := grpc.NewServer(grpc.WaitForHandlers(true), grpc.Creds(credentials.NewTLS(tlsConfig)))
		weirv1.RegisterControlServer(server, p)
		weirv1.RegisterTaskServiceServer(server, p)
		healthv1.RegisterHealthServer(server, p)
		wg.Go(func() { server.Serve(l) })
		peers[address], servers[address] = p, server
	}
	t.Cleanup(func() {
		for _, server := range servers {
			server.Stop()
		}
		wg.Wait()
	})
	return c, peers, func(address string) { servers[address].Stop() }
}

func connect(t *testing.T, c *cluster) *control.Client {
	client, err := control.New(control.Config{
		Addresses: []string{"a:1", "b:1"}, Token: "secret",
		Dial: func(ctx context.Context, address string) (net.Conn, error) { return c.network.Dial(ctx, address) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func TestCallsFollowTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, stop := start(t)
		client := connect(t, c)
		expectLeader := func(want string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			response, err := client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
			if err != nil || response.GetVersion() != want {
				t.Fatalf("got %q, %v; want a response from %s", response.GetVersion(), err, want)
			}
		}
		c.setLeader("b:1", false)
		expectLeader("b:1")
		c.setLeader("", false)
		time.AfterFunc(3*time.Second, func() { c.setLeader("a:1", false) })
		expectLeader("a:1") // waits out the election
		stop("a:1")
		c.setLeader("b:1", false)
		expectLeader("b:1")
	})
}

// This test is for the race detector. The calls are redirected, and so start to use a new connection together.
func TestConcurrentFirstCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _ := start(t)
		c.setLeader("b:1", false)
		for range 50 {
			client := connect(t, c)
			var calls sync.WaitGroup
			for range 16 {
				calls.Go(func() {
					if _, err := client.Control().GetCluster(t.Context(), &weirv1.GetClusterRequest{}); err != nil {
						t.Error(err)
					}
				})
			}
			calls.Wait()
		}
	})
}

// The DNS of Kubernetes can deny a new pod's name for half a minute, while the Service already leads to the pod.
func TestHintsAtAnUnreachableAddressDoNotHideTheLoadBalancer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _ := start(t)
		c.header = metadata.MD{control.CoordinatorsKey: {"a:1", "b:1"}}
		c.setLeader("a:1", false)
		var dials atomic.Int32
		client, err := control.New(control.Config{
			Addresses: []string{"balancer:1"}, Token: "secret",
			Dial: func(ctx context.Context, address string) (net.Conn, error) {
				switch address {
				case "a:1":
					return nil, errors.New("no such host")
				case "balancer:1":
					address = []string{"a:1", "b:1", "b:1"}[dials.Add(1)%3]
				}
				return c.network.Dial(ctx, address)
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{}); err != nil {
			t.Error(err)
		}
	})
}

func TestCallsReachTheLeaderThroughALoadBalancer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _ := start(t)
		var dials atomic.Int32
		client, err := control.New(control.Config{
			Addresses: []string{"balancer:1"}, Token: "secret",
			Dial: func(ctx context.Context, address string) (net.Conn, error) {
				if address != "balancer:1" {
					return nil, errors.New("no such host")
				}
				return c.network.Dial(ctx, []string{"a:1", "a:1", "b:1"}[dials.Add(1)%3])
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		for _, leader := range []string{"b:1", "a:1"} {
			c.setLeader(leader, false)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			if response, err := client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{}); err != nil || response.GetVersion() != leader {
				t.Fatalf("got %q, %v; want a response from %s", response.GetVersion(), err, leader)
			}
		}
	})
}

// A CLI command does not know the leader, and starts with the configured addresses.
func TestFirstCallSkipsHungCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _ := start(t)
		c.setLeader("b:1", false)
		c.network.Stall("a")
		start := time.Now()
		response, err := connect(t, c).Control().GetCluster(t.Context(), &weirv1.GetClusterRequest{})
		if elapsed := time.Since(start); err != nil || response.GetVersion() != "b:1" || elapsed > 500*time.Millisecond {
			t.Errorf("got %q, %v, after %v; want a prompt response from b:1", response.GetVersion(), err, elapsed)
		}
		c.network.Resume("a")
	})
}

func TestCallWithoutLeaderIsUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, stop := start(t)
		stop("a:1")
		stop("b:1")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := connect(t, c).Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
		if status.Code(err) != codes.Unavailable {
			t.Fatalf("got %v; want UNAVAILABLE", err)
		}
	})
}

func TestBusyLeaderErrorIsReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _ := start(t)
		c.leader, c.busy = "b:1", true
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := connect(t, c).Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
		if s := status.Convert(err); s.Code() != codes.Unavailable || s.Message() != "the disk is full" {
			t.Errorf("got %v", err)
		}
	})
}

func TestStreamFollowsAHintWithoutAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, peers, _ := start(t)
		c.setLeader("b:1", false)
		session := connect(t, c).Join(&weirv1.TaskHello{TaskId: "t"})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { session.Run(ctx) })
		start := time.Now()
		<-peers["b:1"].joined
		if elapsed := time.Since(start); elapsed != 0 {
			t.Errorf("joined after %v", elapsed)
		}
		cancel()
		running.Wait()
	})
}

func TestUnacknowledgedReportIsResentToNextLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, peers, stop := start(t)
		c.setLeader("a:1", true)
		session := connect(t, c).Join(&weirv1.TaskHello{TaskId: "t"})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			if err := session.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		running.Go(func() {
			outputs := &weirv1.TaskReport_Outputs{Outputs: &weirv1.TaskOutputs{}}
			if err := session.Deliver(ctx, &weirv1.TaskReport{Report: outputs}); err != nil {
				t.Error(err)
			}
			cancel()
		})
		expect := func(address string) {
			t.Helper()
			if hello := <-peers[address].joined; hello.GetHello().GetTaskId() != "t" {
				t.Fatalf("first report is %v", hello)
			}
			if report := <-peers[address].joined; report.GetOutputs() == nil || report.GetNumber() != 1 {
				t.Fatalf("second report is %v", report)
			}
		}
		expect("a:1")
		c.setLeader("b:1", false)
		stop("a:1")
		expect("b:1")
		running.Wait()
	})
}

// Pings are the only proof of life from a process that computes for minutes.
func TestSessionRespondsToPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, peers, _ := start(t)
		c.setLeader("a:1", false)
		c.pings = 3
		session := connect(t, c).Join(&weirv1.TaskHello{TaskId: "t"})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { session.Run(ctx) })
		if hello := <-peers["a:1"].joined; !hello.GetHello().GetAnswers() {
			t.Errorf("the hello does not advertise ping support: %v", hello)
		}
		for want := range uint64(3) {
			if report := <-peers["a:1"].joined; report.GetPong() != want+1 {
				t.Errorf("got %v, want the pong for ping %d", report, want+1)
			}
		}
		cancel()
		running.Wait()
	})
}

// A hung coordinator keeps its connections open, but clients must still fail over.
func TestStreamFailsOverFromHungLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, peers, _ := start(t)
		c.setLeader("a:1", false)
		client := connect(t, c)
		session := client.Join(&weirv1.TaskHello{TaskId: "t"})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			if err := session.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		<-peers["a:1"].joined
		<-time.After(time.Minute) // A responsive leader is not abandoned,
		c.network.Stall("a")
		<-time.After(1500 * time.Millisecond) // even after a pause, as long as it remains the leader.
		c.network.Resume("a")
		<-time.After(time.Minute)
		c.network.Stall("a")
		c.setLeader("b:1", false)
		start := time.Now()
		<-peers["b:1"].joined
		if elapsed := time.Since(start); elapsed > time.Second {
			t.Errorf("the next leader was found after %v", elapsed)
		}
		if len(peers["a:1"].joined) > 0 {
			t.Error("the session reconnected although the leader was responsive")
		}
		// A suspected coordinator is found again when it regains leadership.
		c.network.Resume("a")
		c.network.Stall("b")
		c.setLeader("a:1", false)
		response, err := client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
		if err != nil || response.GetVersion() != "a:1" {
			t.Errorf("got %q, %v; want a response from a:1", response.GetVersion(), err)
		}
		c.network.Resume("b")
		cancel()
		running.Wait()
	})
}

func TestSlowProbesExtendTheTimeoutForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, peers, _ := start(t)
		c.setLeader("a:1", false)
		session := connect(t, c).Join(&weirv1.TaskHello{TaskId: "t"})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = session.Run(ctx) }) // It returns an error only if the task is rejected.
		<-peers["a:1"].joined
		reconnectsAfter := func(stall time.Duration) bool {
			c.network.Stall("a")
			<-time.After(stall)
			c.network.Resume("a")
			<-time.After(time.Second)
			return len(peers["a:1"].joined) > 0
		}
		for _, stall := range []time.Duration{1500 * time.Millisecond, 1500 * time.Millisecond, 2900 * time.Millisecond} {
			if reconnectsAfter(stall) {
				t.Errorf("the session left an overloaded leader after a stall of %v", stall)
			}
		}
		<-time.After(10 * time.Second)
		if !reconnectsAfter(2900 * time.Millisecond) {
			t.Error("the timeout has not returned to normal")
		}
		cancel()
		running.Wait()
	})
}
