// Package agent registers a machine as a node and runs the tasks that the leader places on it.
//
// The leader sends the node's desired tasks. The agent starts the missing ones, stops those that are no longer desired,
// and reports the status of each process. It makes no other decisions: without a leader it keeps its tasks running and
// retries the connection, so a control plane outage interrupts neither training nor serving. Serving processes and the
// node's gateway also outlive the agent, and the next agent adopts them.
//
// Start with New and Agent.Run. The life cycle of one task is runner.run, which combines the packages below
// agent/internal. Processes are started through a Launcher; ProcessLauncher starts real ones.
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
	"github.com/weir-ml/weir/agent/internal/device"
	"github.com/weir-ml/weir/agent/internal/dispatch"
	"github.com/weir-ml/weir/agent/internal/gateway"
	"github.com/weir-ml/weir/agent/internal/nodehealth"
	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/shareddir"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/host/ownfiles"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/telemetry"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/timescale"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/slurm"
)

// Config describes a node and the settings that it passes to its tasks.
type Config struct {
	// Node is the name of this machine in the cluster.
	Node string
	// Host is the host name or IP address, without a port, at which the node's tasks are reachable.
	Host string
	// Resources is the capacity that the node offers to tasks; see DetectResources.
	Resources *weirv1.Resources
	// HasCPUQuota means that the launcher limits each task to the CPUs that it has reserved.
	HasCPUQuota bool
	// Keys holds the certificate authority by which the agent's tasks authenticate the coordinators.
	Keys *pki.Keyring
	// Devices are each allocated to one task at a time. Default: none, and tasks see all devices of the machine.
	Devices []device.Device
	// DeviceWarnings are the warnings from FindGPUs, which 'weir doctor' shows.
	DeviceWarnings []string
	// Labels are matched against a step's "where" selector; see NodeLabels.
	Labels map[string]string
	// Storage is the URL of the blob store that tasks open.
	Storage string
	// ClusterID returns the identity that tasks require of the blob store. Default: they accept any store.
	ClusterID func() string
	// StoreFault returns the reason why this machine cannot use the cluster's blob store, or nil. It does not block.
	// Default: no probe.
	StoreFault func() error
	// StoreKeys is the bucket.KeysDigest of the keys that the agent has received from the coordinators, if it uses them.
	StoreKeys string
	// ServePorts is the port range for serving processes; see servePort. If Serving is set, the first port is the
	// gateway's. The zero value lets the OS choose.
	ServePorts PortRange
	// Serving is the state directory of the processes that outlive the agent: the gateway and the serving processes.
	// Agents cannot share it. Default: there is no gateway, and serving processes exit with the agent.
	Serving string
	// Certificate returns the node's current certificate, which the gateway presents to remote clients. Default: none.
	Certificate func() *tls.Certificate
	// PublicCertificate and PublicKey are the absolute paths of an operator's certificate chain and its key, which the
	// gateway presents for the host names in it. Default: none.
	PublicCertificate, PublicKey string
	// ServeURL is the base URL at which clients reach the gateway. Default: they use its address.
	ServeURL string
	// ExternalGateway means that another supervisor starts the gateway, with the Serving directory and on the first of
	// ServePorts.
	ExternalGateway bool
	// StopServingOnExit stops the gateway and the serving processes when Run returns. They still survive a crash of the
	// agent.
	StopServingOnExit bool
	// Linger is how long the gateway keeps accepting requests after Run's context is canceled. It requires
	// StopServingOnExit. Default: none.
	Linger time.Duration
	// WhileLocked is passed to the gateway and the serving processes as WEIR_WHILE_LOCKED. They exit when no process
	// holds the lock on this file.
	WhileLocked string
	// TaskPorts is the port range for connections between tasks. The zero value lets the OS choose.
	TaskPorts PortRange
	// Environment ("NAME=value") is the base environment of tasks. Weir's processes inherit it, since they may need
	// blob store credentials. Commands get only PATH, HOME, LANG and TZ.
	Environment []string
	// PassVariables names further variables of Environment that users' programs inherit. A name may end with "*".
	PassVariables []string
	// Directory holds the files of running tasks. Run empties it and kills any processes that a crashed agent's
	// commands left behind. Default: a temporary directory that Run deletes.
	Directory string
	// Cache is a persistent directory that all tasks share. It holds cached dataset tables and files, and the ports of
	// deployments. Default: none, and each task keeps its tables in memory.
	Cache string
	// CacheBytes limits the size of the cache. Default: half of the free disk space.
	CacheBytes uint64
	// LogLimitBytes bounds the stored log of each task of a run; its head and tail are kept. Default: no limit.
	LogLimitBytes int64
	// EvictAfter is how long the disk that holds Directory may stay full before the task that uses the most space is
	// killed. Default: forever.
	EvictAfter time.Duration
	// Private lists further directories that steps must not read as data, such as the directory with the node's identity.
	Private []string
	// TaskLogLevel is "debug", "info", "warn" or "error". Default "info".
	TaskLogLevel string
	// TaskLogFormat is "text" or "json". Default "text".
	TaskLogFormat string
	// CPUClass and Numerics identify the node's compute kernels and floating-point arithmetic. Version is its Weir
	// release.
	CPUClass, Numerics, Version string
	// UserIDs is the range of per-run user ids, which isolate runs from each other; see package uid. Default: all tasks
	// run as the agent's user.
	UserIDs uid.Range
	// NoSandbox disables the sandbox: runs stay in the host's namespaces even if they have their own user ids. See
	// package sandbox.
	NoSandbox bool
	// Logger is for the agent's own log. Default: none.
	Logger *slog.Logger
	// Admit, if set, is called on each new stream before the node registers. An error aborts the connection attempt.
	Admit func(ctx context.Context) error
	// Engine is an external scheduler that runs the node's tasks. Default: tasks run on this machine.
	Engine engine.Engine
	// Registry receives the agent's own metrics; Agent.Gather returns the metrics of its tasks. Default: none.
	Registry prometheus.Registerer
	// ProbeGPU tests a GPU on which a process has logged a hardware error. Default: device.Probe, which defines the results.
	ProbeGPU func(ctx context.Context, gpu Device, environment []string) (fault string, err error)
	// Faults is the fault injection plan for this process. Default: none.
	Faults *fault.Plan
}

