// Package job runs the jobs that users submit to Weir with its Slurm-compatible commands, in the role of Slurm's
// slurmstepd. It runs a job's script on a node, serves srun and salloc over gRPC, and delivers signals and output as
// Slurm does. Submitting tasks to a real Slurm cluster is the job of package agent/engine/slurm.
//
// Start with Manager.Prepare and Job.
package job

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/rendezvous"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait/timescale"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/slurm/batch"
)

// Host is what a job needs from the node that runs it.
type Host struct {
	rendezvous.Node
	Launcher process.Launcher
	// Coordinators and Authority return the addresses and certificate pins that the Slurm commands connect with.
	Coordinators func() []string
	Authority    func() string
	// Dir is the agent's task directory, and PythonDir the directory of Weir's Python package.
	Dir, PythonDir string
	// PerRunUsers is set if runs have their own user ids.
	PerRunUsers bool
	// Environment returns the variables that every command gets on this node.
	Environment func(*weirv1.TaskSpec, *workdir.Dir) []string
}

// Job is this node's part of a Slurm batch job or allocation. Its main process is the batch script, or an idle shell
// that holds the resources. The tasks of its steps share that process's cgroup. Job implements both process.Launcher
// and process.Process, so the agent supervises all of them as one process.
type Job struct {
	weirv1.UnimplementedJobNodeServiceServer
	manager   *Manager
	host      Host
	spec      *weirv1.TaskSpec
	placement *weirv1.JobPlace
	w         *workdir.Dir

	// The fields below are read-only once the main process has started.

	// baseEnv holds the variables that every command gets on this node, and mainEnv holds the variables of the main
	// process.
	baseEnv, mainEnv batch.Environment
	// observe receives the usage of the main process and of the tasks of job steps.
	observe func(process.Usage)
	// secrets are the exported values that are redacted from the log.
	secrets [][]byte
	// sharesFiles is set if the submitter's working directory is accessible on this node.
	sharesFiles bool
	server      *grpc.Server
	serve       func()
	address     string
	main        process.Process
	// log is the task log, and stderr is the script's standard error.
	log    struct{ stdout, stderr io.Writer }
	stderr io.Writer
	// Closing release ends the idle shell. It is nil for a script.
	release *os.File
	// cleanups are called in order after the main process has exited.
	cleanups []func()

	serveWG sync.WaitGroup
	// ended is closed when the job is asked to stop or its main process exits.
	ended   chan struct{}
	endOnce sync.Once
	// killed is closed when the job's grace period is over; see outputFile.
	killed     chan struct{}
	killedOnce sync.Once
	// announceWG tracks the write of the cancellation message.
	announceWG sync.WaitGroup

	mu sync.Mutex // guards the fields below
	// tasks are the running step tasks, and tasksExited waits for them.
	tasks       map[*stepTask]bool
	tasksExited sync.WaitGroup
	// closed is set when no more tasks may start, and terminating once the running ones are in their grace period.
	closed, terminating bool
	order               *weirv1.JobOrder
	lastSignal          uint32 // sequence number of the last signal that was delivered
	warning             *time.Timer
	warned              bool
	// delayedTerm sends SIGTERM to a preempted job that has received its warning signal.
	delayedTerm *time.Timer
	// kill ends the grace period of a job that has lost a node.
	kill *time.Timer
	// exit, if set, overrides the main process's exit: for an allocation, or when the job has lost a node.
	exit  *weirv1.Exit
	steps stepTable

	// reportMu guards the fields below and keeps statuses in order. onStatus takes the agent's lock, and orders arrive
	// under that lock and take mu, so calling onStatus with mu held would deadlock.
	reportMu sync.Mutex
	report   *weirv1.JobReport
	status   *weirv1.TaskStatus
	onStatus func(*weirv1.TaskStatus)
}

func newJob(m *Manager, host Host, spec *weirv1.TaskSpec, w *workdir.Dir) *Job {
	return &Job{
		manager: m, host: host, spec: spec, placement: spec.Job, w: w, ended: make(chan struct{}), killed: make(chan struct{}),
		tasks: make(map[*stepTask]bool), steps: newStepTable(spec.Job), report: &weirv1.JobReport{Number: 1, Restarts: spec.Job.Restarts},
	}
}

// Secrets returns the exported values that must be redacted from the job's log.
func (j *Job) Secrets() [][]byte { return j.secrets }

func (j *Job) node() string { return j.placement.Layout.Nodes[j.placement.Node] }

func (j *Job) runsScript() bool {
	return j.placement.Node == 0 && j.placement.Spec.GetKind() == weirv1.JobKind_JOB_KIND_BATCH
}

