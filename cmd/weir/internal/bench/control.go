package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// numWatchers is the number of clients that each watch one run while others submit.
	numWatchers = 1000
	// stepsPerRun is the number of independent steps in each run of control/steps and control/commands.
	stepsPerRun = 50
	// entryBytes is the approximate size of a submission in the Raft log.
	entryBytes = 3000
)

// Resource requests that select one of two simulated nodes, neither of which starts a process. The quick node completes
// each task immediately. The busy node keeps its first task running and stays full. One has more cores than any real
// machine and the other more memory, so each request fits exactly one node.
const (
	quickNodeResources = "{cpu: 100}"
	busyNodeResources  = "{memory: 16TiB}"
)

func nodes() map[string]*weirv1.Resources {
	return map[string]*weirv1.Resources{
		"quick": {CpuMillis: 1e9, MemoryBytes: 8 << 40},
		"busy":  {CpuMillis: 1e6, MemoryBytes: 16 << 40},
	}
}

// Control measures the control plane throughput of a local cluster: submissions, runs and steps on a simulated node,
// and no-op commands. The references are synced disk writes and starting the same command directly. The backlog
// benchmarks compare two clusters.
func Control(ctx context.Context, o Options) ([]Row, error) {
	s := newSuite(o)
	err := withControlPlane(ctx, o, func(ctx context.Context, p *controlPlane) error {
		if err := p.measureBacklogs(ctx, s); err != nil { // first, while p has no backlog
			return err
		}
		if err := p.measure(ctx, s); err != nil {
			return err
		}
		return p.measureFleet(ctx, s)
	})
	return s.rows, err
}

