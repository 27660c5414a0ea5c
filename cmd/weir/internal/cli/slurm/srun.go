//lint:file-ignore ST1005 Errors have Slurm's words, which scripts look for.

package slurm

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/slurm/launch"
)

func srunCommand() command {
	return command{
		name: "srun", usage: "[OPTIONS] COMMAND [ARGS]", short: "Run parallel tasks on nodes and stream their output",
		examples: []string{"weir srun --nodes 2 --label hostname", "weir srun --gpus 1 --pty bash"},
		description: `Inside a job or salloc, srun starts a job step on the allocated nodes. Otherwise it waits for
a new allocation. It exits with the highest exit code of its tasks. Press Ctrl-C twice within
a second to stop them.

srun connects to the nodes directly, so this machine must be able to reach their task ports.`,
		options: batch.SrunOptions, startsProgram: true, run: srun,
	}
}

func srun(ctx context.Context, inv *invocation) error {
	request, err := readRequest(inv, batch.SrunOptions, nil)
	if err != nil {
		return err
	}
	if len(inv.Args) == 0 {
		return reportOptionError(inv, batch.UsageError{Text: "No command given to execute.", Code: exitcode.Failed, Fatal: true})
	}
	step, closeFiles, err := stepOf(inv, request)
	defer closeFiles()
	if err != nil {
		return reportOptionError(inv, err)
	}
	var ticket launch.Ticket
	if request.Has("jobid") {
		ticket, err = joinJob(ctx, inv, request, &step)
	} else {
		request.Spec.Name = step.Request.Name
		ticket, err = allocate(ctx, inv, request, "Unable to allocate resources")
	}
	if err != nil {
		return err
	}
	job := launch.Open(ticket)
	defer job.Close()
	detachedCtx := context.WithoutCancel(ctx) // From here on, signals are forwarded to the tasks instead.
	if request.Has("jobid") {
		end, err := runStep(detachedCtx, inv, request, job, step)
		return cmp.Or(err, exitcode.Silent(launch.ExitCode(end)))
	}
	allocation, err := job.Hold(detachedCtx)
	if err != nil {
		return abandon(ctx, ticket.Job, err)
	}
	// The step spans the whole job, which has already chosen its nodes and may have derived its task count from its
	// GPUs.
	tasks, _ := strconv.ParseUint(batch.ParseEnvironment(allocation.Environment)["SLURM_NTASKS"], 10, 32) // 0 means one task per node.
	step.Request.Tasks, step.Request.RequiredNodes = uint32(tasks), nil
	end, err := runStep(detachedCtx, inv, request, job, step)
	if err != nil {
		allocation.Release(exitcode.Failed, 0)
		return err
	}
	allocation.Release(int32(launch.ExitCode(end)), end.Signal)
	switch allocation.Ending {
	case weirv1.JobState_JOB_STATE_TIMEOUT:
		inv.errorf("*** JOB %d CANCELLED DUE TO TIME LIMIT ***", ticket.Job)
	case weirv1.JobState_JOB_STATE_CANCELLED:
		inv.notef("Force Terminated job %d", ticket.Job)
	}
	return exitcode.Silent(launch.ExitCode(end))
}

// newJobOptions are the options of srun that apply only to a new job, not to a step of an existing one.
var newJobOptions = []string{"dependency", "begin", "hold", "signal", "test-only"}

// joinJob returns the ticket of the existing job in which a step will run, and adapts the step to that job.
func joinJob(ctx context.Context, inv *invocation, request *batch.Request, step *launch.Step) (launch.Ticket, error) {
	id, err := strconv.ParseUint(request.Value("jobid"), 10, 64)
	if err != nil {
		return launch.Ticket{}, reportOptionError(inv, batch.UsageError{Text: "Invalid --jobid specification", Code: 255})
	}
	if index := slices.IndexFunc(newJobOptions, request.Has); index >= 0 {
		return launch.Ticket{}, fmt.Errorf("--%s applies only to a new job, not to a step of job %d", newJobOptions[index], id)
	}
	commandLine := slurm.Line{Settings: inv.Settings[len(batch.SrunOptions.FromEnvironment(os.LookupEnv)):]}
	if commandLine.Has("ntasks-per-node") && !commandLine.Has("ntasks") { // It overrides the task count inherited from the job.
		step.Request.Tasks = 0
	}
	if jobMemory, err := slurm.ParseSize(os.Getenv("SLURM_MEM_PER_NODE")); err == nil && !commandLine.Has("jobid") && request.Spec.MemoryPerNode > jobMemory {
		return launch.Ticket{}, fmt.Errorf("Unable to create step for job %d: Memory specification can not be satisfied", id)
	}
	step.Limit = time.Duration(request.Spec.TimeLimitMs) * time.Millisecond
	if ticket, ok := currentTicket(); ok && ticket.Job == id {
		return ticket, nil
	}
	var last *weirv1.WatchJobResponse
	err = withCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) (err error) {
		last, err = watchJob(ctx, client, id, func(*weirv1.WatchJobResponse) bool { return true })
		return err
	})
	switch state := last.GetJob().GetState(); {
	case last.GetAddress() != "":
		return launch.Ticket{Job: id, Address: last.Address, Key: last.Key}, nil
	case err != nil:
	case last.GetJob().GetSpec().GetKind() == weirv1.JobKind_JOB_KIND_WORKFLOW:
		err = errors.New("the job is a workflow, and srun cannot add steps to it")
	case state == weirv1.JobState_JOB_STATE_PENDING:
		err = errors.New("Job is pending execution")
	case state == weirv1.JobState_JOB_STATE_RUNNING || state == weirv1.JobState_JOB_STATE_SUSPENDED:
		err = errors.New("Access/permission denied")
	default:
		err = errors.New("Job/step already completing or completed")
	}
	return launch.Ticket{}, fmt.Errorf("Unable to confirm allocation for job %d: %v", id, err) // %v drops the exit code of err.
}

