//lint:file-ignore ST1005 Errors use Slurm's wording, which scripts match.

package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
)

const (
	// inputBytes limits the stdin data in flight.
	inputBytes = 256 << 10
	// failureBatchWindow is the time within which task failures are reported in one line.
	failureBatchWindow = 200 * time.Millisecond
	// killWait is the time between SIGTERM and SIGKILL.
	killWait = 30 * time.Second
	// outOfMemoryCode is srun's exit code for a task that ran out of memory.
	outOfMemoryCode = 253
)

// Step specifies a job step: a program that runs as one or more tasks.
type Step struct {
	Request *weirv1.StepRequest
	// Start describes the tasks. Run fills in its Step from the first node's grant.
	Start *weirv1.TasksStart
	// Stdin is read until EOF, possibly even after Run has returned. It is nil if Start names an input file.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Unbuffered forwards output immediately, even if lines of different tasks interleave.
	Unbuffered bool
	// KillOnBadExit kills all tasks when one fails. Wait is the time from the first task's exit until all tasks are
	// killed. Limit is the time from the start until they are killed. A value of 0 disables either timeout.
	KillOnBadExit bool
	Wait, Limit   time.Duration
	// Controls delivers signals and terminal sizes to the tasks. A terminating signal also cancels the wait for CPUs.
	Controls <-chan *weirv1.TasksInput
	// Notef prints one of srun's status lines.
	Notef func(format string, args ...any)
}

// ErrInterrupted is returned if a step is canceled while it waits for CPUs.
var ErrInterrupted = errors.New("Cancelled pending job step")

// ExitCode returns srun's exit code for a finished step.
func ExitCode(end *weirv1.JobStep) int {
	switch {
	case end.GetState() == weirv1.JobState_JOB_STATE_OUT_OF_MEMORY:
		return outOfMemoryCode
	case end.GetSignal() > 0:
		return 128 + int(end.Signal)
	}
	return int(end.GetExitCode())
}

// Run runs a step to completion. The result has the status of the task with the highest exit code, and the resource
// usage of all tasks.
func (j *Job) Run(ctx context.Context, step Step) (*weirv1.JobStep, error) {
	ctx, cancel := context.WithCancel(ctx)
	var receivers sync.WaitGroup
	defer receivers.Wait()
	defer cancel()
	stepStream, grant, err := j.open(ctx, step)
	if err != nil {
		return nil, fmt.Errorf("Unable to create step for job %d: %w", j.ticket.Job, err)
	}
	r := &runningStep{
		Step: step, job: j.ticket.Job, grant: grant, end: &weirv1.JobStep{State: weirv1.JobState_JOB_STATE_COMPLETED},
		events: make(chan nodeEvent), lines: make(map[outputID]*LineWriter),
	}
	start := proto.CloneOf(step.Start)
	start.Step = grant
	r.streams = make([]weirv1.JobNodeService_RunTasksClient, len(grant.Nodes))
	errs := make([]error, len(grant.Nodes))
	var starters sync.WaitGroup
	for i, node := range grant.Nodes {
		starters.Go(func() { r.streams[i], errs[i] = j.start(ctx, node.Address, start) })
	}
	starters.Wait()
	if cmp.Or(errs...) != nil {
		closeStep(stepStream, &weirv1.JobStep{State: weirv1.JobState_JOB_STATE_NODE_FAIL, ExitCode: 1})
		return nil, fmt.Errorf("Application launch failed: %w", cmp.Or(errs...))
	}
	for i := range grant.Nodes {
		receivers.Go(func() { r.receive(ctx, i) })
	}
	r.supervise(ctx)
	closeStep(stepStream, r.end)
	return r.end, nil
}

// closeStep reports a step's result to the first node. It waits until the node has processed it, so that the script
// cannot continue earlier.
func closeStep(opened weirv1.JobNodeService_OpenStepClient, end *weirv1.JobStep) {
	if opened.Send(&weirv1.StepRequest{End: end}) == nil {
		_, _ = opened.Recv() // The node closes the stream without a response.
	}
}

// open waits until the first node grants the step its number and CPUs.
func (j *Job) open(ctx context.Context, step Step) (weirv1.JobNodeService_OpenStepClient, *weirv1.StepGrant, error) {
	firstNode, err := j.node(j.ticket.Address)
	if err != nil {
		return nil, nil, err
	}
	stream, err := firstNode.OpenStep(ctx)
	if err != nil {
		return nil, nil, userError(j.ticket.Address, err)
	}
	_ = stream.Send(step.Request) // Recv reports the error.
	grant, err := stream.Recv()
	if err == nil && len(grant.Nodes) == 0 {
		step.Notef("Job %d step creation temporarily disabled, retrying (Requested nodes are busy)", j.ticket.Job)
		granted := make(chan struct{})
		var delayedGrant *weirv1.StepGrant
		var recvErr error
		go func() { // exits when the stream closes
			defer close(granted)
			delayedGrant, recvErr = stream.Recv()
		}()
		for waiting := true; waiting; {
			select {
			case <-granted:
				waiting = false
			case control := <-step.Controls:
				if slices.Contains([]string{"SIGINT", "SIGTERM", "SIGKILL", "SIGHUP", "SIGQUIT"}, control.Signal) {
					return nil, nil, ErrInterrupted
				}
			}
		}
		grant, err = delayedGrant, recvErr
		if err == nil {
			step.Notef("Step created for job %d", j.ticket.Job)
		}
	}
	if err != nil {
		return nil, nil, userError(j.ticket.Address, err)
	}
	return stream, grant, nil
}