func (c *Config) clusterID() string {
	if c.ClusterID == nil {
		return ""
	}
	return c.ClusterID()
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

// Coordinators opens streams to the leader. control.Client implements it.
type Coordinators interface {
	Node(ctx context.Context) (weirv1.NodeService_ConnectClient, error)
	// Addresses returns the current host:port addresses of the coordinators, which are passed to tasks.
	Addresses() []string
}

// Agent runs the tasks of one node.
type Agent struct {
	runner       // Run sets its workdirs, fork servers and serving
	coordinators Coordinators
	connected    atomic.Bool // a leader has responded on the current stream

	dispatcher *dispatch.Dispatcher // nil if tasks run on this machine

	// Run sets these if Config.Serving is set.
	detacher process.Detacher
	gateway  *gateway.Supervisor
	routes   *gateway.Routes
	labels   feedback.LabelUploader

	supervisors sync.WaitGroup
	// drained is closed at shutdown, once all tasks have exited and only their exits remain to be reported.
	drained chan struct{}
	// reportPending is signaled when there is something to send to the leader.
	reportPending chan struct{}
	// taskEnded is signaled when a task has exited. Drain waits for it.
	taskEnded chan struct{}

	mu sync.Mutex // guards the fields below and the mutable ones of every task
	// tasks holds the running tasks, and exited ones until the leader has recorded their exit.
	tasks map[string]*task
	// desired is the set of task ids in the leader's latest desired state.
	desired map[string]bool
	// unreported is the set of tasks whose current status has not been sent on this stream.
	unreported map[string]bool
	// These are used with an engine: its current capacity, the capacity last reported, why each task is queued, and the
	// tasks whose wait reason has not been sent on this stream.
	engineCapacity, reportedCapacity *engine.Capacity
	waitReasons                      map[string]string
	unreportedWaits                  map[string]bool
	// fileReplies are unsent replies to the leader's file queries on this stream.
	fileReplies []*weirv1.FilesSeen
	// diagnostics are unsent results of the leader's diagnostic requests.
	diagnostics []*weirv1.ExaminationAnswer
	// healthUnreported is set if the latest probe result has not been sent on this stream.
	healthUnreported bool
	// loads are the gateway's unsent load reports, oldest first.
	loads []*weirv1.ServingLoad
	// closing is set at shutdown, after which no task starts. The leader must learn of it before any exit, or it would
	// place the replacement tasks on this node.
	closing bool
	// goodbyeSent is set once the shutdown has been announced on this stream.
	goodbyeSent bool
	// stopping is set by Drain, and stoppingSent once that has been announced on this stream.
	stopping, stoppingSent bool
}

// New returns an agent that writes its tasks' output to store. Nothing is started before Run.
func New(cfg Config, coordinators Coordinators, store blob.Store, launcher process.Launcher) (*Agent, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if cfg.Engine == nil {
		device.SetCapacity(cfg.Resources, cfg.Devices)
	}
	if cfg.ProbeGPU == nil {
		cfg.ProbeGPU = device.Probe
	}
	cfg.TaskLogLevel = cmp.Or(cfg.TaskLogLevel, "info")
	cfg.TaskLogFormat = cmp.Or(cfg.TaskLogFormat, "text")
	logger := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	taskPorts := cfg.ServePorts
	if _, ok := launcher.(process.Detacher); ok && cfg.Serving != "" && taskPorts.First < taskPorts.Last {
		taskPorts.First++ // the first port is the gateway's
	}
	ports, err := newPortTable(taskPorts, cfg.Cache, canListen(cfg.Host))
	if err != nil {
		logger.Warn("cannot read saved ports; deployments may get different ports", "error", err)
	}
	a := &Agent{
		runner: runner{
			devices: device.NewAllocator(cfg.Devices), gpuSuspected: make(chan struct{}, 1),
			cfg: cfg, addresses: func() []string { return coordinators.Addresses() }, authority: cfg.Keys.Authority,
			store: store, launcher: launcher, logger: logger, ports: ports, telemetry: telemetry.NewTasks(),
		},
		coordinators:    coordinators,
		drained:         make(chan struct{}),
		reportPending:   make(chan struct{}, 1),
		taskEnded:       make(chan struct{}, 1),
		tasks:           make(map[string]*task),
		unreported:      make(map[string]bool),
		waitReasons:     make(map[string]string),
		unreportedWaits: make(map[string]bool),
	}
	a.leader, a.idleShare = a, a.idleMillis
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

// finalReportTimeout bounds how long a stopping agent tries to report the last exits. Without those reports, the leader
// notices the shutdown only when the node's lease expires.
const finalReportTimeout = time.Second

// Run keeps the node registered until ctx is canceled. It then stops the tasks that do not outlive the agent, and
// returns when they have exited. It may be called once.
func (a *Agent) Run(ctx context.Context) error {
	if a.dispatcher != nil {
		return a.runEngine(ctx)
	}
	if err := workdir.CheckDisposable(a.cfg.Directory); err != nil {
		return err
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
	shareddir.RemoveAbandoned(shareddir.Root)
	a.cfg.Faults.At(fault.AgentStarted, fault.LatestVersion)
	a.openWorkdirs(cmp.Or(a.cfg.Cache, directory))

	if err := a.awaitDisk(ctx, func() (err error) {
		a.users, err = openUserPool(a.cfg.UserIDs, directory)
		return err
	}); err != nil {
		return fmt.Errorf("agent: %w", err)
	}
	a.users.checkInterpreter(a.logger)
	a.isolateRuns()
	defer a.startForkServer()() // runs after all tasks have exited

	stopServing, err := a.startServing()
	if err != nil {
		return fmt.Errorf("agent: %w", err)
	}
	defer a.serving.close() // runs after all tasks have exited
	defer stopServing()
	defer a.watchHealth()()
	defer background(ctx, a.watchGPUs)()
	defer a.recordUsage()()

	// The stream outlives ctx, because it must carry the exits of the tasks that the shutdown stops.
	connCtx, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	defer disconnect()
	var connWG sync.WaitGroup
	connWG.Go(func() { a.maintainStream(connCtx) })

	<-ctx.Done()
	if a.cfg.StopServingOnExit { // drain the gateway while the serving processes are still running (Q6)
		a.stopTasks(a.isDetached)
		stopServing()
	}
	a.stopTasks(func(*weirv1.TaskSpec) bool { return false })
	a.supervisors.Wait()

	close(a.drained)
	timeout := time.AfterFunc(timescale.Of(finalReportTimeout), disconnect)
	defer timeout.Stop()
	connWG.Wait()
	return nil
}

// openDirectory returns an empty task directory and a function that cleans it up.
func openDirectory(path string) (directory string, remove func(), err error) {
	if path == "" {
		if path, err = os.MkdirTemp("", "weir-agent-"); err != nil {
			return "", nil, err
		}
		release := workdir.KeepFromCleaners(path)
		return path, func() { release(); _ = os.RemoveAll(path) }, nil // best effort; leftovers are harmless
	}
	if path, err = filepath.Abs(path); err != nil { // commands have other working directories
		return "", nil, err
	}
	process.KillStrays(path)
	if err := workdir.Clear(path); err != nil {
		return "", nil, err
	}
	if err := ownfiles.Mark(path); err != nil {
		return "", nil, err
	}
	return path, workdir.KeepFromCleaners(path), nil
}

// stopTasks announces the shutdown and prevents new tasks from starting. It detaches from the tasks that outlive the
// agent, and stops each remaining task unless spare returns true for it.
func (a *Agent) stopTasks(spare func(*weirv1.TaskSpec) bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closing = true
	wait.Notify(a.reportPending)
	for _, id := range a.survivingTasks() {
		a.tasks[id].cancel(process.ErrDetach)
	}
	for _, t := range a.tasks {
		if !spare(t.spec) {
			t.cancel(errAgentStopped)
		}
	}
}

// reconcile applies the leader's desired state. Tasks start and stop asynchronously.
func (a *Agent) reconcile(order *weirv1.NodeOrder) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closing {
		return
	}
	a.devices.SetWithheld(order.GetWithheldGpus())
	if !order.GetOnlyChanges() {
		a.desired = make(map[string]bool, len(order.GetTasks()))
	}
	for _, id := range order.GetUnwished() {
		delete(a.desired, id)
	}
	for _, spec := range order.GetTasks() {
		id := spec.GetTaskId()
		a.desired[id] = true
		// A known id is never restarted, even if its process has exited: a replacement has a new id.
		if a.tasks[id] == nil {
			a.startTask(spec)
		}
	}
	a.applyStackRequests(order)
	a.jobs.Apply(order, func(id string) bool { return a.tasks[id] != nil })
	for _, size := range order.GetSizes() {
		a.resize(size)
	}
	for _, id := range order.GetConfirmed() {
		if t := a.tasks[id]; t != nil && t.ended {
			t.confirmed = true
		}
	}
	for id, t := range a.tasks {
		if a.desired[id] {
			continue
		}
		t.cancel(taskspec.ErrUnwanted)
		if t.confirmed {
			delete(a.tasks, id)
			a.jobs.Forget(id)
			if a.dispatcher != nil {
				a.dispatcher.Forget(id)
			}
		}
	}
}

// setStatus records a task's new status and queues it for the leader.
func (a *Agent) setStatus(t *task, status *weirv1.TaskStatus) {
	if status.GetState() == weirv1.TaskState_TASK_STATE_PLACED { // see enterEnvironment
		a.setWaitReason(status.GetTaskId(), "the node is building its Python environment")
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if id := status.GetTaskId(); a.waitReasons[id] != "" {
		delete(a.waitReasons, id)
		a.unreportedWaits[id] = true
	}
	status.Saved = t.checkpoint
	t.status = status
	t.ended = status.GetState() != weirv1.TaskState_TASK_STATE_RUNNING
	if t.ended {
		wait.Notify(a.taskEnded)
	}
	a.unreported[status.GetTaskId()] = true
	wait.Notify(a.reportPending)
}

// hello returns the first report of a new stream. It registers the node and includes all state that the leader may have
// missed.
func (a *Agent) hello() *weirv1.NodeReport {
	a.mu.Lock()
	defer a.mu.Unlock()
	clear(a.unreported)
	a.fileReplies, a.diagnostics = nil, nil
	a.goodbyeSent = a.closing && len(a.survivingTasks()) == 0 // otherwise a goodbye must still list the tasks that keep running
	hello := &weirv1.NodeHello{TakesChanges: true, LooksForFiles: true, Examines: true, InjectsFaults: a.dispatcher == nil, Resizes: a.serving != nil}
	hello.Node = &weirv1.Node{
		Name:     a.cfg.Node,
		Host:     a.cfg.Host,
		Capacity: a.cfg.Resources,
		CpuClass: a.cfg.CPUClass,
		Numerics: a.cfg.Numerics,
		Version:  a.cfg.Version,
		Edition:  uint32(edition.Newest),
		Labels:   a.cfg.Labels,
		Stopped:  a.closing,
		GpuIds:   device.GPUIDs(a.cfg.Devices),
	}
	hello.Stopping, a.stoppingSent = a.stopping, a.stopping
	hello.Fault = a.nodeFault()
	a.healthUnreported = len(a.devices.Failed()) > 0 // The previous leader may not have recorded them.
	if a.gateway != nil {
		hello.Gateway = a.gateway.Address()
	}
	if a.dispatcher != nil {
		a.addEngineInfo(hello)
	}
	labels := map[string]string{slurm.JobsLabel: "yes", edition.DiskLimitsLabel: "yes"}
	if a.cfg.ServeURL != "" {
		labels[edition.ServeURLLabel] = a.cfg.ServeURL
	}
	if a.cfg.StopServingOnExit {
		labels[edition.StopsServingLabel] = "yes"
	}
	if !a.isolatesRuns() {
		labels[edition.UnisolatedLabel] = "yes"
	}
	maps.Copy(labels, hello.Node.Labels)
	hello.Node.Labels = labels
	for _, id := range slices.Sorted(maps.Keys(a.tasks)) {
		status := a.tasks[id].status
		if status == nil { // its process may already be running and connected to the leader
			status = &weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_PLACED}
		}
		hello.Tasks = append(hello.Tasks, status)
	}
	return &weirv1.NodeReport{Report: &weirv1.NodeReport_Hello{Hello: hello}}
}

// takeReports returns the queued reports and marks them as sent. Health, a drain and the goodbye precede task statuses,
// so that the leader does not place a replacement task on this node (NH1).
func (a *Agent) takeReports() []*weirv1.NodeReport {
	a.mu.Lock()
	defer a.mu.Unlock()
	var reports []*weirv1.NodeReport
	if a.healthUnreported {
		a.healthUnreported = false
		health := &weirv1.NodeHealth{Fault: a.nodeFault(), FailedGpus: a.devices.Failed()}
		reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_Health{Health: health}})
	}
	if a.stopping && !a.stoppingSent {
		a.stoppingSent = true
		reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_Heartbeat{Heartbeat: &weirv1.NodeHeartbeat{}}, Stopping: true})
	}
	if a.closing && !a.goodbyeSent {
		a.goodbyeSent = true
		reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_Goodbye{
			Goodbye: &weirv1.NodeGoodbye{Staying: slices.Sorted(slices.Values(a.survivingTasks()))},
		}})
	}
	for _, id := range slices.Sorted(maps.Keys(a.unreported)) {
		if t := a.tasks[id]; t != nil {
			reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_Status{Status: t.status}})
		}
	}
	clear(a.unreported)
	for _, id := range slices.Sorted(maps.Keys(a.unreportedWaits)) {
		waitReport := &weirv1.TaskWaits{TaskId: id, Reason: a.waitReasons[id]}
		reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_Waits{Waits: waitReport}})
	}
	clear(a.unreportedWaits)
	for _, seen := range a.fileReplies {
		reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_FilesSeen{FilesSeen: seen}})
	}
	for _, response := range a.diagnostics {
		reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_Examined{Examined: response}})
	}
	a.fileReplies, a.diagnostics = nil, nil
	return reports
}

// background calls run in a new goroutine. stop cancels its context and waits until it has returned.
func background(ctx context.Context, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { run(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}
