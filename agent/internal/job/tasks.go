//lint:file-ignore ST1005 Errors have Slurm's words, which scripts look for.

package job

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/device"
	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/slurm/launch"
)

// maxStepTasks bounds the step tasks of all jobs on a node. Each occupies a thread of the agent, and the Go runtime
// aborts at 10,000 threads.
const maxStepTasks = 4096

// stepTask is a process that srun started.
type stepTask struct {
	step, rank uint32
	process    process.Process
	// input is the write end of the task's standard input, or nil if srun does not feed it. If hasTerminal is set, it
	// is the master side of the task's pseudo-terminal.
	input       *os.File
	hasTerminal bool
	// cleanups are called in order after the task has exited.
	cleanups []func()
	// terminated deduplicates SIGTERM, which both the node and srun send. It is guarded by Job.mu.
	terminated bool
}

// signal sends a signal to the task, but SIGTERM only once. The caller holds Job.mu.
func (t *stepTask) signal(signal syscall.Signal) {
	if signal != syscall.SIGTERM || !t.terminated {
		t.process.Signal(signal)
	}
	t.terminated = t.terminated || signal == syscall.SIGTERM
}

// localStep is the part of a job step that runs on this node.
type localStep struct {
	*Job
	start *weirv1.TasksStart
	// nodeIndex is this node's index among the step's nodes.
	nodeIndex int
	dir       string
	redactor  taskenv.Secrets
	// files are the open output files by path, since tasks may share one.
	files map[string]*outputFile
	tasks []*stepTask
	// feedSem is a semaphore that is held while a chunk of input is written to the tasks.
	feedSem chan struct{}

	sendMu sync.Mutex // guards stream.Send
	stream weirv1.JobNodeService_RunTasksServer
}

// RunTasks runs a step's tasks on this node, and returns when all have exited.
func (j *Job) RunTasks(stream weirv1.JobNodeService_RunTasksServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	start := first.GetStart()
	nodeIndex := slices.IndexFunc(start.GetStep().GetNodes(), func(n *weirv1.StepNode) bool { return n.GetName() == j.node() })
	hasTasks := nodeIndex >= 0 && len(start.Step.Nodes[nodeIndex].Ranks) > 0
	if !hasTasks || len(start.Command) == 0 || len(start.Step.Nodes[nodeIndex].Ranks) > batch.MaxTasksPerNode {
		return status.Errorf(codes.InvalidArgument, "the step has no command, or no tasks for node %s", j.node())
	}
	step := &localStep{
		Job: j, start: start, nodeIndex: nodeIndex, dir: start.Directory, files: make(map[string]*outputFile), feedSem: make(chan struct{}, 1), stream: stream,
	}
	defer func() {
		for _, file := range step.files {
			file.close()
		}
	}()
	if err := j.checkDir(start.Directory); err != nil || !filepath.IsAbs(start.Directory) {
		step.dir = j.spec.Directory
		if j.sharesFiles || (!j.runsScript() && j.placement.Node == 0) {
			step.send(&weirv1.TasksOutput{Rank: start.Step.Nodes[nodeIndex].Ranks[0], Stderr: fmt.Appendf(nil,
				"slurmstepd: %s cannot enter %s, so the step works in %s\n", j.principal(), start.Directory, step.dir)})
		}
	}
	step.redactor = step.redactor.With(j.spec, secretsIn(batch.ParseEnvironment(start.Environment)))
	var running sync.WaitGroup
	for localRank, rank := range start.Step.Nodes[nodeIndex].Ranks {
		task, err := step.startTask(localRank, rank)
		if err != nil {
			step.reportStartError(rank, err)
			continue
		}
		step.tasks = append(step.tasks, task)
		running.Go(func() { step.await(task) })
	}
	go step.receiveInput() // exits with the stream
	running.Wait()
	return nil
}

func (ls *localStep) send(output *weirv1.TasksOutput) {
	ls.sendMu.Lock()
	defer ls.sendMu.Unlock()
	_ = ls.stream.Send(output) // receiveInput handles a broken stream
}

// reportStartError reports a task that could not start. As in Slurm, its exit code is the errno.
func (ls *localStep) reportStartError(rank uint32, err error) {
	code, message := unix.EPERM, status.Convert(err).Message()
	if errors.As(err, &code) {
		text := code.Error()
		message = strings.Replace(message, text, strings.ToUpper(text[:1])+text[1:], 1)
	}
	ls.send(&weirv1.TasksOutput{Rank: rank, Stderr: fmt.Appendf(nil, "slurmstepd: error: %s\n", message)})
	ls.send(&weirv1.TasksOutput{Rank: rank, End: &weirv1.JobStep{State: weirv1.JobState_JOB_STATE_FAILED, ExitCode: int32(code)}})
}

