package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// fleetSize is the number of simulated agents, each of which sends one heartbeat per second. The open file limit
	// may reduce it.
	fleetSize = 10_000
	// reservedFDs is the number of file descriptors reserved for other uses.
	reservedFDs = 500
	// concurrentJoins is the number of agents that register concurrently.
	concurrentJoins = 100
	// heartbeatSenders is the number of goroutines that send heartbeats.
	heartbeatSenders = 16
	// settleTime is the pause before each measurement, which lets the load of the registrations subside.
	settleTime = 3 * time.Second
)

// measureFleet measures the leader's CPU usage and per-agent memory with idle agents. The reference is a gRPC server
// that only reads the same messages.
func (p *controlPlane) measureFleet(ctx context.Context, s *suite) error {
	if !s.isSelected("control/agents") {
		return nil
	}
	dev, err := login.Read(p.contextPath)
	if err != nil {
		return err
	}
	cluster, err := p.clients[0].Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		return err
	}
	var leader *weirv1.Coordinator
	for _, c := range cluster.GetCoordinators() {
		if c.GetLeader() {
			leader = c
		}
	}
	pid := childOf(p.clusterPID, "--id", leader.GetId())
	if pid == 0 {
		return fmt.Errorf("cannot find the process of leader %s", leader.GetId())
	}
	listener := s.options.Weir(ctx, "bench", "listener")
	output, err := listener.StdoutPipe()
	if err != nil {
		return err
	}
	if err := startChild(listener); err != nil {
		return err
	}
	defer func() {
		_ = listener.Process.Kill() // The listener has no state to save.
		_ = listener.Wait()
	}()
	address := make([]byte, 64)
	n, err := output.Read(address)
	if err != nil {
		return fmt.Errorf("start the reference: %w", err)
	}
	token := coordinator.NodeToken(dev.Token)
	budget := time.Duration(s.options.Seconds * float64(time.Second))
	reference, err := runFleet(ctx, strings.TrimSpace(string(address[:n])), token, listener.Process.Pid, budget)
	if err != nil {
		return err
	}
	value, err := runFleet(ctx, leader.GetAddress(), token, pid, budget)
	if err != nil {
		return err
	}
	const referenceName = "a gRPC server that only reads the same messages"
	s.add(benchmark{name: "control/agents", unit: "cores", referenceName: referenceName, clock: "processor"}, value.cores, reference.cores)
	s.add(benchmark{name: "control/agents/memory", unit: "KiB/agent", referenceName: referenceName, clock: "processor"}, value.memory, reference.memory)
	return nil
}

// fleetUsage is a server's resource usage: cores for fleetSize agents, and KiB per agent.
type fleetUsage struct{ cores, memory []float64 }

// runFleet connects a fleet of simulated agents to a server and measures the server's resource usage.
func runFleet(ctx context.Context, address, token string, pid int, budget time.Duration) (usage fleetUsage, err error) {
	size := fleetSize
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err == nil && files.Cur < fleetSize+reservedFDs {
		size = int(files.Cur) - reservedFDs
	}
	baseMemory := memoryOfProcess(pid)
	ctx, cancel := context.WithCancel(ctx)
	streams := make([]atomic.Pointer[agentStream], size)
	var senders sync.WaitGroup
	defer senders.Wait()
	defer cancel()
	var failed atomic.Int64
	for i := range heartbeatSenders {
		shard := streams[i*size/heartbeatSenders : (i+1)*size/heartbeatSenders]
		senders.Go(func() { sendHeartbeats(ctx, shard, &failed) }) // Start now, or the first agents would time out before the last ones join.
	}
	disconnect, err := connectFleet(ctx, streams, address, token)
	defer disconnect()
	if err != nil {
		return usage, err
	}
	scale := float64(fleetSize) / float64(size)
	for range repeats {
		if err := sleep(ctx, settleTime); err != nil {
			return usage, err
		}
		start, startCPU := time.Now(), cpuTimeOf(pid)
		if err := sleep(ctx, budget); err != nil {
			return usage, err
		}
		usage.cores = append(usage.cores, scale*float64(cpuTimeOf(pid)-startCPU)/float64(time.Since(start)))
		usage.memory = append(usage.memory, float64(memoryOfProcess(pid)-baseMemory)/1024/float64(size))
	}
	if n := failed.Load(); n > 0 {
		return usage, fmt.Errorf("%d heartbeats from %d agents were not delivered", n, size)
	}
	return usage, nil
}

