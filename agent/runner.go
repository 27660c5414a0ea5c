package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/agent/internal/device"
	"github.com/weir-ml/weir/agent/internal/job"
	"github.com/weir-ml/weir/agent/internal/meter"
	"github.com/weir-ml/weir/agent/internal/nodehealth"
	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/rendezvous"
	"github.com/weir-ml/weir/agent/internal/scratch"
	"github.com/weir-ml/weir/agent/internal/stall"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/tasklog"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/telemetry"
)

// runner supervises tasks on this machine: it prepares them, runs their processes and collects the results. It does not
// contact the leader, so both Agent and RunOrders use it (EN2). Its methods are safe for concurrent use.
type runner struct {
	cfg Config
	// addresses returns the current host:port addresses of the coordinators, for tasks.
	addresses func() []string
	// authority returns the pins by which tasks authenticate the coordinators (see pki.ParsePins), or "" without TLS.
	authority        func() string
	store            blob.Store
	launcher         process.Launcher
	logger           *slog.Logger
	ports            *portTable
	devices          *device.Allocator // nil if the machine has none
	gpuSuspected     chan struct{}     // signaled when a GPU awaits a probe
	telemetry        *telemetry.Tasks
	workdirs         *workdir.Manager // creates the work directories of commands
	python           pythonPackage
	jobs             job.Manager
	users            *userPool          // nil if runs use the agent's user
	forkServer       *plugin.ForkServer // forks the workers' programs; may be nil
	pinnedForkServer *plugin.ForkServer // replaces forkServer for tasks with pinnedKernels
	venvServers      forkServers        // replace forkServer for steps with a Python environment
	// serving is the state directory of detached processes, or nil if there are none.
	serving *servingDir
	health  *nodehealth.Monitor // nil on a machine that an engine provides
	scratch scratch.Tracker
	meter   meter.Node
	leader  leaderLink // nil on a machine that an engine provides
	// idleShare returns the unreserved millicores that a task may use. It is nil on a machine that an engine provides.
	idleShare func(spec *weirv1.TaskSpec) int
}

