package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weir-ml/weir/agent/internal/nodehealth"
	"github.com/weir-ml/weir/agent/internal/scratch"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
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
	authority func() string
	store     blob.Store
	launcher  Launcher
	logger    *slog.Logger
	ports     *ports
	devices   *devices // nil if the machine has none
	records   *telemetry.Tasks
	copies    *copies // creates the work directories of commands
	python    pythonPackage
	tools     slurmTools
	jobs      jobs
	users     *users         // nil if runs use the agent's user
	parent    *plugin.Parent // forks the workers' programs; may be nil
	// serving is the state directory of detached processes, or nil if there are none.
	serving *serving
	health  *nodehealth.Monitor // nil on a machine that an engine provides
	scratch scratch.Tracker
}

// run runs a task to completion. It calls onStatus when the task starts and when it ends, and onCheckpoint for each
// checkpoint that a command saves. Canceling ctx stops the task.
func (r *runner) run(ctx context.Context, spec *weirv1.TaskSpec, tell func(*weirv1.TaskStatus), keep func(*weirv1.Checkpoint)) {
	id := spec.GetTaskId()
	logger := r.logger.With("task", id)
	journal := resumeJournal(r.store, "logs/"+id, logger, 0, func(int, int64) { r.cfg.Faults.At(fault.LogStored, fault.Whenever) })
	journal.limit = newLogLimit(r.cfg.LogLimitBytes)
	w := new(workplace)
	hidden, problem := secretsOf(spec)
	refuse := func(err error) {
		journal.close()
		if cause := context.Cause(ctx); cause != nil {
			tell(skipped(spec, cause))
			return
		}
		w.leave() // Inputs that did not fit must not make the disk look full.
		tell(r.refused(spec, err))
	}
	if err := r.requireHealthy(spec); err != nil {
		refuse(err)
		return
	}
	if problem != nil {
		refuse(fmt.Errorf("%w: %w", errNoSecret, problem))
		return
	}
	var leave func()
	var err error
	if w.user, leave, err = r.users.enter(runOf(id)); err != nil {
		refuse(err)
		return
	}
	defer leave()
	defer w.leave()
	launch, err := r.prepare(ctx, spec, w)
	if err != nil {
		refuse(err)
		return
	}
	r.cfg.Faults.At(fault.FolderMade, fault.Whenever)
	launcher := r.launcher
	if w.job != nil {
		launcher, tell, hidden = w.job, w.job.telling(tell), hidden.and(spec, w.job.secrets)
		defer w.job.close()
	}
	disk, err := r.scratchOf(&launch, w)
	if err != nil {
		refuse(err)
		return
	}
	defer os.RemoveAll(disk.Tmp) // the next agent removes any leftovers
	hidden.addTo(&launch)
	defer r.record(&launch)()
	stdout, stderr := hidden.newOutlet(journal, "stdout"), hidden.newOutlet(journal, "stderr")
	launch.Stdout, launch.Stderr = stdout, stderr
	saver, err := r.openSaved(ctx, &launch, w, keep)
	if err != nil {
		refuse(err)
		return
	}
	defer saver.close()
	allotted, release, err := r.devices.take(ctx, spec)
	if err != nil {
		refuse(err)
		return
	}
	defer release()
	if warning := allotted.warning(); warning != "" {
		fmt.Fprint(stdout, warning) // The last line of stderr would be reported as the cause of a failure.
	}
	companions, err := r.meet(ctx, spec, allotted.shared, launch.Environment)
	if err != nil {
		refuse(err)
		return
	}
	launch.Environment = append(allotted.in(launch.Environment, spec), companions...)
	collected := sync.OnceFunc(r.collectPoints(&launch))
	defer collected()
	if spec.GetRole() == weirv1.Role_ROLE_COMMAND {
		err = w.user.Own(w.directory)
	}
	var process Process
	var software *weirv1.Software
	if err == nil {
		var hit bool
		if software, hit = r.checkSoftware(ctx, launch, w); software != nil {
			software.Problem = hidden.Text(software.Problem)
		}
		if hit {
			collected()
			journal.close()
			tell(&weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_ENDED, Software: software, CacheHit: true})
			return
		}
		process, err = launcher.Start(launch)
	}
	if err != nil {
		collected()
		journal.close()
		tell(r.refused(spec, explainStart(launch, err)))
		return
	}
	logger.Info("task started", "pid", process.PID())
	r.cfg.Faults.At(fault.TaskStarted, fault.Whenever)
	tell(&weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_RUNNING, Pid: uint32(process.PID()), Software: software})

	speaks := spec.GetGang().GetRank() == 0 // only rank 0 reports a gang's checkpoints and outputs
	if !speaks {
		saver = nil
	}
	saved := saver.start()
	checkDisk := r.trackScratch(disk, process)
	exit := await(ctx, process, graceOf(spec))
	checkDisk(exit)
	r.cfg.Faults.At(fault.TaskEnded, fault.Whenever)
	collected()
	saved(exit.GetCode() == 0 && exit.GetSignal() == "" && !exit.GetOutOfMemory() && context.Cause(ctx) == nil)
	stdout.end()
	stderr.end()
	journal.close() // the log must be complete before the exit is reported

	status := &weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_LOST, Pid: uint32(process.PID()), Exit: exit, Software: software}
	switch cause := context.Cause(ctx); {
	case cause == errNotWished:
		status.State = weirv1.TaskState_TASK_STATE_ENDED
	case cause != nil:
		exit.Message, exit.WithNode = cause.Error(), true
	case exit.GetOutOfMemory(): // A shell may exit with 0 although part of its pipeline was killed.
	case exit.GetCode() == 0 && exit.GetSignal() == "" && !speaks:
		status.State = weirv1.TaskState_TASK_STATE_ENDED
	case exit.GetCode() == 0 && exit.GetSignal() == "":
		if status.Outputs, err = r.deliver(ctx, launch.Spec, w); err != nil {
			exit.Message, exit.Permanent = err.Error(), context.Cause(ctx) == nil
			break
		}
		hidden.Outputs(status.Outputs)
		status.State = weirv1.TaskState_TASK_STATE_ENDED
	case exit.GetMessage() == "" && exit.GetSignal() == "" && spec.GetRole() == weirv1.Role_ROLE_COMMAND:
		exit.Message = stderr.reason() // Weir's processes report their errors to the leader directly
	}
	r.attributeFailure(spec, w, status)
	exit.Message = hidden.Text(exit.GetMessage())
	r.logExit(status)
	tell(status)
}