// taskEnvironment returns the environment of the task with the given local index.
func (ls *localStep) taskEnvironment(localRank int) batch.Environment {
	exported := batch.ParseEnvironment(ls.start.Environment)
	sameJob := exported["SLURM_JOB_ID"] == strconv.FormatUint(ls.placement.Id, 10) // if so, the script may have changed some variables on purpose
	for name, value := range batch.Variables(ls.placement, ls.spec.GetResources().GetMemoryBytes()) {
		if _, set := exported[name]; !set || !sameJob {
			exported[name] = value
		}
	}
	maps.Copy(exported, batch.TaskVariables(ls.start.Step, ls.nodeIndex, localRank))
	if ls.start.CpusPerTask > 0 {
		exported["SLURM_CPUS_PER_TASK"] = strconv.Itoa(int(ls.start.CpusPerTask))
	}
	e := batch.ParseEnvironment(ls.environment(exported, ls.dir))
	for name, value := range ls.mainEnv {
		if strings.HasPrefix(name, "WEIR_") || slices.ContainsFunc(ls.spec.Secrets, func(s *weirv1.TaskSecret) bool { return s.Variable == name }) {
			e[name] = value
		}
	}
	for _, name := range append(slices.Clip(taskenv.ThreadVariables), batch.ThreadsVariable) {
		if _, explicit := exported[name]; !explicit && ls.start.CpusPerTask > 0 && e[name] == ls.baseEnv[batch.ThreadsVariable] {
			e[name] = strconv.Itoa(int(ls.start.CpusPerTask))
		}
	}
	if from, ok := peer.FromContext(ls.stream.Context()); ok {
		e["SLURM_LAUNCH_NODE_IPADDR"], _, _ = net.SplitHostPort(from.Addr.String()) // a TCP address always splits
	}
	gpus := ls.start.Step.Nodes[ls.nodeIndex].Gpus
	if gpusPerTask := int(ls.start.GpusPerTask); gpusPerTask > 0 && len(gpus) >= (localRank+1)*gpusPerTask {
		gpus = gpus[localRank*gpusPerTask : (localRank+1)*gpusPerTask]
	}
	for _, name := range device.GPUVariables {
		if all, managed := ls.mainEnv[name]; managed {
			e[name] = selectItems(all, gpus)
		}
	}
	return e
}

// selectItems returns the items of a comma-separated list at the given indexes, or the whole list if there are no
// indexes.
func selectItems(list string, indexes []uint32) string {
	if len(indexes) == 0 || list == "" {
		return list
	}
	var selected []string
	for i, item := range strings.Split(list, ",") {
		if slices.Contains(indexes, uint32(i)) {
			selected = append(selected, item)
		}
	}
	return strings.Join(selected, ",")
}

// startTask starts one task of the step.
func (ls *localStep) startTask(local int, rank uint32) (task *stepTask, err error) {
	variables := ls.taskEnvironment(local)
	name := string(ls.start.Command[0])
	program, err := ls.lookPath(name, variables["PATH"], ls.dir)
	if err != nil {
		return nil, fmt.Errorf("execve(): %s: %w", name, err)
	}
	command := []string{program}
	for _, argument := range ls.start.Command[1:] {
		command = append(command, string(argument))
	}
	spec := &weirv1.TaskSpec{TaskId: ls.spec.TaskId, Role: ls.spec.Role, Directory: ls.dir, Resources: proto.CloneOf(ls.spec.Resources)}
	l := process.Launch{
		Spec: spec, Arguments: command, Umask: ls.umaskOf(ls.start.Umask), Environment: variables.List(), User: ls.w.User, Within: ls.main, Observe: ls.observe,
	}
	task = &stepTask{step: ls.start.Step.Number, rank: rank, hasTerminal: ls.start.Terminal != nil && rank == 0}
	connectIO := ls.redirectIO
	if task.hasTerminal {
		connectIO = ls.attachTerminal
	}
	inherited, err := connectIO(task, &l)
	if err == nil {
		err = ls.admit(task, l)
	}
	closeAll(inherited...)
	if err != nil {
		task.cleanUp()
		return nil, err
	}
	return task, nil
}