// run runs a task to completion. It calls onStatus when the task starts and when it ends, and onCheckpoint for each
// checkpoint that a command saves. Canceling ctx stops the task.
func (r *runner) run(ctx context.Context, spec *weirv1.TaskSpec, onStatus func(*weirv1.TaskStatus), onCheckpoint func(*weirv1.Checkpoint)) {
	id := spec.GetTaskId()
	logger := r.logger.With("task", id)
	shipper := tasklog.Open(r.store, "logs/"+id, logger, r.cfg.LogLimitBytes, 0, func(int, int64) { r.cfg.Faults.At(fault.LogStored, fault.LatestVersion) })
	w := new(workdir.Dir)
	taskSecrets, problem := taskenv.SecretsOf(spec)
	fail := func(err error) {
		shipper.Close()
		onStatus(r.abandon(ctx, spec, w, err))
	}
	releaseUser, err := r.admit(spec, w, problem)
	if err != nil {
		fail(err)
		return
	}
	defer releaseUser()
	grantDevices(w, spec)
	defer w.Remove()
	batchJob, launch, err := r.prepareTask(ctx, spec, w)
	if err != nil {
		fail(err)
		return
	}
	r.cfg.Faults.At(fault.FolderMade, fault.LatestVersion)
	launcher := r.launcher
	if batchJob != nil {
		launcher, onStatus, taskSecrets = batchJob, batchJob.WrapStatus(onStatus), taskSecrets.With(spec, batchJob.Secrets())
		defer batchJob.Close()
	}
	disk, err := r.scratchOf(&launch, w)
	if err != nil {
		fail(err)
		return
	}
	defer os.RemoveAll(disk.Tmp) // the next agent removes any leftovers
	taskSecrets.AddTo(&launch)
	defer r.collectTelemetry(&launch)()
	stdout := shipper.Stream("stdout", taskSecrets.Redactor)
	stderr := shipper.Stream("stderr", taskSecrets.Redactor)
	launch.Stdout, launch.Stderr = stdout, stderr
	releaseEnvironment, err := r.enterEnvironment(ctx, &launch, w.User, stdout, onStatus)
	if err != nil {
		fail(err)
		return
	}
	defer releaseEnvironment()
	if err := addComputeVariables(spec, &launch); err != nil {
		fail(err)
		return
	}
	checkpoints := &stall.Store{Store: r.store}
	var metrics *collector // It is set before the uploader starts.
	uploader, err := r.openCheckpoints(ctx, checkpoints, &launch, w, func(c *weirv1.Checkpoint) { onCheckpoint(metrics.uploadBefore(c)) })
	if err != nil {
		fail(err)
		return
	}
	defer uploader.close()
	allocation, release, err := r.devices.Acquire(ctx, spec)
	if err != nil {
		fail(err)
		return
	}
	defer release()
	if err := r.joinGang(ctx, spec, &launch, allocation); err != nil {
		fail(err)
		return
	}
	metrics, flushMetrics := r.collectMetrics(&launch)
	defer flushMetrics()
	imports, err := r.prepareImportWatch(spec, w, taskSecrets.Text)
	defer imports.close()
	if err != nil {
		fail(err)
		return
	}
	journals, err := r.prepareJournalWatch(&launch, w, taskSecrets.Text)
	if err != nil {
		fail(err)
		return
	}
	onStatus = journals.wrapStatus(imports.wrapStatus(onStatus))
	watch, err := r.prepareStallWatch(&launch, w, checkpoints.Busy, taskSecrets.Text)
	defer watch.close()
	if err == nil && spec.GetRole() == weirv1.Role_ROLE_COMMAND {
		err = w.User.Chown(w.Path)
	}
	var proc process.Process
	var software *weirv1.Software
	stopMeter := func() {}
	if err == nil {
		var cacheHit bool
		if software, cacheHit = r.checkSoftware(ctx, launch, w); software != nil {
			software.Problem = taskSecrets.Text(software.Problem)
		}
		if cacheHit {
			flushMetrics()
			shipper.Close()
			onStatus(&weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_ENDED, Software: software, CacheHit: true})
			return
		}
		imports.addTo(&launch)
		launch.Observe, stopMeter = r.meter.Track(spec, r.store, logger)
		w.RecordOwnEntries()
		proc, err = launcher.Start(launch)
	}
	if err != nil {
		stopMeter()
		flushMetrics()
		shipper.Close()
		onStatus(r.startFailure(spec, workdir.ExplainStartError(launch, err)))
		return
	}
	logger.Info("task started", "pid", proc.PID())
	r.cfg.Faults.At(fault.TaskStarted, fault.LatestVersion)
	onStatus(&weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_RUNNING, Pid: uint32(proc.PID()), Software: software})

	stopUploads := uploader.start()
	checkDisk := r.trackScratch(disk, proc)
	stopWatch := watch.start(ctx, r.treeOf(proc), &weirv1.TaskStatus{TaskId: id, Pid: uint32(proc.PID()), Software: software}, onStatus)
	stopFaults := r.injectFaults(ctx, spec, r.treeOf(proc), checkpointStamper(launch, w), stdout)
	stopImports := imports.start()
	exit := journals.await(ctx, proc, taskspec.Grace(spec))
	stopMeter()
	stopWatch()
	stopFaults()
	stopImports()
	checkDisk(exit)
	r.cfg.Faults.At(fault.TaskEnded, fault.LatestVersion)
	scores := flushMetrics()
	interrupted := w.Interrupted()
	stopUploads(exit.GetCode() == 0 && exit.GetSignal() == "" && !exit.GetOutOfMemory(), context.Cause(ctx) != nil || interrupted)
	stdout.Flush()
	stderr.Flush()
	shipper.Close() // the log must be complete before the exit is reported

	status := &weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_LOST, Pid: uint32(proc.PID()), Exit: exit, Software: software}
	status.LostLogLines = shipper.LostLines()
	status.Metrics, status.MetricSummaries = scores.values, scores.summaries
	if explainExit(status, spec, context.Cause(ctx), interrupted, stderr.LastLine) && imports.confirmData(exit) {
		r.collectOutputs(ctx, launch.Spec, w, status, taskSecrets.Text)
		taskSecrets.Outputs(status.Outputs)
	}
	r.attributeGPUFailure(spec, allocation, exit, cmp.Or(stderr.GPUError(), stdout.GPUError()))
	r.attributeFailure(spec, w, status)
	exit.Message = taskSecrets.Text(exit.GetMessage())
	r.logExit(status)
	onStatus(status)
}