// errNoSecret is the permanent failure of a task whose secrets could not be resolved.
var errNoSecret = errors.New("its secrets are missing")

// RunID returns the id of the run to which a task belongs.
func runOf(taskID string) string {
	run, _, _ := strings.Cut(taskID, "/")
	return run
}

// Skipped returns the final status of a task that was canceled before its process started.
func skipped(spec *weirv1.TaskSpec, cause error) *weirv1.TaskStatus {
	return &weirv1.TaskStatus{
		TaskId: spec.GetTaskId(), State: weirv1.TaskState_TASK_STATE_ENDED,
		Exit: &weirv1.Exit{Message: "not started: " + cause.Error()},
	}
}

// startFailure logs why a task could not be started, and returns its final status.
func (r *runner) refused(spec *weirv1.TaskSpec, err error) *weirv1.TaskStatus {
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
	if errors.As(err, new(invalidCommand)) {
		exit.Permanent = true
	} else {
		r.attributeRefusal(spec, err, exit)
	}
	return &weirv1.TaskStatus{TaskId: spec.GetTaskId(), State: weirv1.TaskState_TASK_STATE_LOST, Exit: exit}
}

func (r *runner) logExit(status *weirv1.TaskStatus) {
	exit := status.GetExit()
	r.logger.Info("task ended", "task", status.GetTaskId(), "pid", status.GetPid(), "state", status.GetState(), "code", exit.GetCode(),
		"signal", exit.GetSignal(), "out_of_memory", exit.GetOutOfMemory(), "message", exit.GetMessage())
}

// Await waits for a process and returns its exit. If ctx is canceled, it sends SIGTERM, and SIGKILL after the grace
// period. If the cause is ErrDetach, a Detached process is left running instead, and Await returns nil.
func await(ctx context.Context, process Process, graceTime time.Duration) *weirv1.Exit {
	exited := make(chan *weirv1.Exit, 1)
	go func() { exited <- process.Wait() }() // exits before Await returns
	select {
	case exit := <-exited:
		return exit
	case <-ctx.Done():
	}
	if lasting, ok := process.(Lasting); ok && context.Cause(ctx) == errStays {
		lasting.Leave()
		return <-exited
	}
	process.Signal(syscall.SIGTERM)
	grace := time.NewTimer(graceTime)
	defer grace.Stop()
	select {
	case exit := <-exited:
		return exit
	case <-grace.C:
	}
	process.Signal(syscall.SIGKILL)
	return <-exited
}
