package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/security/pki"
)

const (
	// watchers is how many people follow a run of their own each while others submit.
	watchers = 1000
	// Each run of control/steps and control/commands has so many steps, which do not need each other.
	stepsOfRun = 50
	// entryBytes is about what a submission adds to the log.
	entryBytes = 3000
)

// Two nodes start no process. The quick one ends each task at once. The busy one keeps its first task, and is full from then on. The one has
// more cores than any machine, the other more memory, so that it is clear whose runs are.
const (
	forQuick = "{cpu: 100}"
	forBusy  = "{memory: 16TiB}"
)

func nodes() map[string]*weirv1.Resources {
	return map[string]*weirv1.Resources{
		"quick": {CpuMillis: 1e9, MemoryBytes: 8 << 40},
		"busy":  {CpuMillis: 1e6, MemoryBytes: 16 << 40},
	}
}

// Control measures what the coordinators of a cluster on this machine get done: submissions, runs and steps on a node that starts no
// process, and commands that do nothing. References are the disk, and the start of that command, by themselves.
func Control(ctx context.Context, o Options) (rows []Row, err error) {
	folder, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(folder)
	contextPath := filepath.Join(folder, "context.json")
	dev := o.Weir(ctx, "dev", "--port", "0", "--serve-port", "0", "--dir", filepath.Join(folder, "cluster"))
	dev.Env = append(os.Environ(), "WEIR_CONTEXT="+contextPath)
	stop, err := startCluster(dev)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stop()) }()
	p := &plane{contextPath: contextPath, file: filepath.Join(folder, "reference")}
	if err := p.open(ctx); err != nil {
		return nil, errors.Join(err, p.close())
	}
	defer func() { err = errors.Join(err, p.close()) }()
	s := newSuite(o)
	if err := p.measure(ctx, s); err != nil {
		return s.rows, err
	}
	return s.rows, p.fleet(ctx, s, dev.Process.Pid)
}

