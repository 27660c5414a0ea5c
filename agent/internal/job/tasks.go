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
	"github.com/weir-ml/weir/internal/slurm"
	"github.com/weir-ml/weir/internal/slurm/batch"
	"github.com/weir-ml/weir/internal/slurm/launch"
)

// maxStepTasks bounds the step tasks of all jobs on a node. Each occupies a thread of the agent, and the Go runtime
// aborts at 10,000 threads.
const maxStepTasks = 4096

// stepTask is a process that srun started.
type stepTask struct {
	step, rank uint32
	process    process.Process
	// input is the write end of the task's standard input, or nil if srun does not feed it. If terminal is set, it is
	// the master side of the task's pseudo-terminal.
	input    *os.File
	terminal bool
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
	// feeding is a semaphore that is held while a chunk of input is written to the tasks.
	feeding chan struct{}

	sending sync.Mutex // guards stream.Send
	stream  weirv1.JobNodeService_RunTasksServer
}

// RunTasks runs a step's tasks on this node, and returns when all have exited.
func (j *Job) RunTasks(stream weirv1.JobNodeService_RunTasksServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	start := first.GetStart()
	at := slices.IndexFunc(start.GetStep().GetNodes(), func(n *weirv1.StepNode) bool { return n.GetName() == j.node() })
	if at < 0 || len(start.Command) == 0 || len(start.Step.Nodes[at].Ranks) == 0 || len(start.Step.Nodes[at].Ranks) > batch.MaxTasksPerNode {
		return status.Errorf(codes.InvalidArgument, "the step has no command, or no tasks for node %s", j.node())
	}
	p := &localStep{Job: j, start: start, nodeIndex: at, dir: start.Directory, files: make(map[string]*outputFile), feeding: make(chan struct{}, 1), stream: stream}
	defer func() {
		for _, file := range p.files {
			file.close()
		}
	}()
	if err := j.checkDir(start.Directory); err != nil || !filepath.IsAbs(start.Directory) {
		if p.dir = j.spec.Directory; j.sharesFiles || !j.runsScript() && j.place.Node == 0 {
			p.send(&weirv1.TasksOutput{Rank: start.Step.Nodes[at].Ranks[0], Stderr: fmt.Appendf(nil,
				"slurmstepd: %s cannot enter %s, so the step works in %s\n", j.principal(), start.Directory, p.dir)})
		}
	}
	p.redactor = p.redactor.With(j.spec, secretsIn(batch.ParseEnvironment(start.Environment)))
	var running sync.WaitGroup
	for local, rank := range start.Step.Nodes[at].Ranks {
		task, err := p.startTask(local, rank)
		if err != nil {
			p.reportStartError(rank, err)
			continue
		}
		p.tasks = append(p.tasks, task)
		running.Go(func() { p.await(task) })
	}
	go p.receiveInput() // exits with the stream
	running.Wait()
	return nil
}

func (p *localStep) send(output *weirv1.TasksOutput) {
	p.sending.Lock()
	defer p.sending.Unlock()
	_ = p.stream.Send(output) // receiveInput handles a broken stream
}

// reportStartError reports a task that could not start. As in Slurm, its exit code is the errno.
func (p *localStep) reportStartError(rank uint32, err error) {
	code, message := unix.EPERM, status.Convert(err).Message()
	if errors.As(err, &code) {
		text := code.Error()
		message = strings.Replace(message, text, strings.ToUpper(text[:1])+text[1:], 1)
	}
	p.send(&weirv1.TasksOutput{Rank: rank, Stderr: fmt.Appendf(nil, "slurmstepd: error: %s\n", message)})
	p.send(&weirv1.TasksOutput{Rank: rank, End: &weirv1.JobStep{State: weirv1.JobState_JOB_STATE_FAILED, ExitCode: int32(code)}})
}