// withControlPlane starts a cluster in a temporary directory, calls use, and stops the cluster. The context of use is
// canceled if a simulated node fails.
func withControlPlane(ctx context.Context, o Options, use func(context.Context, *controlPlane) error) (err error) {
	dir, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	contextPath := filepath.Join(dir, "context.json")
	dev := o.Weir(ctx, "dev", "--port", "0", "--serve-port", "0", "--dir", filepath.Join(dir, "cluster"))
	dev.Env = append(os.Environ(), "WEIR_CONTEXT="+contextPath)
	stop, err := startCluster(dev)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	p := &controlPlane{contextPath: contextPath, file: filepath.Join(dir, "reference"), clusterPID: dev.Process.Pid}
	defer func() { err = errors.Join(err, p.close()) }()
	if err := p.open(ctx); err != nil {
		return err
	}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	p.nodes.Go(func() { // Without its nodes the cluster starts no run, and a measurement would wait forever.
		select {
		case err := <-p.nodeErrs:
			abort(fmt.Errorf("simulated node: %w", err))
		case <-ctx.Done():
		}
	})
	if err = use(ctx, p); err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (p *controlPlane) measure(ctx context.Context, s *suite) error {
	const diskReference = "repeated synced writes of 3 kB"
	for _, b := range []benchmark{
		{name: "control/submit/1", unit: "runs/s", referenceName: diskReference, value: p.submissionRate(1, 1), reference: p.writeRate},
		{name: "control/submit/32-in-flight", unit: "runs/s", referenceName: diskReference, value: p.submissionRate(1, 32), reference: p.writeRate},
		{name: "control/submit/16-clients", unit: "runs/s", referenceName: diskReference, value: p.submissionRate(16, 1), reference: p.writeRate},
		{name: "control/start", unit: "ms", referenceName: diskReference, value: p.startLatency, reference: p.writeLatency},
		{name: "control/runs", unit: "runs/s", referenceName: diskReference, value: p.runRate(spec(1, quickNodeResources), 1), reference: p.writeRate},
		{name: "control/steps", unit: "steps/s", referenceName: diskReference, value: p.runRate(spec(stepsPerRun, quickNodeResources), stepsPerRun), reference: p.writeRate},
		{name: "control/commands", unit: "steps/s", referenceName: "starting the same command in a loop", value: p.runRate(spec(stepsPerRun, "{}"), stepsPerRun), reference: commandRate},
		{
			name: "control/watchers", unit: "runs/s", referenceName: "the same without 1,000 clients watching other runs",
			value: p.withWatchers(p.submissionRate(1, 32)), reference: p.submissionRate(1, 32),
		},
	} {
		b.clock = "wall"
		if err := s.run(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// spec returns a workflow of independent no-op steps.
func spec(steps int, resources string) string {
	text := "apiVersion: weir/v1\nkind: Workflow\nname: nothing\nsteps:\n"
	for i := range steps {
		text += fmt.Sprintf("  s%d: {operator: command, resources: %s, with: {command: [\"true\"]}}\n", i, resources)
	}
	return text
}

// controlPlane is the cluster under test, with its clients and simulated nodes.
type controlPlane struct {
	contextPath   string
	file          string // file for the reference disk writes
	clusterPID    int    // the process ID of 'weir dev'
	clients       []*control.Client
	stopNodes     context.CancelFunc
	nodes         sync.WaitGroup
	nodeErrs      chan error // exit errors of the simulated nodes
	lastRequestID atomic.Uint64
	outputs       func(*weirv1.TaskSpec) map[string]string // outputs of a task on the quick node; nil for none
	placedTasks   chan string                              // tasks received by the quick node while startLatency runs
	timingStarts  atomic.Bool
}

// open connects the clients and the two simulated nodes.
func (p *controlPlane) open(ctx context.Context) error {
	dev, err := login.Read(p.contextPath)
	if err != nil {
		return err
	}
	for range 16 {
		client, err := control.New(control.Config{Addresses: dev.Addresses, Token: dev.Token})
		if err != nil {
			return err
		}
		p.clients = append(p.clients, client)
	}
	ctx, p.stopNodes = context.WithCancel(ctx)
	p.nodeErrs, p.placedTasks = make(chan error, 2), make(chan string, 1)
	registered := make(chan struct{}, 2)
	for name, capacity := range nodes() {
		client, err := control.New(control.Config{Addresses: dev.Addresses, Token: coordinator.NodeToken(dev.Token), Keys: pki.KeyringOf(dev.Token)})
		if err != nil {
			return err
		}
		p.nodes.Go(func() {
			err := p.simulateNode(ctx, client, name, capacity, registered)
			p.nodeErrs <- errors.Join(err, client.Close())
		})
	}
	for range 2 {
		select {
		case <-registered:
		case err := <-p.nodeErrs:
			return fmt.Errorf("simulated node: %w", err)
		}
	}
	return p.submit(ctx, p.clients[0], spec(1, busyNodeResources)) // fills the busy node
}

func (p *controlPlane) close() (err error) {
	if p.stopNodes != nil {
		p.stopNodes()
		p.nodes.Wait()
	}
	for _, client := range p.clients {
		err = errors.Join(err, client.Close())
	}
	return err
}

// simulateNode acts as an agent that starts no processes, until ctx is canceled. It reconnects after a leader change.
func (p *controlPlane) simulateNode(ctx context.Context, client *control.Client, name string, capacity *weirv1.Resources, registered chan<- struct{}) error {
	node := &weirv1.Node{Name: name, Capacity: capacity, Numerics: kernel.Numerics, Edition: uint32(edition.Newest)}
	known := make(map[string]*weirv1.TaskStatus) // by task id, until the leader confirms the end
	for first := true; ; first = false {
		stream, order, err := register(ctx, client, &weirv1.NodeHello{Node: node, Tasks: slices.Collect(maps.Values(known))})
		if err != nil {
			return err
		}
		if first {
			registered <- struct{}{}
		}
		if err := p.followOrders(ctx, stream, order, name, known); status.Code(err) != codes.Unavailable {
			return err
		}
	}
}

// followOrders serves a node's stream until it fails. The quick node immediately reports its tasks as ended, and the
// busy node reports them as running.
func (p *controlPlane) followOrders(
	ctx context.Context, stream weirv1.NodeService_ConnectClient, order *weirv1.NodeOrder, name string, known map[string]*weirv1.TaskStatus,
) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var sendMu sync.Mutex
	send := func(report *weirv1.NodeReport) error {
		sendMu.Lock()
		defer sendMu.Unlock()
		return stream.Send(report)
	}
	ticks := time.Tick(time.Second)
	p.nodes.Go(func() {
		for wait.Tick(ctx, ticks) {
			_ = send(&weirv1.NodeReport{Report: &weirv1.NodeReport_Heartbeat{Heartbeat: &weirv1.NodeHeartbeat{}}}) // Recv reports any failure
		}
	})
	for {
		for _, id := range order.GetConfirmed() {
			delete(known, id)
		}
		for _, task := range order.GetTasks() {
			if known[task.GetTaskId()] != nil {
				continue
			}
			report := &weirv1.TaskStatus{TaskId: task.TaskId, State: weirv1.TaskState_TASK_STATE_ENDED, Pid: 1, Exit: &weirv1.Exit{}}
			known[task.TaskId] = report
			if p.outputs != nil {
				report.Outputs = p.outputs(task)
			}
			if name == "busy" {
				report.State, report.Exit = weirv1.TaskState_TASK_STATE_RUNNING, nil
			} else if p.timingStarts.Load() {
				select {
				case p.placedTasks <- task.TaskId:
				case <-ctx.Done():
				}
			}
			_ = send(&weirv1.NodeReport{Report: &weirv1.NodeReport_Status{Status: report}}) // Recv reports any failure
		}
		if order, err = stream.Recv(); err != nil {
			return err
		}
	}
}

// register opens a node's stream and returns it with the first order. It retries, as an agent does, because a new
// cluster ends the streams when a coordinator joins or the leader changes.
func register(
	ctx context.Context, client *control.Client, hello *weirv1.NodeHello,
) (stream weirv1.NodeService_ConnectClient, order *weirv1.NodeOrder, err error) {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		if stream, err = client.Node(ctx); err == nil {
			_ = stream.Send(&weirv1.NodeReport{Report: &weirv1.NodeReport_Hello{Hello: hello}}) // Recv reports any failure
			order, err = stream.Recv()
		}
		if err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return stream, order, err
		}
	}
}

func (p *controlPlane) request(spec string) *weirv1.SubmitRunRequest {
	return &weirv1.SubmitRunRequest{RequestId: fmt.Sprint("bench-", p.lastRequestID.Add(1)), SpecName: "nothing.yaml", Spec: spec}
}

func (p *controlPlane) submit(ctx context.Context, client *control.Client, spec string) error {
	_, err := client.Control().SubmitRun(ctx, p.request(spec))
	return err
}

// throughput calls work in a loop from inFlight goroutines per client, and returns the calls per second.
func (p *controlPlane) throughput(ctx context.Context, clients, inFlight int, budget time.Duration, work func(client *control.Client) error) (float64, error) {
	var calls atomic.Int64
	var workers errgroup.Group
	start := time.Now()
	for _, client := range p.clients[:clients] {
		for range inFlight {
			workers.Go(func() error {
				for running := true; running; running = time.Since(start) < budget && ctx.Err() == nil {
					if err := work(client); err != nil {
						return err
					}
					calls.Add(1)
				}
				return nil
			})
		}
	}
	if err := workers.Wait(); err != nil {
		return 0, err
	}
	return float64(calls.Load()) / time.Since(start).Seconds(), nil
}

// submissionRate measures accepted runs per second. The runs stay queued for the busy node.
func (p *controlPlane) submissionRate(clients, inFlight int) func(context.Context, time.Duration) (float64, error) {
	text := spec(1, busyNodeResources)
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		return p.throughput(ctx, clients, inFlight, budget, func(client *control.Client) error { return p.submit(ctx, client, text) })
	}
}

