// Package agent registers a machine as a node and runs the tasks that the leader places on it.
//
// The leader sends the whole list of tasks that the node shall run; the agent starts what is missing, ends what is no
// longer wished, and tells what happened to each process. It decides nothing else: without a leader it keeps what it runs
// and goes on asking for one, so the loss of the control plane stops no training step and no prediction. Serving processes, and the gateway of
// the node, go on without the agent too: the next one finds them again.
//
// Start with New and Agent.Run. Processes are started through a Launcher; Processes is the one for real ones.
package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/internal/nodehealth"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/slurm"
	"github.com/weir-ml/weir/internal/telemetry"
)

// Config says what a node offers and what its tasks are told.
type Config struct {
	// Node is the name of this machine in the cluster.
	Node string
	// Host is where the tasks of this node can be reached: a name or an address without port.
	Host string
	// Resources are shared among the tasks, see Detect.
	Resources *weirv1.Resources
	// Keys say how to know the coordinators; tasks are told.
	Keys *pki.Keyring
	// Devices are given to one task at a time. Default: none, and tasks see all that there are.
	Devices []Device
	// DeviceWarnings are those of FindGPUs, for 'weir doctor'.
	DeviceWarnings []string
	// Labels are what steps ask for by "where", see NodeLabels.
	Labels map[string]string
	// Storage is the URL of the blob store that tasks open.
	Storage string
	// ServePorts are given to serving processes, see servePort; with Serving, the first one is that of the gateway. The zero value
	// lets the system choose.
	ServePorts PortRange
	// Serving is the folder of what outlives the agent: the gateway of the node, its routes, and serving processes. It belongs to this agent
	// alone. Default: there is no gateway, and serving processes end with the agent.
	Serving string
	// Certificate returns the newest one of this node, for the gateway to show to callers from other machines. Default: it has none.
	Certificate func() *tls.Certificate
	// GatewayApart says that somebody else starts the gateway, with this folder and at the first of ServePorts.
	GatewayApart bool
	// EndsAll lets gateway and serving processes end with Run all the same, but not with the death of the agent.
	EndsAll bool
	// WhileLocked is handed on to them as WEIR_WHILE_LOCKED: they end by themselves when nobody holds the lock on this file.
	WhileLocked string
	// TaskPorts are those at which tasks listen for each other. The zero value lets the system choose.
	TaskPorts PortRange
	// Environment ("NAME=value") is handed on to tasks: whole to Weir's own, which may need credentials of the blob store;
	// PATH, HOME, LANG and TZ to commands.
	Environment []string
	// Given names what commands get of it besides.
	Given []string
	// Directory is for the files of living tasks. Run empties it and kills the commands that an earlier agent, which was
	// killed itself, left there. Default: a new one that Run deletes.
	Directory string
	// Cache is the folder for the tables of data sets, which all tasks share and which outlives them, and for the ports of models. Default:
	// none, every task keeps its own tables in memory.
	Cache string
	// CacheBytes is how much they may take. Default: half of the space that is free.
	CacheBytes uint64
	// LogLimitBytes bounds the stored log of each task of a run; its head and tail are kept. Default: no limit.
	LogLimitBytes int64
	// EvictAfter is how long tasks may keep the disk of Directory full before the largest is killed. Default: forever.
	EvictAfter time.Duration
	// Private lists further directories that steps must not read as data, such as that of the node's identity.
	Private []string
	// TaskLogLevel is "debug", "info", "warn" or "error". Default "info".
	TaskLogLevel string
	// TaskLogFormat is "text" or "json". Default "text".
	TaskLogFormat string
	// CPUClass and Numerics say what the kernels of this machine compute with, Version which Weir it runs.
	CPUClass, Numerics, Version string
	// UserIDs are given to runs, so that their programs are kept apart, see package account. Default: all are who the agent is.
	UserIDs uid.Range
	// NoSandbox keeps runs with their own user ids in the host's namespaces, see package sandbox.
	NoSandbox bool
	// Logger is for the agent's own log. Default: none.
	Logger *slog.Logger
	// Admit is called with every new leader before the node introduces itself, and keeps it away by an error. Default: it is not.
	Admit func(ctx context.Context) error
	// Engine gives machines to the tasks of this node, which then has none itself. Default: they run here.
	Engine engine.Engine
	// Registry takes the series of the agent itself; those of its tasks come from Agent.Gather. Default: none.
	Registry prometheus.Registerer
	// Faults are planned for this process. Default: none.
	Faults *fault.Plan
}