// stepOf returns the job step that the options describe. The caller must call closeFiles after the step ends, even on
// error.
func stepOf(inv *invocation, request *batch.Request) (step launch.Step, closeFiles func(), err error) {
	spec := request.Spec
	var files []*os.File
	closeFiles = func() {
		for _, file := range files {
			_ = file.Close() // Nothing is buffered.
		}
	}
	numbers := make(map[string]uint64)
	for _, name := range []string{"wait", "relative"} {
		if numbers[name], err = strconv.ParseUint(cmp.Or(request.Value(name), "0"), 10, 31); err != nil {
			return step, closeFiles, batch.UsageError{Text: "Invalid --" + name + " specification", Code: 255}
		}
	}
	if err := setSubmitContext(spec); err != nil {
		return step, closeFiles, err
	}
	variables := batch.ParseEnvironment(os.Environ()).WithoutThreadDefaults()
	exported := variables.Export(spec.Export)
	for name, value := range variables {
		if request.Has("jobid") && strings.HasPrefix(name, "SLURM_") {
			exported[name] = value
		}
	}
	maps.DeleteFunc(exported, func(name, _ string) bool { return strings.HasPrefix(name, "WEIR_") })
	step = launch.Step{
		Request: &weirv1.StepRequest{
			Name: cmp.Or(spec.Name, filepath.Base(toValidUTF8(inv.Args)[0])), Nodes: spec.Nodes, Tasks: spec.Tasks,
			TasksPerNode: spec.TasksPerNode, CpusPerTask: spec.CpusPerTask, RequiredNodes: spec.RequiredNodes, ExcludedNodes: spec.ExcludedNodes,
			Overlap: request.Has("overlap"), Overcommit: spec.Overcommit,
			Cyclic: strings.HasPrefix(request.Value("distribution"), "cyclic"), Relative: uint32(numbers["relative"]),
		},
		Start: &weirv1.TasksStart{
			Environment: exported.Bytes(), Directory: spec.Directory, CpusPerTask: spec.CpusPerTask,
			Append: spec.Append, Label: request.Has("label"), Umask: spec.Umask,
		},
		Stdin: inv.stdin, Stdout: inv.stdout, Stderr: inv.stderr, Unbuffered: request.Has("unbuffered"), Notef: inv.notef,
		KillOnBadExit: request.Has("kill-on-bad-exit") && request.Value("kill-on-bad-exit") != "0", Wait: time.Duration(numbers["wait"]) * time.Second,
	}
	step.Request.GpusPerNode, step.Request.GpusPerTask = batch.StepGPUs(spec)
	step.Start.GpusPerTask = step.Request.GpusPerTask
	for _, word := range inv.Args {
		step.Start.Command = append(step.Start.Command, []byte(word))
	}
	files, err = redirect(&step, spec)
	return step, closeFiles, err
}

// redirect applies --input, --output and --error to a step, and returns the files that it opened. As in Slurm, srun
// opens a file whose name has no % pattern, and the nodes open the others.
func redirect(step *launch.Step, spec *weirv1.JobSpec) (files []*os.File, err error) {
	open := func(name string, flags int) (*os.File, error) {
		file, err := os.OpenFile(batch.Names{}.Expand(name, spec.Directory), flags, 0o666) //nolint:gosec // The umask applies.
		files = append(files, file)
		return file, err
	}
	openedOnNodes := func(name string) bool { return name == "none" || strings.Contains(name, "%") }
	rank, rankErr := strconv.ParseUint(spec.Input, 10, 32)
	switch {
	case spec.Input == "" || spec.Input == "all":
	case rankErr == nil:
		step.Start.InputRank = new(uint32(rank))
	case openedOnNodes(spec.Input):
		step.Stdin, step.Start.Input = nil, spec.Input
	default:
		if step.Stdin, err = open(spec.Input, os.O_RDONLY); err != nil {
			return files, fmt.Errorf("Could not open stdin file: %w", err)
		}
	}
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	if !spec.Append {
		flags |= os.O_TRUNC
	}
	for _, stream := range []struct {
		name    string
		pattern *string
		writer  *io.Writer
	}{{spec.Output, &step.Start.Output, &step.Stdout}, {cmp.Or(spec.Error, spec.Output), &step.Start.Error, &step.Stderr}} {
		switch {
		case stream.name == "" || stream.name == "all":
		case openedOnNodes(stream.name):
			*stream.pattern = stream.name
		default:
			if *stream.writer, err = open(stream.name, flags); err != nil {
				return files, fmt.Errorf("Could not open output file: %w", err)
			}
		}
	}
	return files, nil
}