// admit launches a task unless the job is ending or a limit on the number of tasks is reached.
func (ls *localStep) admit(task *stepTask, l process.Launch) (err error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.closed {
		return errJobEnding
	}
	if len(ls.Job.tasks) >= batch.MaxTasksPerNode {
		return fmt.Errorf("a job can run at most %d concurrent tasks per node", batch.MaxTasksPerNode)
	}
	if ls.manager.numTasks.Add(1) > maxStepTasks {
		err = fmt.Errorf("node %s can run at most %d concurrent tasks across all jobs", ls.node(), maxStepTasks)
	} else {
		task.process, err = ls.host.Launcher.Start(l)
	}
	if err != nil {
		ls.manager.numTasks.Add(-1)
		return err
	}
	ls.Job.tasks[task] = true
	ls.tasksExited.Add(1)
	if ls.order.GetSuspended() {
		task.signal(syscall.SIGSTOP)
	}
	return nil
}

func (t *stepTask) cleanUp() {
	for _, f := range t.cleanups {
		f()
	}
	closeAll(t.input)
}

// expandPath expands a file name pattern for a task.
func (ls *localStep) expandPath(pattern string, rank uint32) string {
	if pattern == "none" {
		return os.DevNull
	}
	names := ls.names()
	names.Step = strconv.Itoa(int(ls.start.Step.Number))
	names.Rank = rank
	names.NodeID = uint32(ls.nodeIndex)
	return names.Expand(pattern, ls.dir)
}

// redirectIO connects a task's standard streams to files or to srun.
func (ls *localStep) redirectIO(task *stepTask, l *process.Launch) (inherited []*os.File, err error) {
	switch {
	case ls.start.Input != "":
		if path := ls.expandPath(ls.start.Input, task.rank); path != os.DevNull {
			l.Stdin, err = ls.w.User.OpenRegular(path)
		}
	case ls.start.InputRank == nil || *ls.start.InputRank == task.rank:
		l.Stdin, task.input, err = os.Pipe()
	}
	inherited = append(inherited, l.Stdin)
	if err != nil {
		return inherited, fmt.Errorf("Could not open stdin file: %w", err)
	}
	for i, pattern := range []string{ls.start.Output, ls.start.Error} {
		if i == 1 && pattern != "" && pattern == ls.start.Output {
			l.Stderr = l.Stdout
			break
		}
		to, err := ls.outputWriter(task, pattern, i == 1)
		if err != nil {
			return inherited, fmt.Errorf("Could not open output file: %w", err)
		}
		end, wait, err := pipeTo(to)
		if err != nil {
			return inherited, err
		}
		inherited, task.cleanups = append(inherited, end), slices.Insert(task.cleanups, 0, wait)
		*[]*io.Writer{&l.Stdout, &l.Stderr}[i] = end
	}
	return inherited, nil
}

// outputWriter returns the destination of a task's standard output or standard error.
func (ls *localStep) outputWriter(task *stepTask, pattern string, isStderr bool) (io.Writer, error) {
	if pattern == "" {
		return ls.streamWriter(task, isStderr), nil
	}
	path := ls.expandPath(pattern, task.rank)
	file, opened := ls.files[path]
	if !opened {
		var err error
		if file, err = ls.openOutput(path, ls.start.Append, ls.start.Umask); err != nil {
			return nil, err
		}
		ls.files[path] = file
	}
	switch {
	case file == nil && path != os.DevNull:
		return ls.streamWriter(task, isStderr), nil
	case file == nil:
		return io.Discard, nil
	case !ls.start.Label:
		return file, nil
	}
	lines := launch.NewLineWriter(file, launch.Label(task.rank, ls.start.Step))
	task.cleanups = append(task.cleanups, lines.Flush)
	return lines, nil
}

// streamWriter returns a writer that sends to srun. For an allocation it also writes to the task log; in a batch job
// the output reaches the log through srun.
func (ls *localStep) streamWriter(task *stepTask, isStderr bool) io.Writer {
	stream := writerFunc(func(data []byte) {
		output := &weirv1.TasksOutput{Rank: task.rank, Stdout: slices.Clone(data)}
		if isStderr {
			output.Stdout, output.Stderr = nil, output.Stdout
		}
		ls.send(output)
	})
	if ls.placement.Spec.Kind != weirv1.JobKind_JOB_KIND_INTERACTIVE || task.hasTerminal {
		return stream
	}
	lines := launch.NewLineWriter(map[bool]io.Writer{false: ls.log.stdout, true: ls.log.stderr}[isStderr], "")
	log := ls.redactor.Writer(lines)
	task.cleanups = append(task.cleanups, func() { _ = log.Close(); lines.Flush() }) // the log never fails
	return io.MultiWriter(stream, log)
}