func (c *Config) validate() error {
	if c.Node == "" {
		return errors.New("agent: the node name is required")
	}
	if c.Host == "" {
		return errors.New("agent: the host address is empty, so tasks on this node would be unreachable")
	}
	if c.Engine == nil && (c.Resources.GetCpuMillis() == 0 || c.Resources.GetMemoryBytes() == 0) {
		return fmt.Errorf("agent: the node's CPU and memory capacity must be positive, got %v", c.Resources)
	}
	return errors.Join(c.ServePorts.Validate(), c.TaskPorts.Validate())
}

// Coordinators opens a stream to the leader. control.Client does so.
type Coordinators interface {
	Node(ctx context.Context) (weirv1.NodeService_ConnectClient, error)
	// Addresses returns where coordinators are now, host:port, for the tasks.
	Addresses() []string
}

// Agent runs the tasks of one node.
type Agent struct {
	runner       // its copies, parent and serving are set by Run
	coordinators Coordinators
	connected    atomic.Bool // a leader answers

	dispatcher *dispatcher // nil if tasks run on this machine

	// Set by Run if there is a folder for what outlives the agent.
	keeper  Keeper
	gateway *gateway
	routes  *routes

	tasksEnded sync.WaitGroup
	// Closed when all tasks have ended for good and only their exits are left to be told.
	leaving chan struct{}
	// Holds a value while a status waits to be told.
	news chan struct{}

	mu sync.Mutex // guards the fields below and the mutable ones of every task
	// Living tasks, and ended ones until the leader has recorded their exit.
	tasks map[string]*task
	// Ids of the tasks that the leader wants to live, as its last orders on this stream say.
	wished map[string]bool
	// Ids of tasks whose status the leader has not heard on this stream.
	untold map[string]bool
	// Of a node that stands for an engine: what that could give, what the leader has heard of this, why tasks wait, and the ids of those for
	// which the leader has not heard it on this stream.
	room, toldRoom *engine.Room
	reasons        map[string]string
	waiting        map[string]bool
	// What was found of files that the leader asked for on this stream, and has not been told.
	seen []*weirv1.FilesSeen
	// What was found out about this machine, and has not been told.
	examined []*weirv1.ExaminationAnswer
	// The leader has not received the last result of the health probes on this stream.
	healthUnreported bool
	// What the gateway has seen since the leader was told.
	load *weirv1.ServingLoad
	// Nothing is started any more. The leader has to hear of it before it hears of an exit, or it would start tasks here again.
	closing bool
	// The leader has heard of that on this stream.
	goodbye bool
}

// New returns an agent that writes its tasks' output to store. Nothing is started before Run.
func New(cfg Config, coordinators Coordinators, store blob.Store, launcher Launcher) (*Agent, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if cfg.Engine == nil {
		offer(cfg.Resources, cfg.Devices)
	}
	cfg.TaskLogLevel, cfg.TaskLogFormat = cmp.Or(cfg.TaskLogLevel, "info"), cmp.Or(cfg.TaskLogFormat, "text")
	logger := cfg.Logger
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	taskPorts := cfg.ServePorts
	if _, ok := launcher.(Keeper); ok && cfg.Serving != "" && taskPorts.First < taskPorts.Last {
		taskPorts.First++ // the one before is that of the gateway
	}
	ports, err := newPorts(taskPorts, cfg.Cache, canListen(cfg.Host))
	if err != nil {
		logger.Warn("cannot read saved ports; deployments may get different ports", "error", err)
	}
	a := &Agent{
		runner: runner{
			devices: newDevices(cfg.Devices),
			cfg:     cfg, addresses: func() []string { return coordinators.Addresses() }, authority: cfg.Keys.Authority,
			store: store, launcher: launcher, logger: logger, ports: ports, records: telemetry.NewTasks(),
		},
		coordinators: coordinators,
		leaving:      make(chan struct{}),
		news:         make(chan struct{}, 1),
		tasks:        make(map[string]*task),
		untold:       make(map[string]bool),
		reasons:      make(map[string]string),
		waiting:      make(map[string]bool),
	}
	a.health = nodehealth.NewMonitor(a.healthChanged)
	if cfg.Engine != nil {
		a.dispatcher = a.newDispatcher(cfg.Engine)
	}
	if cfg.Registry != nil {
		if err := cfg.Registry.Register(nodeCollector{a}); err != nil {
			return nil, fmt.Errorf("agent: %w", err)
		}
	}
	return a, nil
}