func (p *plane) measure(ctx context.Context, s *suite) error {
	const disk = "repeated synced writes of 3 kB"
	for _, f := range []figure{
		{name: "control/submit/1", unit: "runs/s", against: disk, value: p.submissions(1, 1), reference: p.writes},
		{name: "control/submit/32-in-flight", unit: "runs/s", against: disk, value: p.submissions(1, 32), reference: p.writes},
		{name: "control/submit/16-clients", unit: "runs/s", against: disk, value: p.submissions(16, 1), reference: p.writes},
		{name: "control/start", unit: "ms", against: disk, value: p.starts, reference: p.write},
		{name: "control/runs", unit: "runs/s", against: disk, value: p.runs(spec(1, forQuick), 1), reference: p.writes},
		{name: "control/steps", unit: "steps/s", against: disk, value: p.runs(spec(stepsOfRun, forQuick), stepsOfRun), reference: p.writes},
		{name: "control/commands", unit: "steps/s", against: "starting the same command in a loop", value: p.runs(spec(stepsOfRun, "{}"), stepsOfRun), reference: commands},
		{
			name: "control/watchers", unit: "runs/s", against: "the same without 1,000 clients watching other runs",
			value: p.watched(p.submissions(1, 32)), reference: p.submissions(1, 32),
		},
	} {
		f.clock = "wall"
		if err := s.run(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// spec returns a workflow of steps that do nothing.
func spec(steps int, resources string) string {
	text := "apiVersion: weir/v1\nkind: Workflow\nname: nothing\nsteps:\n"
	for i := range steps {
		text += fmt.Sprintf("  s%d: {operator: command, resources: %s, with: {command: [\"true\"]}}\n", i, resources)
	}
	return text
}

// plane is a cluster that is measured.
type plane struct {
	contextPath string
	file        string // for the reference
	clients     []*control.Client
	leave       context.CancelFunc
	nodes       sync.WaitGroup
	ended       chan error // of the nodes
	number      atomic.Uint64
	outputs     func(*weirv1.TaskSpec) map[string]string // what a task of the quick node has made; nil for nothing
	placed      chan string                              // runs whose tasks the quick node has got, while starts listens
	listens     atomic.Bool
}

// open connects clients and the two nodes.
func (p *plane) open(ctx context.Context) error {
	here, err := readContext(p.contextPath)
	if err != nil {
		return err
	}
	for range 16 {
		client, err := control.New(control.Config{Addresses: here.Addresses, Token: here.Token})
		if err != nil {
			return err
		}
		p.clients = append(p.clients, client)
	}
	ctx, p.leave = context.WithCancel(ctx)
	p.ended, p.placed = make(chan error, 2), make(chan string, 1)
	introduced := make(chan struct{}, 2)
	for name, capacity := range nodes() {
		client, err := control.New(control.Config{Addresses: here.Addresses, Token: coordinator.NodeToken(here.Token), Keys: pki.KeyringOf(here.Token)})
		if err != nil {
			return err
		}
		p.nodes.Go(func() {
			err := p.node(ctx, client, name, capacity, introduced)
			p.ended <- errors.Join(err, client.Close())
		})
	}
	for range 2 {
		select {
		case <-introduced:
		case err := <-p.ended:
			return fmt.Errorf("simulated node: %w", err)
		}
	}
	return p.submit(ctx, p.clients[0], spec(1, forBusy)) // which keeps that node
}

func (p *plane) close() (err error) {
	if p.leave != nil {
		p.leave()
		p.nodes.Wait()
	}
	for _, client := range p.clients {
		err = errors.Join(err, client.Close())
	}
	return err
}

// node is an agent that starts nothing. The quick one says at once that its tasks have ended, the busy one that they run.
func (p *plane) node(ctx context.Context, client *control.Client, name string, capacity *weirv1.Resources, introduced chan<- struct{}) error {
	stream, err := client.Node(ctx)
	if err != nil {
		return err
	}
	var sending sync.Mutex
	send := func(report *weirv1.NodeReport) error {
		sending.Lock()
		defer sending.Unlock()
		return stream.Send(report)
	}
	hello := &weirv1.NodeHello{Node: &weirv1.Node{Name: name, Capacity: capacity, Numerics: kernel.Numerics, Edition: uint32(edition.Newest)}}
	if err := send(&weirv1.NodeReport{Report: &weirv1.NodeReport_Hello{Hello: hello}}); err != nil {
		return err
	}
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	p.nodes.Go(func() {
		for {
			select {
			case <-ticker.C:
				_ = send(&weirv1.NodeReport{Report: &weirv1.NodeReport_Heartbeat{Heartbeat: &weirv1.NodeHeartbeat{}}}) // Recv tells why not
			case <-ctx.Done():
				return
			}
		}
	})
	known := make(map[string]bool)
	for first := true; ; first = false {
		order, err := stream.Recv()
		if ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		if first {
			introduced <- struct{}{}
		}
		for _, id := range order.GetConfirmed() {
			delete(known, id)
		}
		for _, task := range order.GetTasks() {
			if known[task.GetTaskId()] {
				continue
			}
			known[task.TaskId] = true
			status := &weirv1.TaskStatus{TaskId: task.TaskId, State: weirv1.TaskState_TASK_STATE_ENDED, Pid: 1, Exit: &weirv1.Exit{}}
			if p.outputs != nil {
				status.Outputs = p.outputs(task)
			}
			if name == "busy" {
				status.State, status.Exit = weirv1.TaskState_TASK_STATE_RUNNING, nil
			} else if p.listens.Load() {
				p.placed <- task.TaskId
			}
			if err := send(&weirv1.NodeReport{Report: &weirv1.NodeReport_Status{Status: status}}); err != nil {
				return err
			}
		}
	}
}

func (p *plane) request(spec string) *weirv1.SubmitRunRequest {
	return &weirv1.SubmitRunRequest{RequestId: fmt.Sprint("bench-", p.number.Add(1)), SpecName: "nothing.yaml", Spec: spec}
}

func (p *plane) submit(ctx context.Context, client *control.Client, spec string) error {
	_, err := client.Control().SubmitRun(ctx, p.request(spec))
	return err
}

// each calls work again and again, by so many goroutines for each client, and returns how often in a second.
func (p *plane) each(ctx context.Context, clients, inFlight int, budget time.Duration, work func(client *control.Client) error) (float64, error) {
	var calls atomic.Int64
	var workers sync.WaitGroup
	failures := make(chan error, clients*inFlight)
	began := time.Now()
	for _, client := range p.clients[:clients] {
		for range inFlight {
			workers.Go(func() {
				for again := true; again; again = time.Since(began) < budget && ctx.Err() == nil {
					if err := work(client); err != nil {
						failures <- err
						return
					}
					calls.Add(1)
				}
			})
		}
	}
	workers.Wait()
	elapsed := time.Since(began)
	select {
	case err := <-failures:
		return 0, err
	default:
		return float64(calls.Load()) / elapsed.Seconds(), nil
	}
}

// submissions measures how many runs are accepted in a second. They wait for the busy node.
func (p *plane) submissions(clients, inFlight int) func(context.Context, time.Duration) (float64, error) {
	text := spec(1, forBusy)
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		return p.each(ctx, clients, inFlight, budget, func(client *control.Client) error { return p.submit(ctx, client, text) })
	}
}

// runs measures how much is done of runs, from their submission until somebody who watches them has seen their end.
func (p *plane) runs(text string, amount float64) func(context.Context, time.Duration) (float64, error) {
	inFlight := 32
	if amount > 1 {
		inFlight = 4
	}
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		rate, err := p.each(ctx, 1, inFlight, budget, func(client *control.Client) error {
			_, err := follow(ctx, client.Control(), p.request(text), func(update *weirv1.WatchRunResponse) bool { return update.GetRun().GetEndedAt() != nil })
			return err
		})
		return rate * amount, err
	}
}

// starts measures how many milliseconds pass from a submission until the node has its task.
func (p *plane) starts(ctx context.Context, budget time.Duration) (float64, error) {
	p.listens.Store(true)
	defer p.listens.Store(false)
	text := spec(1, forQuick)
	var took []float64
	for began := time.Now(); len(took) == 0 || time.Since(began) < budget; {
		submitted := time.Now()
		if err := p.submit(ctx, p.clients[0], text); err != nil {
			return 0, err
		}
		select {
		case <-p.placed:
			took = append(took, milliseconds(time.Since(submitted)))
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
	return median(took), nil
}

// watched measures while many watch runs that wait.
func (p *plane) watched(value func(context.Context, time.Duration) (float64, error)) func(context.Context, time.Duration) (float64, error) {
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		watching, end := context.WithCancel(ctx)
		var people sync.WaitGroup
		defer people.Wait()
		defer end()
		for i := range watchers {
			client := p.clients[1+i%(len(p.clients)-1)].Control()
			submitted, err := client.SubmitRun(ctx, p.request(spec(1, forBusy)))
			if err != nil {
				return 0, err
			}
			stream, err := client.WatchRun(watching, &weirv1.WatchRunRequest{Run: submitted.GetRun().GetId()})
			if err == nil {
				_, err = stream.Recv()
			}
			if err != nil {
				return 0, err
			}
			people.Go(func() {
				for err == nil {
					_, err = stream.Recv()
				}
			})
		}
		return value(ctx, budget)
	}
}

// write returns how many milliseconds the disk takes for what a submission writes.
func (p *plane) write(ctx context.Context, budget time.Duration) (float64, error) {
	perSecond, err := p.writes(ctx, budget)
	return 1000 / perSecond, err
}

// writes returns how often in a second the disk takes what a submission writes.
func (p *plane) writes(ctx context.Context, budget time.Duration) (float64, error) {
	file, err := os.Create(p.file)
	if err != nil {
		return 0, err
	}
	content := make([]byte, entryBytes)
	perSecond, err := rate(wall, 1, func() error {
		_, err := file.Write(content)
		return errors.Join(err, file.Sync())
	})(ctx, budget)
	return perSecond, errors.Join(err, file.Close())
}

// commands starts a command that does nothing again and again.
func commands(ctx context.Context, budget time.Duration) (float64, error) {
	return rate(wall, 1, func() error { return exec.CommandContext(ctx, "true").Run() })(ctx, budget)
}