func (j *Job) start(ctx context.Context, address string, start *weirv1.TasksStart) (weirv1.JobNodeService_RunTasksClient, error) {
	node, err := j.node(address)
	if err != nil {
		return nil, err
	}
	stream, err := node.RunTasks(ctx)
	if err != nil {
		return nil, userError(address, err)
	}
	_ = stream.Send(&weirv1.TasksInput{Start: start}) // Recv reports the error.
	return stream, nil
}

// runningStep is a step whose tasks have started. It is owned by the goroutine that calls supervise.
type runningStep struct {
	Step
	job     uint64
	grant   *weirv1.StepGrant
	streams []weirv1.JobNodeService_RunTasksClient // indexed by node
	events  chan nodeEvent
	lines   map[outputID]*LineWriter
	end     *weirv1.JobStep
	ended   map[uint32]bool // by rank
	// failures holds the ranks of failed tasks that are not reported yet, by node name and message.
	failures map[[2]string][]uint32
	// reportAt and killAt are timers for reporting failures and killing the tasks. They are nil if not scheduled.
	reportAt, killAt <-chan time.Time
}

// nodeEvent is a message from a node, or the error that ended its stream.
type nodeEvent struct {
	node   int
	output *weirv1.TasksOutput
	err    error
}

// outputID identifies the stdout or stderr of a task.
type outputID struct {
	rank     uint32
	isStderr bool
}

func (r *runningStep) receive(ctx context.Context, node int) {
	for stream, err := r.streams[node], error(nil); err == nil; {
		var output *weirv1.TasksOutput
		output, err = stream.Recv()
		select {
		case r.events <- nodeEvent{node, output, err}:
		case <-ctx.Done():
			return
		}
	}
}

// readInput returns a channel of stdin chunks. The last chunk has EndOfData set.
func readInput(ctx context.Context, from io.Reader) <-chan *weirv1.TasksInput {
	if from == nil {
		return nil
	}
	chunks := make(chan *weirv1.TasksInput)
	go func() { // A read cannot be canceled, so this goroutine may live as long as the process.
		buffer := make([]byte, inputBytes)
		for eof := false; !eof; {
			n, err := from.Read(buffer)
			eof = err != nil
			select {
			case chunks <- &weirv1.TasksInput{Data: slices.Clone(buffer[:n]), EndOfData: eof}:
			case <-ctx.Done():
				return
			}
		}
	}()
	return chunks
}

// supervise forwards input, output and signals until all tasks have exited. For flow control, it sends the next input
// chunk only after every node has acknowledged the previous one.
func (r *runningStep) supervise(ctx context.Context) {
	r.ended = make(map[uint32]bool)
	r.failures = make(map[[2]string][]uint32)
	defer r.reportFailures()
	var limit <-chan time.Time
	if r.Limit > 0 {
		limit = time.After(r.Limit)
	}
	input, unacked := readInput(ctx, r.Stdin), make(map[int]bool)
	open := make(map[int]bool)
	for node := range r.streams {
		open[node] = true
	}
	send := func(message *weirv1.TasksInput) {
		for node := range open {
			_ = r.streams[node].Send(message) // Recv reports the error.
		}
	}
	for len(open) > 0 {
		next := input
		if len(unacked) > 0 {
			next = nil
		}
		select {
		case chunk := <-next:
			send(chunk)
			maps.Copy(unacked, open)
		case control := <-r.Controls:
			send(control)
			if control.Signal == "SIGTERM" {
				r.killIn(killWait)
			}
		case <-limit:
			fmt.Fprintf(r.Stderr, "slurmstepd: error: *** STEP %d.%d ON %s CANCELLED AT %s DUE TO TIME LIMIT ***\n",
				r.job, r.grant.Number, r.grant.Nodes[0].Name, slurm.FormatTime(time.Now()))
			send(&weirv1.TasksInput{Signal: "SIGTERM"})
			r.killIn(killWait)
		case <-r.killAt:
			r.reportFailures()
			r.Notef("Terminating StepId=%d.%d", r.job, r.grant.Number)
			send(&weirv1.TasksInput{Signal: "SIGKILL"})
		case <-r.reportAt:
			r.reportFailures()
		case n := <-r.events:
			if n.err != nil || n.output.Taken {
				delete(unacked, n.node)
			}
			if n.err != nil {
				delete(open, n.node)
				r.handleStreamEnd(n.node, n.err)
			} else if !r.handleOutput(n.node, n.output) {
				send(&weirv1.TasksInput{Signal: "SIGPIPE"})
			}
		case <-ctx.Done():
			return
		}
	}
}