// Time for the last exits to reach the leader when the agent ends. Without them the leader learns of the end only from
// the silence of the node.
const farewellTimeout = time.Second

// Run keeps the node in the cluster until ctx ends. Then it ends all tasks and returns when the last process is gone.
// It may be called once.
func (a *Agent) Run(ctx context.Context) error {
	if a.dispatcher != nil {
		return a.runEngine(ctx)
	}
	var directory string
	var remove func()
	err := a.awaitDisk(ctx, func() (err error) {
		directory, remove, err = openDirectory(a.cfg.Directory)
		return err
	})
	if err != nil {
		return fmt.Errorf("agent: create the task directory: %w", err)
	}
	defer remove()
	a.cfg.Directory = directory
	a.cfg.Faults.At(fault.AgentStarted, fault.Whenever)
	a.copies = &copies{
		folder: filepath.Join(cmp.Or(a.cfg.Cache, directory), "files"), maxBytes: int64(a.cfg.CacheBytes), objects: cas.In(a.store),
	}

	if err := a.awaitDisk(ctx, func() (err error) {
		a.users, err = openUsers(a.cfg.UserIDs, directory)
		return err
	}); err != nil {
		return fmt.Errorf("agent: %w", err)
	}
	a.users.warn(a.logger)
	a.isolateRuns()
	defer a.keepParent()() // when no task is left

	endCompany, err := a.openCompany()
	if err != nil {
		return fmt.Errorf("agent: %w", err)
	}
	defer a.serving.close() // when no task is left
	defer endCompany()
	defer a.watchHealth()()

	// The stream outlives ctx: it has to carry the exits of the tasks that end now.
	connected, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	defer disconnect()
	var connection sync.WaitGroup
	connection.Go(func() { a.keepConnected(connected) })

	<-ctx.Done()
	if a.cfg.EndsAll { // what the gateway has been asked is answered while there is somebody who can
		endCompany()
	}
	a.endAll()
	a.tasksEnded.Wait()

	close(a.leaving)
	timeout := time.AfterFunc(farewellTimeout, disconnect)
	defer timeout.Stop()
	connection.Wait()
	return nil
}

// openDirectory returns an empty directory, and what to do when it is no longer needed.
func openDirectory(path string) (directory string, remove func(), err error) {
	if path == "" {
		path, err = os.MkdirTemp("", "weir-agent-")
		return path, func() { _ = os.RemoveAll(path) }, err // of no use to anyone, and of no harm
	}
	if path, err = filepath.Abs(path); err != nil { // commands run in folders of their own
		return "", nil, err
	}
	killStrays(path)
	return path, func() {}, emptyDirectory(path)
}

// endAll says goodbye to the leader, asks every task to end that does not outlive the agent, and lets none begin.
func (a *Agent) endAll() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closing = true
	wake(a.news)
	for _, id := range a.staying() {
		a.tasks[id].end(errStays)
	}
	for _, t := range a.tasks {
		t.end(errAgentEnds)
	}
}