// notef adds a note for the job's owner. It must be called before the job starts.
func (j *Job) notef(format string, args ...any) {
	if j.report.Note != "" {
		j.report.Note += "; "
	}
	j.report.Note += fmt.Sprintf(format, args...)
}

// names returns this node's values for the placeholders in file name patterns.
func (j *Job) names() batch.Names {
	return batch.Names{
		Job: j.placement.Id, Name: j.placement.Spec.Name, User: j.placement.User, Array: j.placement.Task, Node: j.node(), NodeID: j.placement.Node,
	}
}

// Start starts the main process and the server for job steps.
func (j *Job) Start(l process.Launch) (_ process.Process, err error) {
	j.mainEnv = batch.ParseEnvironment(l.Environment)
	j.stderr = io.Discard
	l.BeforeCleanup = j.awaitTasks
	j.log.stdout, j.log.stderr, j.observe = l.Stdout, l.Stderr, l.Observe
	var inherited []*os.File // closed here once the child has its own descriptors
	if j.runsScript() {
		inherited, err = j.redirectIO(&l)
	} else {
		l.Stdin, j.release, err = os.Pipe()
		l.Stdout, l.Stderr, inherited = nil, nil, []*os.File{l.Stdin}
	}
	if err == nil {
		j.main, err = j.host.Launcher.Start(l)
	}
	closeAll(inherited...)
	if err != nil {
		j.markKilled()
		fmt.Fprintf(j.stderr, "slurmstepd: error: %v\n", err)
		j.runCleanups()
		return nil, err
	}
	j.serveWG.Go(j.serve)
	if j.placement.Node == 0 && !j.runsScript() {
		j.awaitHolder()
	}
	j.manager.register(j)
	return j, nil
}

// redirectIO opens the script's input, and sends its output to its output files and the task log.
func (j *Job) redirectIO(l *process.Launch) (inherited []*os.File, err error) {
	spec := j.placement.Spec
	input, output, errorPath := j.names().Files(spec)
	if spec.Directory == "" { // A workflow step has only the task log.
		input, output, errorPath = os.DevNull, os.DevNull, os.DevNull
	}
	if input != os.DevNull {
		if l.Stdin, err = j.w.User.OpenRegular(input); err != nil {
			return nil, fmt.Errorf("the job cannot read its input: %w", err)
		}
		inherited = append(inherited, l.Stdin)
	}
	var writeEnds []*os.File
	for i, path := range slices.Compact([]string{output, errorPath}) {
		to, err := j.outputWriter(path, []string{spec.Output, spec.Error}[i], []io.Writer{l.Stdout, l.Stderr}[i])
		if err != nil {
			return inherited, err
		}
		end, wait, err := pipeTo(to)
		if err != nil {
			return inherited, err
		}
		inherited, writeEnds, j.stderr, j.cleanups = append(inherited, end), append(writeEnds, end), to, slices.Insert(j.cleanups, 0, wait)
	}
	if j.report.Note != "" {
		fmt.Fprintf(j.log.stderr, "weir: %s\n", j.report.Note)
	}
	l.Stdout, l.Stderr = writeEnds[0], writeEnds[len(writeEnds)-1]
	return inherited, nil
}

// outputDirTimeout is how long a job waits for the directory of its output file. Clients such as submitit create a
// directory named after the job id once sbatch has returned, and the job may start before that.
const outputDirTimeout = 2 * time.Second

// outputWriter returns a writer to one of the script's output files and to the log. As in Slurm, the job fails if the
// file cannot be opened, unless the cause is that the job's file system or user differs from the submitter's.
func (j *Job) outputWriter(path, pattern string, log io.Writer) (io.Writer, error) {
	if !j.sharesFiles && !filepath.IsAbs(pattern) {
		if path != os.DevNull {
			j.notef("output goes to the run log instead of %s; see 'weir run logs %d'", filepath.Base(path), j.placement.Id)
		}
		return log, nil
	}
	file, err := j.openOutput(path, j.placement.Spec.Append, j.placement.Spec.Umask)
	for deadline := time.Now().Add(outputDirTimeout); j.sharesFiles && errors.Is(err, fs.ErrNotExist) && time.Now().Before(deadline); {
		time.Sleep(outputDirTimeout / 100)
		file, err = j.openOutput(path, j.placement.Spec.Append, j.placement.Spec.Umask)
	}
	switch {
	case err != nil && (!j.sharesFiles || (j.w.User != nil && errors.Is(err, fs.ErrPermission))):
		j.notef("%s cannot write %s (%v), so output goes to the run log; see 'weir run logs %d'", j.principal(), path, errors.Unwrap(err), j.placement.Id)
	case err != nil:
		return nil, fmt.Errorf("the job cannot write its output: %w", err)
	case file != nil:
		j.cleanups = append(j.cleanups, file.close)
		return &tee{file: file, log: log}, nil
	}
	return log, nil
}