// toValidUTF8 replaces invalid UTF-8, which protobuf strings cannot carry.
func toValidUTF8(words []string) (valid []string) {
	for _, word := range words {
		valid = append(valid, strings.ToValidUTF8(word, "?"))
	}
	return valid
}

// runStep runs a job step, forwarding this process's signals and, with --pty, its terminal.
func runStep(ctx context.Context, inv *invocation, request *batch.Request, job *launch.Job, step launch.Step) (*weirv1.JobStep, error) {
	if request.Has("pty") {
		restore, err := attachTerminal(&step)
		if err != nil {
			inv.errorf("ignoring --pty: %v", err)
		} else {
			defer restore()
		}
	}
	signals := make(chan os.Signal, 8)
	controls := make(chan *weirv1.TasksInput)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH, syscall.SIGPIPE)
	defer signal.Stop(signals)
	ctx, cancel := context.WithCancel(ctx)
	forwarded := make(chan struct{})
	go func() { // exits before runStep returns
		defer close(forwarded)
		forwardSignals(ctx, signals, controls, step, request.Has("quit-on-interrupt"))
	}()
	defer func() { cancel(); <-forwarded }()
	step.Controls = controls
	return job.Run(ctx, step)
}

// forwardSignals forwards this process's signals to the tasks. The first Ctrl-C only prints a notice, unless
// quitOnInterrupt is set. A second one within a second is forwarded, and one more kills the tasks.
func forwardSignals(ctx context.Context, signals <-chan os.Signal, controls chan<- *weirv1.TasksInput, step launch.Step, quitOnInterrupt bool) {
	var lastInterrupt time.Time
	forwarded := false
	for {
		var received os.Signal
		select {
		case received = <-signals:
		case <-ctx.Done():
			return
		}
		control := &weirv1.TasksInput{Signal: unix.SignalName(received.(syscall.Signal))}
		switch received {
		case syscall.SIGPIPE: // The failed write reports the error.
			continue
		case syscall.SIGWINCH:
			control = (&weirv1.TasksInput{Size: terminalSize()})
			if step.Start.Terminal == nil {
				continue
			}
		case syscall.SIGINT:
			repeated := time.Since(lastInterrupt) < time.Second
			lastInterrupt = time.Now()
			switch {
			case forwarded:
				step.Notef("forcing job termination")
				control.Signal = "SIGKILL"
			case repeated || quitOnInterrupt:
				step.Notef("sending Ctrl-C to the tasks")
				forwarded = true
			default:
				step.Notef("interrupt (one more within 1 sec to abort)")
				continue
			}
		}
		select {
		case controls <- control:
		case <-ctx.Done():
			return
		}
	}
}

// attachTerminal puts the terminal in raw mode and connects it to task 0. restore undoes raw mode.
func attachTerminal(step *launch.Step) (restore func(), err error) {
	if !term.IsTerminal(unix.Stdin) || step.Start.Input != "" || step.Start.Output != "" {
		return nil, errors.New("standard input is not a terminal")
	}
	oldState, err := term.MakeRaw(unix.Stdin)
	if err != nil {
		return nil, err
	}
	step.Start.Terminal, step.Start.InputRank, step.Start.Label = terminalSize(), proto.Uint32(0), false
	notes := &invocation{name: "srun", stderr: crlfWriter{os.Stderr}}
	step.Notef = notes.notef
	return func() { _ = term.Restore(unix.Stdin, oldState) }, nil // A closed terminal needs no restoring.
}

// crlfWriter translates LF to CRLF for a terminal in raw mode.
type crlfWriter struct{ io.Writer }

func (w crlfWriter) Write(p []byte) (int, error) {
	_, err := w.Writer.Write(bytes.ReplaceAll(p, []byte("\n"), []byte("\r\n")))
	return len(p), err
}

func terminalSize() *weirv1.TerminalSize {
	columns, rows, _ := term.GetSize(unix.Stdin) // 0 means unknown.
	return &weirv1.TerminalSize{Rows: uint32(rows), Columns: uint32(columns)}
}