// addComputeVariables adds the variables for a task's kernels and model to its launch.
func addComputeVariables(spec *weirv1.TaskSpec, launch *process.Launch) error {
	kernels, err := instructionSetVariables(spec)
	if err != nil {
		return err
	}
	launch.Environment = slices.Concat(launch.Environment, kernels, modelVariables(spec))
	return nil
}

// checkpointStamper returns a function that stamps the checkpoint directory of a command.
func checkpointStamper(launch process.Launch, w *workdir.Dir) func() stall.Stamp {
	dir := taskenv.Lookup(launch.Environment, "WEIR_CHECKPOINTS")
	return func() stall.Stamp { return stall.StampOf(w.User, dir) }
}

// admit checks that a task can start on this node, and gives it a user. secretsErr is why its secrets are unavailable, if they are.
func (r *runner) admit(spec *weirv1.TaskSpec, w *workdir.Dir, secretsErr error) (releaseUser func(), err error) {
	if err := r.requireHealthy(spec); err != nil {
		return nil, err
	}
	if secretsErr != nil {
		return nil, fmt.Errorf("%w: %w", errNoSecret, secretsErr)
	}
	w.User, releaseUser, err = r.users.acquire(taskspec.RunID(spec.GetTaskId()))
	return releaseUser, err
}

// joinGang waits for the address of a task's gang, if it has one, and adds the variables for the gang and the devices to its launch.
func (r *runner) joinGang(ctx context.Context, spec *weirv1.TaskSpec, launch *process.Launch, allocation device.Allocation) error {
	if warning := allocation.Warning(); warning != "" {
		fmt.Fprint(launch.Stdout, warning) // The last line of stderr would be reported as the cause of a failure.
	}
	gangVariables, err := r.rendezvous().Join(ctx, spec, allocation.Shared, launch.Environment)
	if err != nil {
		return err
	}
	launch.Environment = append(allocation.Environment(launch.Environment, spec), gangVariables...)
	return nil
}

// grantDevices adds the user of a task with GPUs to the groups that own the GPU device files.
func grantDevices(w *workdir.Dir, spec *weirv1.TaskSpec) {
	if w.User != nil && spec.GetResources().GetGpus() > 0 {
		w.User = w.User.In(nil) // a copy, because the run's tasks share the user
		w.User.Groups, _ = device.Groups(os.DirFS("/"))
	}
}

// explainExit sets the state and the message of a task whose process has exited, and reports whether its outputs must be
// collected. cause is why the agent stopped the task, if it did.
func explainExit(status *weirv1.TaskStatus, spec *weirv1.TaskSpec, cause error, interrupted bool, lastError func() string) (hasOutputs bool) {
	exit := status.Exit
	switch succeeded := exit.GetCode() == 0 && exit.GetSignal() == ""; {
	case cause == taskspec.ErrUnwanted:
		status.State = weirv1.TaskState_TASK_STATE_ENDED
	case cause != nil:
		exit.WithNode = true
		taskspec.SetLossReason(exit, cause.Error())
	case exit.GetOutOfMemory(): // A shell may exit with 0 although part of its pipeline was killed.
		if spec.GetRole() == weirv1.Role_ROLE_PS {
			exit.Message = strings.Replace(exit.GetMessage(), "resources.memory", "resources.servers.memory", 1)
		}
	case succeeded && interrupted:
		exit.Message = "stopped before it had finished, after a signal that Weir did not send"
	case succeeded:
		return true
	case exit.GetMessage() == "" && exit.GetSignal() == "" && spec.GetRole() == weirv1.Role_ROLE_COMMAND:
		exit.Message = lastError() // Weir's processes report their errors to the leader directly.
	}
	return false
}