func (j *Job) runCleanups() {
	for _, f := range j.cleanups {
		f()
	}
	closeAll(j.release)
}

// Close unregisters the job and stops its server.
func (j *Job) Close() {
	j.manager.unregister(j)
	j.end()
	j.markKilled()
	// Let clients receive their final messages, but do not let one that has stopped reading block the shutdown.
	timeout := time.AfterFunc(timescale.Of(time.Second), j.server.Stop)
	defer timeout.Stop()
	j.server.GracefulStop()
	if j.main == nil {
		j.serve() // closes the listener and returns immediately
	}
	j.serveWG.Wait()
}

func (j *Job) end() { j.endOnce.Do(func() { close(j.ended) }) }

func (j *Job) markKilled() { j.killedOnce.Do(func() { close(j.killed) }) }

// PID returns the id of the main process.
func (j *Job) PID() int { return j.main.PID() }

// Signal sends a signal to all processes of the job on this node. SIGTERM also starts the job's shutdown.
func (j *Job) Signal(signal syscall.Signal) {
	if signal == syscall.SIGKILL {
		j.markKilled()
	}
	if signal != syscall.SIGTERM {
		j.main.Signal(signal)
		j.signalTasks(signal, nil)
		return
	}
	warned := j.warnOfPreemption()
	j.mu.Lock()
	announced := make(chan struct{})
	if endState := j.endState(); j.closed || endState == weirv1.JobState_JOB_STATE_COMPLETED {
		close(announced)
	} else {
		j.announceWG.Go(func() {
			defer close(announced)
			fmt.Fprintf(j.stderr, "slurmstepd: error: *** JOB %d ON %s CANCELLED AT %s%s ***\n",
				j.placement.Id, j.node(), slurm.FormatTime(time.Now()), dueTo[endState])
		})
	}
	j.closed, j.terminating = true, true
	if warned { // If the script traps only its warning signal, SIGTERM would kill it before it can save.
		j.delayedTerm = time.AfterFunc(taskspec.Grace(j.spec)/2, j.terminate)
	}
	j.mu.Unlock()
	j.end()
	if warned {
		return
	}
	select { // The message precedes the output of the script's traps, unless the output file blocks.
	case <-announced:
	case <-time.After(process.OutputDelay):
	}
	j.terminate()
}

// terminate sends SIGTERM to all processes of the job on this node, including suspended ones.
func (j *Job) terminate() {
	for _, signal := range []syscall.Signal{syscall.SIGCONT, syscall.SIGTERM} {
		j.signalTasks(signal, nil)
		j.main.Signal(signal)
	}
}

// warnOfPreemption sends a preempted job the signal of its --signal option, as Slurm does with
// PreemptParameters=send_user_signal, and reports whether the job needs time to handle it. A job that is close to its
// time limit has already received the signal, and does not receive it twice.
func (j *Job) warnOfPreemption() bool {
	warning := j.placement.Spec.Warning
	j.mu.Lock()
	shouldWarn := j.order.GetPreempted() && !j.order.GetSuspended() && warning != nil && !j.closed
	hasRecipient := len(j.tasks) > 0 || len(j.placement.Layout.Nodes) > 1 || warning.GetTarget() == weirv1.JobSignal_TARGET_BATCH
	j.mu.Unlock()
	if !shouldWarn || !hasRecipient {
		return false
	}
	j.warn()
	return true
}

// endState returns why the job is ending, if that is known. The caller holds j.mu.
func (j *Job) endState() weirv1.JobState {
	if j.exit.GetWithNode() {
		return weirv1.JobState_JOB_STATE_NODE_FAIL
	}
	return j.order.GetEnding()
}

// dueTo has Slurm's wording for the reasons why a job is canceled.
var dueTo = map[weirv1.JobState]string{
	weirv1.JobState_JOB_STATE_TIMEOUT: " DUE TO TIME LIMIT", weirv1.JobState_JOB_STATE_PENDING: " DUE TO JOB REQUEUE",
	weirv1.JobState_JOB_STATE_NODE_FAIL: " DUE TO NODE FAILURE",
}

// awaitTasks waits for the step tasks after the main process has exited. They get their grace period if the job is
// being terminated, and are killed otherwise.
func (j *Job) awaitTasks() {
	j.mu.Lock()
	j.closed = true
	terminating := j.terminating
	j.mu.Unlock()
	j.end()
	if !terminating {
		j.signalTasks(syscall.SIGKILL, nil)
	}
	j.tasksExited.Wait()
}