func sleep(ctx context.Context, d time.Duration) error {
	if !wait.Sleep(ctx, d) {
		return context.Cause(ctx)
	}
	return nil
}

// agentStream is the connection of one simulated agent.
type agentStream struct {
	weirv1.NodeService_ConnectClient
}

// connectFleet connects the agents, each over a separate connection like agents on different machines.
func connectFleet(ctx context.Context, streams []atomic.Pointer[agentStream], address, token string) (disconnect func(), err error) {
	conns := make([]*grpc.ClientConn, len(streams))
	disconnect = func() {
		for _, conn := range conns {
			if conn != nil {
				_ = conn.Close() // nothing left to send
			}
		}
	}
	authCtx := metadata.AppendToOutgoingContext(ctx, control.AuthorizationKey, "Bearer "+token)
	group, _ := errgroup.WithContext(ctx)
	group.SetLimit(concurrentJoins)
	for i := range streams {
		group.Go(func() (err error) {
			conns[i], err = grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithReadBufferSize(1<<10), grpc.WithWriteBufferSize(1<<10))
			if err != nil {
				return err
			}
			stream, err := weirv1.NewNodeServiceClient(conns[i]).Connect(authCtx)
			if err != nil {
				return err
			}
			node := &weirv1.Node{
				Name: fmt.Sprintf("fleet-%05d", i), Host: "127.0.0.1", Capacity: &weirv1.Resources{CpuMillis: 64_000, MemoryBytes: 256 << 30, Gpus: 8},
				Numerics: kernel.Numerics, Edition: uint32(edition.Newest), Labels: map[string]string{"os": "linux", "arch": "amd64", "gpu": "h100"},
			}
			hello := &weirv1.NodeHello{Node: node, TakesChanges: true}
			if err := stream.Send(&weirv1.NodeReport{Report: &weirv1.NodeReport_Hello{Hello: hello}}); err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			if _, err = stream.Recv(); err == nil { // the leader has registered the node
				streams[i].Store(&agentStream{stream})
			}
			return err
		})
	}
	return disconnect, group.Wait()
}

// sendHeartbeats sends one heartbeat per second for each connected agent, spread evenly over the second.
func sendHeartbeats(ctx context.Context, streams []atomic.Pointer[agentStream], failed *atomic.Int64) {
	heartbeat := &weirv1.NodeReport{Report: &weirv1.NodeReport_Heartbeat{Heartbeat: &weirv1.NodeHeartbeat{}}}
	for start := time.Now(); ctx.Err() == nil; start = start.Add(time.Second) {
		for i := range streams {
			if i%16 == 0 {
				time.Sleep(time.Until(start.Add(time.Duration(i) * time.Second / time.Duration(len(streams)))))
			}
			if stream := streams[i].Load(); stream != nil && stream.Send(heartbeat) != nil && ctx.Err() == nil {
				failed.Add(1)
			}
		}
		time.Sleep(time.Until(start.Add(time.Second)))
	}
}

// sinkServer is a NodeService that discards all reports.
type sinkServer struct {
	weirv1.UnimplementedNodeServiceServer
}

func (sinkServer) Connect(stream weirv1.NodeService_ConnectServer) error {
	for first := true; ; first = false {
		if _, err := stream.Recv(); err != nil {
			return err
		}
		if first {
			if err := stream.Send(&weirv1.NodeOrder{}); err != nil {
				return err
			}
		}
	}
}

// ServeReference runs the reference server of the fleet benchmark, in a separate process. It prints its address to out
// and serves until ctx is canceled.
func ServeReference(ctx context.Context, out io.Writer) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(out, listener.Addr()); err != nil {
		return err
	}
	server := grpc.NewServer()
	weirv1.RegisterNodeServiceServer(server, sinkServer{})
	defer context.AfterFunc(ctx, server.Stop)()
	return server.Serve(listener)
}

// childOf returns the child of pid whose command line contains the given consecutive arguments, or 0 if there is none.
func childOf(pid int, arguments ...string) int {
	want := "\x00" + strings.Join(arguments, "\x00") + "\x00"
	tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid)) // the pattern is valid
	for _, task := range tasks {
		content, _ := os.ReadFile(task) // Linux only
		for child := range strings.FieldsSeq(string(content)) {
			if line, _ := os.ReadFile("/proc/" + child + "/cmdline"); strings.Contains(string(line), want) {
				found, _ := strconv.Atoi(child) // always numeric
				return found
			}
		}
	}
	return 0
}