// killIn schedules killing all tasks after wait, unless a kill is already scheduled.
func (r *runningStep) killIn(wait time.Duration) {
	if r.killAt == nil {
		r.killAt = time.After(wait)
	}
}

// handleOutput handles a message from a node. It returns false if the output's reader has closed the pipe.
func (r *runningStep) handleOutput(node int, output *weirv1.TasksOutput) bool {
	for i, data := range [][]byte{output.Stdout, output.Stderr} {
		if len(data) == 0 {
			continue
		}
		if _, err := r.writer(outputID{output.Rank, i == 1}).Write(data); errors.Is(err, syscall.EPIPE) {
			return false
		}
	}
	if output.End != nil {
		r.finish(node, output.Rank, output.End)
	}
	return true
}

func (r *runningStep) writer(o outputID) io.Writer {
	to := r.Stdout
	if o.isStderr {
		to = r.Stderr
	}
	isSingleTask := len(r.grant.Nodes) == 1 && len(r.grant.Nodes[0].Ranks) == 1
	if !r.Start.Label && (r.Unbuffered || isSingleTask || r.Start.Terminal != nil) {
		return to
	}
	if r.lines[o] == nil {
		label := ""
		if r.Start.Label {
			label = Label(o.rank, r.grant)
		}
		r.lines[o] = NewLineWriter(to, label)
	}
	return r.lines[o]
}

// finish records the exit of a task.
func (r *runningStep) finish(node int, rank uint32, end *weirv1.JobStep) {
	r.ended[rank] = true
	for _, isStderr := range []bool{false, true} {
		if lines := r.lines[outputID{rank, isStderr}]; lines != nil {
			lines.Flush()
		}
	}
	r.end.CpuSeconds = r.end.CpuSeconds + end.CpuSeconds
	r.end.PeakMemoryBytes = max(r.end.PeakMemoryBytes, end.PeakMemoryBytes)
	nodeFailed := end.State == weirv1.JobState_JOB_STATE_NODE_FAIL
	if nodeFailed || (ExitCode(end) > ExitCode(r.end) && r.end.State != weirv1.JobState_JOB_STATE_NODE_FAIL) {
		r.end.State = end.State
		r.end.ExitCode = end.ExitCode
		r.end.Signal = end.Signal
		r.end.Nodes = append(r.end.Nodes, end.Nodes...)
	}
	if nodeFailed {
		r.killAt = time.After(0)
	}
	if ExitCode(end) != 0 {
		key := [2]string{r.grant.Nodes[node].Name, describe(end)}
		r.failures[key] = append(r.failures[key], rank)
		if r.reportAt == nil {
			r.reportAt = time.After(failureBatchWindow)
		}
		if r.KillOnBadExit {
			r.killIn(failureBatchWindow)
		}
	}
	if r.Wait > 0 {
		r.killIn(r.Wait)
	}
}

// handleStreamEnd handles the end of a node's stream. Tasks that have not exited count as a node failure, which kills
// the others.
func (r *runningStep) handleStreamEnd(node int, err error) {
	for _, rank := range r.grant.Nodes[node].Ranks {
		if !r.ended[rank] {
			r.finish(node, rank, &weirv1.JobStep{State: weirv1.JobState_JOB_STATE_NODE_FAIL, ExitCode: 1})
			if !errors.Is(err, io.EOF) {
				r.Notef("error: %v", userError(r.grant.Nodes[node].Address, err))
				err = io.EOF
			}
		}
	}
}

// describe returns Slurm's message for a task's failure.
func describe(end *weirv1.JobStep) string {
	switch {
	case end.State == weirv1.JobState_JOB_STATE_OUT_OF_MEMORY:
		return "Out Of Memory"
	case end.State == weirv1.JobState_JOB_STATE_NODE_FAIL:
		return "Node failure"
	case end.Signal > 0:
		name := syscall.Signal(end.Signal).String()
		return strings.ToUpper(name[:1]) + name[1:]
	}
	return fmt.Sprintf("Exited with exit code %d", end.ExitCode)
}

func (r *runningStep) reportFailures() {
	for _, key := range slices.SortedFunc(maps.Keys(r.failures), func(a, b [2]string) int {
		return cmp.Compare(slices.Min(r.failures[a]), slices.Min(r.failures[b]))
	}) {
		ranks, noun := slices.Sorted(slices.Values(r.failures[key])), "tasks"
		if len(ranks) == 1 {
			noun = "task"
		}
		r.Notef("error: %s: %s %s: %s", key[0], noun, slurm.FormatIndices(ranks, 0), key[1])
	}
	clear(r.failures)
	r.reportAt = nil
}