// collectOutputs ends a task with its outputs, or records why it has none.
func (r *runner) collectOutputs(ctx context.Context, spec *weirv1.TaskSpec, w *workdir.Dir, status *weirv1.TaskStatus, redact func(string) string) {
	outputs, warnings, err := r.workdirs.CollectRank(ctx, spec, w)
	if err != nil {
		status.Exit.Message, status.Exit.Permanent = err.Error(), context.Cause(ctx) == nil
		return
	}
	status.State = weirv1.TaskState_TASK_STATE_ENDED
	status.Outputs = outputs
	for _, warning := range warnings {
		status.MergeWarnings = append(status.MergeWarnings, redact(warning))
	}
}

// errNoSecret is the permanent failure of a task whose secrets could not be resolved.
var errNoSecret = errors.New("its secrets are missing")

// abandon returns the final status of a task whose preparation has failed or was canceled.
func (r *runner) abandon(ctx context.Context, spec *weirv1.TaskSpec, w *workdir.Dir, err error) *weirv1.TaskStatus {
	if cause := context.Cause(ctx); cause != nil {
		return taskspec.Skipped(spec, cause)
	}
	w.Remove() // Inputs that did not fit must not make the disk look full.
	return r.startFailure(spec, err)
}

// startFailure logs why a task could not be started, and returns its final status.
func (r *runner) startFailure(spec *weirv1.TaskSpec, err error) *weirv1.TaskStatus {
	r.logger.Warn("task not started", "task", spec.GetTaskId(), "error", err)
	code := int32(127) // a shell's code for a program that it cannot run
	if spec.GetJob() != nil {
		code = 1 // as in Slurm
	}
	exit := &weirv1.Exit{
		Code:    code,
		Message: err.Error(),
		// A missing program or directory would be missing in the next attempt too.
		Permanent: errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) || errors.Is(err, errNoSecret),
	}
	if errors.As(err, new(workdir.InvalidCommandError)) || errors.Is(err, blob.ErrDamaged) || errors.Is(err, errLostRankFiles) {
		exit.Permanent = true
	} else {
		r.attributeRejection(spec, err, exit)
	}
	return &weirv1.TaskStatus{TaskId: spec.GetTaskId(), State: weirv1.TaskState_TASK_STATE_LOST, Exit: exit}
}

func (r *runner) logExit(status *weirv1.TaskStatus) {
	exit := status.GetExit()
	r.logger.Info("task ended", "task", status.GetTaskId(), "pid", status.GetPid(), "state", status.GetState(), "code", exit.GetCode(),
		"signal", exit.GetSignal(), "out_of_memory", exit.GetOutOfMemory(), "message", exit.GetMessage())
}

func (r *runner) rendezvous() rendezvous.Node {
	return rendezvous.Node{Host: r.cfg.Host, Ports: r.cfg.TaskPorts, Store: r.store, Logger: r.logger}
}

// openWorkdirs sets r.workdirs. The cache of files from the blob store is below cacheDir.
func (r *runner) openWorkdirs(cacheDir string) {
	cache := &workdir.Cache{Dir: filepath.Join(cacheDir, "files"), MaxBytes: int64(r.cfg.CacheBytes), Objects: cas.New(r.store)}
	r.workdirs = &workdir.Manager{Root: r.cfg.Directory, Store: r.store, Cache: cache, Private: r.cfg.privateDirs}
}