// variables returns the environment of the task with the given local index.
func (p *localStep) variables(local int) batch.Environment {
	given := batch.ParseEnvironment(p.start.Environment)
	own := given["SLURM_JOB_ID"] == strconv.FormatUint(p.place.Id, 10) // if so, the script may have changed some variables on purpose
	for name, value := range batch.Variables(p.place, p.spec.GetResources().GetMemoryBytes()) {
		if _, set := given[name]; !set || !own {
			given[name] = value
		}
	}
	maps.Copy(given, batch.TaskVariables(p.start.Step, p.nodeIndex, local))
	if p.start.CpusPerTask > 0 {
		given["SLURM_CPUS_PER_TASK"] = strconv.Itoa(int(p.start.CpusPerTask))
	}
	e := batch.ParseEnvironment(p.environment(given, p.dir))
	for name, value := range p.mainEnv {
		if strings.HasPrefix(name, "WEIR_") || slices.ContainsFunc(p.spec.Secrets, func(s *weirv1.TaskSecret) bool { return s.Variable == name }) {
			e[name] = value
		}
	}
	for _, name := range append(slices.Clip(taskenv.ThreadVariables), batch.ThreadsVariable) {
		if _, chosen := given[name]; !chosen && p.start.CpusPerTask > 0 && e[name] == p.baseEnv[batch.ThreadsVariable] {
			e[name] = strconv.Itoa(int(p.start.CpusPerTask))
		}
	}
	if from, ok := peer.FromContext(p.stream.Context()); ok {
		e["SLURM_LAUNCH_NODE_IPADDR"], _, _ = net.SplitHostPort(from.Addr.String()) // a TCP address always splits
	}
	gpus := p.start.Step.Nodes[p.nodeIndex].Gpus
	if each := int(p.start.GpusPerTask); each > 0 && len(gpus) >= (local+1)*each {
		gpus = gpus[local*each : (local+1)*each]
	}
	for _, name := range device.GPUVariables {
		if all, managed := p.mainEnv[name]; managed {
			e[name] = selectItems(all, gpus)
		}
	}
	return e
}

// selectItems returns the items of a comma-separated list at the given indexes, or the whole list if there are no
// indexes.
func selectItems(list string, positions []uint32) string {
	if len(positions) == 0 || list == "" {
		return list
	}
	var some []string
	for i, item := range strings.Split(list, ",") {
		if slices.Contains(positions, uint32(i)) {
			some = append(some, item)
		}
	}
	return strings.Join(some, ",")
}

// startTask starts one task of the step.
func (p *localStep) startTask(local int, rank uint32) (task *stepTask, err error) {
	variables, name := p.variables(local), string(p.start.Command[0])
	program, err := p.lookPath(name, variables["PATH"], p.dir)
	if err != nil {
		return nil, fmt.Errorf("execve(): %s: %w", name, err)
	}
	command := []string{program}
	for _, argument := range p.start.Command[1:] {
		command = append(command, string(argument))
	}
	spec := &weirv1.TaskSpec{TaskId: p.spec.TaskId, Role: p.spec.Role, Directory: p.dir, Resources: proto.CloneOf(p.spec.Resources)}
	l := process.Launch{Spec: spec, Arguments: command, Umask: p.umaskOf(p.start.Umask), Environment: variables.List(), User: p.w.User, Within: p.main}
	task = &stepTask{step: p.start.Step.Number, rank: rank, terminal: p.start.Terminal != nil && rank == 0}
	connect := p.redirectIO
	if task.terminal {
		connect = p.attachTerminal
	}
	inherited, err := connect(task, &l)
	if err == nil {
		err = p.admit(task, l)
	}
	if closeAll(inherited...); err != nil {
		task.cleanUp()
		return nil, err
	}
	return task, nil
}