type writerFunc func([]byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

// attachTerminal gives a task a pseudo-terminal that is connected to srun.
func (ls *localStep) attachTerminal(task *stepTask, l *process.Launch) (inherited []*os.File, err error) {
	master, tty, err := pty.Open()
	if err != nil {
		return nil, fmt.Errorf("open a terminal: %w", err)
	}
	defer closeAll(master)
	// The nonblocking duplicate is registered with Go's poller, so reads from it can be interrupted.
	dupFD, err := unix.FcntlInt(master.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return []*os.File{tty}, err
	}
	err = unix.SetNonblock(dupFD, true)
	task.input = os.NewFile(uintptr(dupFD), "terminal")
	task.resize(ls.start.Terminal)
	l.Stdin, l.Stdout, l.Stderr, l.Terminal = tty, tty, tty, true
	task.cleanups = append(task.cleanups, copyFrom(task.input, ls.streamWriter(task, false)))
	return []*os.File{tty}, errors.Join(err, ls.w.User.Chown(tty.Name()))
}

func (t *stepTask) resize(size *weirv1.TerminalSize) {
	if raw, err := t.input.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // a closed terminal needs no size
			_ = unix.IoctlSetWinsize(int(fd), unix.TIOCSWINSZ, &unix.Winsize{Row: uint16(size.GetRows()), Col: uint16(size.GetColumns())})
		})
	}
}

// await waits for a task and sends srun its result, after all of its output.
func (ls *localStep) await(task *stepTask) {
	exit := task.process.Wait()
	ls.manager.numTasks.Add(-1)
	ls.mu.Lock()
	delete(ls.Job.tasks, task)
	withNode := ls.terminating && ls.endState() == 0 // no order gave a reason, so the agent is shutting down
	ls.mu.Unlock()
	// The job waits for the task's remaining output, unless srun has stopped reading.
	markExited := sync.OnceFunc(ls.tasksExited.Done)
	timeout := time.AfterFunc(process.OutputDelay, markExited)
	defer timeout.Stop()
	defer markExited()
	task.cleanUp()
	end := &weirv1.JobStep{State: weirv1.JobState_JOB_STATE_COMPLETED, CpuSeconds: exit.GetCpuSeconds(), PeakMemoryBytes: exit.GetPeakMemoryBytes()}
	switch {
	case withNode && ls.placement.Node > 0:
		end.State, end.ExitCode, end.Nodes = weirv1.JobState_JOB_STATE_NODE_FAIL, 1, []string{ls.node()}
	case exit.GetOutOfMemory():
		end.State = weirv1.JobState_JOB_STATE_OUT_OF_MEMORY
	case exit.GetSignal() != "":
		end.State, end.Signal = weirv1.JobState_JOB_STATE_CANCELLED, int32(slurm.SignalNumber(exit.Signal))
	case exit.GetCode() != 0:
		end.State, end.ExitCode = weirv1.JobState_JOB_STATE_FAILED, exit.Code
	}
	ls.send(&weirv1.TasksOutput{Rank: task.rank, End: end})
}

// receiveInput forwards signals and input from srun. If srun disconnects, the tasks are killed, unless they are in
// their grace period.
func (ls *localStep) receiveInput() {
	for {
		input, err := ls.stream.Recv()
		signal := unix.SignalNum(input.GetSignal())
		ls.mu.Lock()
		if err != nil && !ls.terminating {
			signal = syscall.SIGKILL
		}
		for _, task := range ls.tasks {
			if signal != 0 && ls.Job.tasks[task] {
				task.signal(signal)
			}
		}
		ls.mu.Unlock()
		if err != nil {
			return
		}
		if input.GetSignal() == "" {
			ls.feed(input)
		}
	}
}

// feed writes a chunk of input to the tasks asynchronously. srun sends the next chunk only after this one is
// acknowledged, so signals never queue behind input.
func (ls *localStep) feed(input *weirv1.TasksInput) {
	if input.Size != nil {
		for _, task := range ls.tasks {
			if task.hasTerminal {
				task.resize(input.Size)
			}
		}
		return
	}
	select {
	case ls.feedSem <- struct{}{}:
	case <-ls.stream.Context().Done():
		return
	}
	go func() { // exits when the tasks have read the chunk or exited
		defer func() { <-ls.feedSem }()
		for _, task := range ls.tasks {
			if task.input == nil {
				continue
			}
			_, _ = task.input.Write(input.Data) // a task need not read its input
			if input.EndOfData && task.hasTerminal {
				_, _ = task.input.Write([]byte{endOfText}) // a task need not read its input
			} else if input.EndOfData {
				closeAll(task.input)
			}
		}
		ls.send(&weirv1.TasksOutput{Taken: true})
	}()
}

// endOfText is Ctrl-D.
const endOfText = 4