// follow brings the node to the state that the leader wishes. Starting and ending go on in the background.
func (a *Agent) follow(order *weirv1.NodeOrder) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closing {
		return
	}
	if !order.GetOnlyChanges() {
		a.wished = make(map[string]bool, len(order.GetTasks()))
	}
	for _, id := range order.GetUnwished() {
		delete(a.wished, id)
	}
	for _, spec := range order.GetTasks() {
		id := spec.GetTaskId()
		a.wished[id] = true
		// A known id is never started again, even if its process has ended: a new try has a new id.
		if a.tasks[id] == nil {
			a.begin(spec)
		}
	}
	a.jobs.follow(order, func(id string) bool { return a.tasks[id] != nil })
	for _, size := range order.GetSizes() {
		a.resize(size)
	}
	for _, id := range order.GetConfirmed() {
		if t := a.tasks[id]; t != nil && t.ended {
			t.confirmed = true
		}
	}
	for id, t := range a.tasks {
		if a.wished[id] {
			continue
		}
		t.end(errNotWished)
		if t.confirmed {
			delete(a.tasks, id)
			a.jobs.forget(id)
			if a.dispatcher != nil {
				a.dispatcher.forget(id)
			}
		}
	}
}

// tell notes a change of a task's status for the leader.
func (a *Agent) tell(t *task, status *weirv1.TaskStatus) {
	a.mu.Lock()
	defer a.mu.Unlock()
	status.Saved = t.saved
	t.status = status
	t.ended = status.GetState() != weirv1.TaskState_TASK_STATE_RUNNING
	a.untold[status.GetTaskId()] = true
	wake(a.news)
}

// hello introduces the node on a new stream, with everything that the leader may have missed.
func (a *Agent) hello() *weirv1.NodeReport {
	a.mu.Lock()
	defer a.mu.Unlock()
	clear(a.untold)
	a.seen, a.examined = nil, nil
	a.goodbye = a.closing && len(a.staying()) == 0 // else the leader has yet to hear who stays
	hello := &weirv1.NodeHello{TakesChanges: true, LooksForFiles: true, Examines: true, Resizes: a.serving != nil, Node: &weirv1.Node{
		Name:     a.cfg.Node,
		Host:     a.cfg.Host,
		Capacity: a.cfg.Resources,
		CpuClass: a.cfg.CPUClass,
		Numerics: a.cfg.Numerics,
		Version:  a.cfg.Version,
		Edition:  uint32(edition.Newest),
		Labels:   a.cfg.Labels,
		Stopped:  a.closing,
	}}
	hello.Fault, a.healthUnreported = a.nodeFault(), false
	if a.gateway != nil {
		hello.Gateway = a.gateway.listen
	}
	if a.dispatcher != nil {
		a.introduceEngine(hello)
	}
	labels := map[string]string{slurm.JobsLabel: "yes", edition.DiskLimitsLabel: "yes"}
	maps.Copy(labels, hello.Node.Labels)
	hello.Node.Labels = labels
	for _, id := range slices.Sorted(maps.Keys(a.tasks)) {
		status := a.tasks[id].status
		if status == nil { // its process may live and have joined before it is told here
			status = &weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_PLACED}
		}
		hello.Tasks = append(hello.Tasks, status)
	}
	return &weirv1.NodeReport{Report: &weirv1.NodeReport_Hello{Hello: hello}}
}

// takeUntold returns what the leader has not heard yet, and counts it as told.
func (a *Agent) takeUntold() []*weirv1.NodeReport {
	a.mu.Lock()
	defer a.mu.Unlock()
	var reports []*weirv1.NodeReport
	if a.healthUnreported {
		a.healthUnreported = false
		reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_Health{Health: &weirv1.NodeHealth{Fault: a.nodeFault()}}})
	}
	if a.closing && !a.goodbye {
		a.goodbye = true
		reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_Goodbye{
			Goodbye: &weirv1.NodeGoodbye{Staying: slices.Sorted(slices.Values(a.staying()))},
		}})
	}
	for _, id := range slices.Sorted(maps.Keys(a.untold)) {
		if t := a.tasks[id]; t != nil {
			reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_Status{Status: t.status}})
		}
	}
	clear(a.untold)
	for _, id := range slices.Sorted(maps.Keys(a.waiting)) {
		waits := &weirv1.TaskWaits{TaskId: id, Reason: a.reasons[id]}
		reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_Waits{Waits: waits}})
	}
	clear(a.waiting)
	for _, seen := range a.seen {
		reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_FilesSeen{FilesSeen: seen}})
	}
	for _, answer := range a.examined {
		reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_Examined{Examined: answer}})
	}
	a.seen, a.examined = nil, nil
	return reports
}