// admit launches a task unless the job is ending or a limit on the number of tasks is reached.
func (p *localStep) admit(task *stepTask, l process.Launch) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return errJobEnding
	}
	if len(p.Job.tasks) >= batch.MaxTasksPerNode {
		return fmt.Errorf("a job can run at most %d concurrent tasks per node", batch.MaxTasksPerNode)
	}
	if p.manager.numTasks.Add(1) > maxStepTasks {
		err = fmt.Errorf("node %s can run at most %d concurrent tasks across all jobs", p.node(), maxStepTasks)
	} else {
		task.process, err = p.host.Launcher.Start(l)
	}
	if err != nil {
		p.manager.numTasks.Add(-1)
		return err
	}
	p.Job.tasks[task] = true
	p.tasksExited.Add(1)
	if p.order.GetSuspended() {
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
func (p *localStep) expandPath(pattern string, rank uint32) string {
	if pattern == "none" {
		return os.DevNull
	}
	names := p.names()
	names.Step, names.Rank, names.NodeID = strconv.Itoa(int(p.start.Step.Number)), rank, uint32(p.nodeIndex)
	return names.Expand(pattern, p.dir)
}

// redirectIO connects a task's standard streams to files or to srun.
func (p *localStep) redirectIO(task *stepTask, l *process.Launch) (inherited []*os.File, err error) {
	switch {
	case p.start.Input != "":
		if path := p.expandPath(p.start.Input, task.rank); path != os.DevNull {
			l.Stdin, err = p.w.User.OpenRegular(path)
		}
	case p.start.InputRank == nil || *p.start.InputRank == task.rank:
		l.Stdin, task.input, err = os.Pipe()
	}
	if inherited = append(inherited, l.Stdin); err != nil {
		return inherited, fmt.Errorf("Could not open stdin file: %w", err)
	}
	for i, pattern := range []string{p.start.Output, p.start.Error} {
		if i == 1 && pattern != "" && pattern == p.start.Output {
			l.Stderr = l.Stdout
			break
		}
		to, err := p.outputWriter(task, pattern, i == 1)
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
func (p *localStep) outputWriter(task *stepTask, pattern string, isStderr bool) (io.Writer, error) {
	if pattern == "" {
		return p.streamWriter(task, isStderr), nil
	}
	path := p.expandPath(pattern, task.rank)
	file, opened := p.files[path]
	if !opened {
		var err error
		if file, err = p.openOutput(path, p.start.Append, p.start.Umask); err != nil {
			return nil, err
		}
		p.files[path] = file
	}
	switch {
	case file == nil && path != os.DevNull:
		return p.streamWriter(task, isStderr), nil
	case file == nil:
		return io.Discard, nil
	case !p.start.Label:
		return file, nil
	}
	lines := launch.NewLineWriter(file, launch.Label(task.rank, p.start.Step))
	task.cleanups = append(task.cleanups, lines.Flush)
	return lines, nil
}

// streamWriter returns a writer that sends to srun. For an allocation it also writes to the task log; in a batch job
// the output reaches the log through srun.
func (p *localStep) streamWriter(task *stepTask, isStderr bool) io.Writer {
	stream := writerFunc(func(data []byte) {
		output := &weirv1.TasksOutput{Rank: task.rank, Stdout: slices.Clone(data)}
		if isStderr {
			output.Stdout, output.Stderr = nil, output.Stdout
		}
		p.send(output)
	})
	if p.place.Spec.Kind != weirv1.JobKind_JOB_KIND_INTERACTIVE || task.terminal {
		return stream
	}
	lines := launch.NewLineWriter(map[bool]io.Writer{false: p.log.stdout, true: p.log.stderr}[isStderr], "")
	log := p.redactor.Writer(lines)
	task.cleanups = append(task.cleanups, func() { _ = log.Close(); lines.Flush() }) // the log never fails
	return io.MultiWriter(stream, log)
}

type writerFunc func([]byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

// attachTerminal gives a task a pseudo-terminal that is connected to srun.
func (p *localStep) attachTerminal(task *stepTask, l *process.Launch) (inherited []*os.File, err error) {
	master, tty, err := pty.Open()
	if err != nil {
		return nil, fmt.Errorf("open a terminal: %w", err)
	}
	defer closeAll(master)
	// The nonblocking duplicate is registered with Go's poller, so reads from it can be interrupted.
	copied, err := unix.FcntlInt(master.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return []*os.File{tty}, err
	}
	err = unix.SetNonblock(copied, true)
	task.input = os.NewFile(uintptr(copied), "terminal")
	task.resize(p.start.Terminal)
	l.Stdin, l.Stdout, l.Stderr, l.Terminal = tty, tty, tty, true
	task.cleanups = append(task.cleanups, copyFrom(task.input, p.streamWriter(task, false)))
	return []*os.File{tty}, errors.Join(err, p.w.User.Chown(tty.Name()))
}

func (t *stepTask) resize(size *weirv1.TerminalSize) {
	if raw, err := t.input.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // a closed terminal needs no size
			_ = unix.IoctlSetWinsize(int(fd), unix.TIOCSWINSZ, &unix.Winsize{Row: uint16(size.GetRows()), Col: uint16(size.GetColumns())})
		})
	}
}

// await waits for a task and sends srun its result, after all of its output.
func (p *localStep) await(task *stepTask) {
	exit := task.process.Wait()
	p.manager.numTasks.Add(-1)
	p.mu.Lock()
	delete(p.Job.tasks, task)
	withNode := p.terminating && p.endState() == 0 // no order gave a reason, so the agent is shutting down
	p.mu.Unlock()
	// The job waits for the task's remaining output, unless srun has stopped reading.
	gone := sync.OnceFunc(p.tasksExited.Done)
	timeout := time.AfterFunc(process.OutputDelay, gone)
	defer timeout.Stop()
	defer gone()
	task.cleanUp()
	end := &weirv1.JobStep{State: weirv1.JobState_JOB_STATE_COMPLETED, CpuSeconds: exit.GetCpuSeconds(), PeakMemoryBytes: exit.GetPeakMemoryBytes()}
	switch {
	case withNode && p.place.Node > 0:
		end.State, end.ExitCode, end.Nodes = weirv1.JobState_JOB_STATE_NODE_FAIL, 1, []string{p.node()}
	case exit.GetOutOfMemory():
		end.State = weirv1.JobState_JOB_STATE_OUT_OF_MEMORY
	case exit.GetSignal() != "":
		end.State, end.Signal = weirv1.JobState_JOB_STATE_CANCELLED, int32(slurm.SignalNumber(exit.Signal))
	case exit.GetCode() != 0:
		end.State, end.ExitCode = weirv1.JobState_JOB_STATE_FAILED, exit.Code
	}
	p.send(&weirv1.TasksOutput{Rank: task.rank, End: end})
}

// receiveInput forwards signals and input from srun. If srun disconnects, the tasks are killed, unless they are in
// their grace period.
func (p *localStep) receiveInput() {
	for {
		input, err := p.stream.Recv()
		signal := unix.SignalNum(input.GetSignal())
		p.mu.Lock()
		if err != nil && !p.terminating {
			signal = syscall.SIGKILL
		}
		for _, task := range p.tasks {
			if signal != 0 && p.Job.tasks[task] {
				task.signal(signal)
			}
		}
		p.mu.Unlock()
		if err != nil {
			return
		}
		if input.GetSignal() == "" {
			p.feed(input)
		}
	}
}

// feed writes a chunk of input to the tasks asynchronously. srun sends the next chunk only after this one is
// acknowledged, so signals never queue behind input.
func (p *localStep) feed(input *weirv1.TasksInput) {
	if input.Size != nil {
		for _, task := range p.tasks {
			if task.terminal {
				task.resize(input.Size)
			}
		}
		return
	}
	select {
	case p.feeding <- struct{}{}:
	case <-p.stream.Context().Done():
		return
	}
	go func() { // exits when the tasks have read the chunk or exited
		defer func() { <-p.feeding }()
		for _, task := range p.tasks {
			if task.input == nil {
				continue
			}
			_, _ = task.input.Write(input.Data) // a task need not read its input
			if input.EndOfData && task.terminal {
				_, _ = task.input.Write([]byte{endOfText}) // a task need not read its input
			} else if input.EndOfData {
				closeAll(task.input)
			}
		}
		p.send(&weirv1.TasksOutput{Taken: true})
	}()
}

// endOfText is Ctrl-D.
const endOfText = 4
