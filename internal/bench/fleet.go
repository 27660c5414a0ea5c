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
)

const (
	// fleetSize is how many agents a leader hears each second, if this process may have so many connections.
	fleetSize = 10_000
	// otherFiles are those that a process has open besides.
	otherFiles = 500
	// arriving is how many agents introduce themselves at once.
	arriving = 100
	// drummers is how many goroutines send heartbeats.
	drummers = 16
	// calm is how long the leader has to forget the arrival.
	calm = 3 * time.Second
)

// fleet measures what a leader takes for agents that have nothing to do: cores, and memory for each. The reference is a server of gRPC that reads
// the same messages and does nothing.
func (p *plane) fleet(ctx context.Context, s *suite, clusterPID int) error {
	if !s.wants("control/agents") {
		return nil
	}
	here, err := readContext(p.contextPath)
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
	pid := childOf(clusterPID, "--id", leader.GetId())
	if pid == 0 {
		return fmt.Errorf("cannot find the process of leader %s", leader.GetId())
	}
	listener := s.options.Weir(ctx, "bench", "listener")
	output, err := listener.StdoutPipe()
	if err != nil {
		return err
	}
	if err := listener.Start(); err != nil {
		return err
	}
	defer func() {
		_ = listener.Process.Kill() // it has nothing to save
		_ = listener.Wait()
	}()
	address := make([]byte, 64)
	n, err := output.Read(address)
	if err != nil {
		return fmt.Errorf("start the reference: %w", err)
	}
	token := coordinator.NodeToken(here.Token)
	budget := time.Duration(s.options.Seconds * float64(time.Second))
	reference, err := hearFleet(ctx, strings.TrimSpace(string(address[:n])), token, listener.Process.Pid, budget)
	if err != nil {
		return err
	}
	value, err := hearFleet(ctx, leader.GetAddress(), token, pid, budget)
	if err != nil {
		return err
	}
	const against = "a gRPC server that only reads the same messages"
	s.add(figure{name: "control/agents", unit: "cores", against: against, clock: "processor"}, value.cores, reference.cores)
	s.add(figure{name: "control/agents/memory", unit: "KiB/agent", against: against, clock: "processor"}, value.memory, reference.memory)
	return nil
}

// heard is what a server took: cores for fleetSize agents, and KiB for each.
type heard struct{ cores, memory []float64 }

// hearFleet lets a fleet speak with a server, and measures that.
func hearFleet(ctx context.Context, address, token string, pid int, budget time.Duration) (h heard, err error) {
	size := fleetSize
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err == nil && files.Cur < fleetSize+otherFiles {
		size = int(files.Cur) - otherFiles
	}
	before := memoryOfProcess(pid)
	ctx, end := context.WithCancel(ctx)
	defer end()
	streams := make([]atomic.Pointer[agentStream], size)
	var beating sync.WaitGroup
	defer beating.Wait()
	defer end()
	var silent atomic.Int64
	for i := range drummers {
		own := streams[i*size/drummers : (i+1)*size/drummers]
		beating.Go(func() { beat(ctx, own, &silent) }) // The first agents must not be silent until the last ones have come.
	}
	leave, err := gatherFleet(ctx, streams, address, token)
	defer leave()
	if err != nil {
		return h, err
	}
	whole := float64(fleetSize) / float64(size)
	for range repeats {
		if err := sleep(ctx, calm); err != nil {
			return h, err
		}
		began, used := time.Now(), processorOf(pid)
		if err := sleep(ctx, budget); err != nil {
			return h, err
		}
		h.cores = append(h.cores, whole*float64(processorOf(pid)-used)/float64(time.Since(began)))
		h.memory = append(h.memory, float64(memoryOfProcess(pid)-before)/1024/float64(size))
	}
	if n := silent.Load(); n > 0 {
		return h, fmt.Errorf("%d heartbeats from %d agents were not delivered", n, size)
	}
	return h, nil
}

func sleep(ctx context.Context, pause time.Duration) error {
	select {
	case <-time.After(pause):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// agentStream is what an agent says.
type agentStream struct {
	weirv1.NodeService_ConnectClient
}

// gatherFleet connects agents, each by itself as agents of different machines are.
func gatherFleet(ctx context.Context, streams []atomic.Pointer[agentStream], address, token string) (leave func(), err error) {
	conns := make([]*grpc.ClientConn, len(streams))
	leave = func() {
		for _, conn := range conns {
			if conn != nil {
				_ = conn.Close() // has nothing more to say
			}
		}
	}
	calls := metadata.AppendToOutgoingContext(ctx, control.AuthorizationKey, "Bearer "+token)
	group, _ := errgroup.WithContext(ctx)
	group.SetLimit(arriving)
	for i := range streams {
		group.Go(func() (err error) {
			conns[i], err = grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithReadBufferSize(1<<10), grpc.WithWriteBufferSize(1<<10))
			if err != nil {
				return err
			}
			stream, err := weirv1.NewNodeServiceClient(conns[i]).Connect(calls)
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
			if _, err = stream.Recv(); err == nil { // the leader knows the node
				streams[i].Store(&agentStream{stream})
			}
			return err
		})
	}
	return leave, group.Wait()
}

// beat sends a heartbeat for each agent that is there every second, one after the other.
func beat(ctx context.Context, streams []atomic.Pointer[agentStream], silent *atomic.Int64) {
	heartbeat := &weirv1.NodeReport{Report: &weirv1.NodeReport_Heartbeat{Heartbeat: &weirv1.NodeHeartbeat{}}}
	for began := time.Now(); ctx.Err() == nil; began = began.Add(time.Second) {
		for i := range streams {
			if i%16 == 0 {
				time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(len(streams)))))
			}
			if stream := streams[i].Load(); stream != nil && stream.Send(heartbeat) != nil && ctx.Err() == nil {
				silent.Add(1)
			}
		}
		time.Sleep(time.Until(began.Add(time.Second)))
	}
}

// listener takes what agents say, and does nothing with it.
type listener struct {
	weirv1.UnimplementedNodeServiceServer
}

func (listener) Connect(stream weirv1.NodeService_ConnectServer) error {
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

// Listen is the reference of the fleet, as a process of its own. It writes its address to out, and ends with ctx.
func Listen(ctx context.Context, out io.Writer) error {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(out, socket.Addr()); err != nil {
		return err
	}
	server := grpc.NewServer()
	weirv1.RegisterNodeServiceServer(server, listener{})
	defer context.AfterFunc(ctx, server.Stop)()
	return server.Serve(socket)
}

// childOf returns the process that another one has started with these arguments, one behind the other; 0 if there is none.
func childOf(pid int, arguments ...string) int {
	wanted := "\x00" + strings.Join(arguments, "\x00") + "\x00"
	tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid)) // the pattern is valid
	for _, task := range tasks {
		content, _ := os.ReadFile(task) // other systems have none
		for child := range strings.FieldsSeq(string(content)) {
			if line, _ := os.ReadFile("/proc/" + child + "/cmdline"); strings.Contains(string(line), wanted) {
				found, _ := strconv.Atoi(child) // the system has written it
				return found
			}
		}
	}
	return 0
}