// runRate measures the throughput of runs, from submission until a watcher sees them end. amount is the work per run.
func (p *controlPlane) runRate(text string, amount float64) func(context.Context, time.Duration) (float64, error) {
	inFlight := 32
	if amount > 1 {
		inFlight = 4
	}
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		rate, err := p.throughput(ctx, 1, inFlight, budget, func(client *control.Client) error {
			hasEnded := func(update *weirv1.WatchRunResponse) bool { return update.GetRun().GetEndedAt() != nil }
			_, err := submitAndWatch(ctx, client.Control(), p.request(text), hasEnded)
			return err
		})
		return rate * amount, err
	}
}

// startLatency measures the milliseconds from a submission until the node receives its task.
func (p *controlPlane) startLatency(ctx context.Context, budget time.Duration) (float64, error) {
	p.timingStarts.Store(true)
	defer p.timingStarts.Store(false)
	text := spec(1, quickNodeResources)
	var latencies []float64
	for start := time.Now(); len(latencies) == 0 || time.Since(start) < budget; {
		submitted := time.Now()
		if err := p.submit(ctx, p.clients[0], text); err != nil {
			return 0, err
		}
		select {
		case <-p.placedTasks:
			latencies = append(latencies, milliseconds(time.Since(submitted)))
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
	return median(latencies), nil
}

// withWatchers wraps a measurement so that it runs while many clients watch queued runs.
func (p *controlPlane) withWatchers(value func(context.Context, time.Duration) (float64, error)) func(context.Context, time.Duration) (float64, error) {
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		watchCtx, cancel := context.WithCancel(ctx)
		var readers sync.WaitGroup
		defer readers.Wait()
		defer cancel()
		for i := range numWatchers {
			client := p.clients[1+i%(len(p.clients)-1)].Control()
			submitted, err := client.SubmitRun(ctx, p.request(spec(1, busyNodeResources)))
			if err != nil {
				return 0, err
			}
			stream, err := client.WatchRun(watchCtx, &weirv1.WatchRunRequest{Run: submitted.GetRun().GetId()})
			if err == nil {
				_, err = stream.Recv()
			}
			if err != nil {
				return 0, err
			}
			readers.Go(func() {
				for err == nil {
					_, err = stream.Recv()
				}
			})
		}
		return value(ctx, budget)
	}
}

// writeLatency returns the milliseconds per synced write of one submission's size.
func (p *controlPlane) writeLatency(ctx context.Context, budget time.Duration) (float64, error) {
	perSecond, err := p.writeRate(ctx, budget)
	return 1000 / perSecond, err
}

// writeRate returns the synced writes of one submission's size per second.
func (p *controlPlane) writeRate(ctx context.Context, budget time.Duration) (float64, error) {
	file, err := os.Create(p.file)
	if err != nil {
		return 0, err
	}
	content := make([]byte, entryBytes)
	perSecond, err := rate(wallTime, 1, func() error {
		_, err := file.Write(content)
		return errors.Join(err, file.Sync())
	})(ctx, budget)
	return perSecond, errors.Join(err, file.Close())
}

// commandRate returns how many no-op commands can be run per second.
func commandRate(ctx context.Context, budget time.Duration) (float64, error) {
	return rate(wallTime, 1, func() error { return exec.CommandContext(ctx, "true").Run() })(ctx, budget)
}