// Wait blocks until the job has ended on this node, and returns its exit.
func (j *Job) Wait() *weirv1.Exit {
	exit := j.main.Wait()
	j.announceWG.Wait()
	if exit.GetOutOfMemory() {
		exit.Message = fmt.Sprintf("it exceeded its memory limit of %s per node; raise --mem", slurm.FormatSize(j.spec.GetResources().GetMemoryBytes()))
		fmt.Fprintf(j.stderr, "slurmstepd: error: Detected an oom-kill event in job %d: %s\n", j.placement.Id, exit.Message)
	}
	j.runCleanups()
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, timer := range []*time.Timer{j.warning, j.delayedTerm, j.kill} {
		if timer != nil {
			timer.Stop()
		}
	}
	if j.exit != nil && !exit.GetOutOfMemory() {
		return j.exit
	}
	return exit
}

// WrapStatus returns a status callback that adds the job's report to each status before it calls onStatus.
func (j *Job) WrapStatus(onStatus func(*weirv1.TaskStatus)) func(*weirv1.TaskStatus) {
	j.onStatus = onStatus
	return func(status *weirv1.TaskStatus) {
		j.reportMu.Lock()
		defer j.reportMu.Unlock()
		j.status = status
		j.sendStatus()
	}
}

// resendStatus reports a running job's status again, with the current state of its steps. The caller must not hold
// j.mu.
func (j *Job) resendStatus() {
	j.reportMu.Lock()
	defer j.reportMu.Unlock()
	if j.status.GetState() == weirv1.TaskState_TASK_STATE_RUNNING {
		j.sendStatus()
	}
}

// sendStatus reports the current status. The caller holds j.reportMu.
func (j *Job) sendStatus() {
	status := proto.CloneOf(j.status)
	if j.placement.Node == 0 {
		j.report.Number++
		status.Job = proto.CloneOf(j.report)
		j.mu.Lock()
		status.Job.Address, status.Job.Steps = j.address, slices.Clone(j.steps.recent) // steps are immutable, so a shallow copy suffices
		j.mu.Unlock()
	}
	j.onStatus(status)
}

// applyOrder applies the changes in an order from the leader: new signals, suspension and the time limit.
func (j *Job) applyOrder(order receivedOrder) {
	j.mu.Lock()
	previous := j.order
	j.order = order.JobOrder
	var signals []*weirv1.JobSignal
	for _, signal := range order.GetSignals() {
		if signal.Number > j.lastSignal {
			signals, j.lastSignal = append(signals, signal), signal.Number
		}
	}
	if j.warning != nil {
		j.warning.Stop()
	}
	if spec := j.placement.Spec; order.GetRemainingMs() > 0 && spec.Warning != nil && !j.warned {
		warnAt := order.receivedAt.Add(time.Duration(int64(order.RemainingMs)-int64(spec.WarningMs)) * time.Millisecond)
		j.warning = time.AfterFunc(max(time.Until(warnAt), minWarningDelay), j.warn)
	}
	j.mu.Unlock()
	if order.GetSuspended() != previous.GetSuspended() {
		j.Signal(map[bool]syscall.Signal{true: syscall.SIGSTOP, false: syscall.SIGCONT}[order.GetSuspended()])
	}
	for _, signal := range signals {
		j.deliverSignal(signal)
	}
}

// minWarningDelay gives a script time to install its traps if its time limit is shorter than the warning's lead time.
const minWarningDelay = time.Second

// warn sends the warning signal, at most once.
func (j *Job) warn() {
	j.mu.Lock()
	alreadySent := j.warned
	j.warned = true
	j.mu.Unlock()
	if !alreadySent {
		j.deliverSignal(j.placement.Spec.Warning)
	}
}

// deliverSignal sends a signal to the processes that it targets.
func (j *Job) deliverSignal(signal *weirv1.JobSignal) {
	signum := unix.SignalNum(signal.GetName())
	if signum == 0 {
		return // this OS has no such signal
	}
	if signum == syscall.SIGKILL && signal.Target == weirv1.JobSignal_TARGET_ALL && signal.Step == nil {
		j.markKilled()
	}
	if signal.Target != weirv1.JobSignal_TARGET_BATCH {
		j.signalTasks(signum, signal.Step)
	}
	if !j.runsScript() || signal.Step != nil {
		return
	}
	switch signal.Target {
	case weirv1.JobSignal_TARGET_ALL:
		j.main.Signal(signum)
	case weirv1.JobSignal_TARGET_BATCH:
		j.mu.Lock()
		defer j.mu.Unlock()
		if !j.closed { // the PID has not been reused
			_ = unix.Kill(j.main.PID(), signum) // fails only if it has exited
		}
	}
}

// signalTasks signals the tasks of one step, or of all steps if step is nil.
func (j *Job) signalTasks(signal syscall.Signal, step *uint32) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for task := range j.tasks {
		if step == nil || task.step == *step {
			task.signal(signal)
		}
	}
}
