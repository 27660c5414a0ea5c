//lint:file-ignore ST1005 Errors have Slurm's words, which scripts look for.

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
	"github.com/weir-ml/weir/internal/slurm"
)

const (
	// inputBytes is how much input is on its way at once.
	inputBytes = 256 << 10
	// Failures of tasks that come within failurePause are told in one line.
	failurePause = 200 * time.Millisecond
	// killWait is the time between SIGTERM and SIGKILL.
	killWait = 30 * time.Second
	// outOfMemoryCode is the exit code of srun for a task that had too little.
	outOfMemoryCode = 253
)

// Step is a program that runs as several tasks.
type Step struct {
	Request *weirv1.StepRequest
	// Start is without its Step, which the first node gives.
	Start *weirv1.TasksStart
	// Stdin is read until it ends, perhaps also after Run has returned. It is nil where Start names a file.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Unbuffered passes output on at once, even if lines of several tasks mix.
	Unbuffered bool
	// KillOnBadExit ends all tasks when one fails. They also end Wait after the first, and after Limit; 0 means never.
	KillOnBadExit bool
	Wait, Limit   time.Duration
	// Controls has signals and sizes of the terminal for the tasks. A signal that ends a process also ends the wait for CPUs.
	Controls <-chan *weirv1.TasksInput
	// Notef tells the user a line, as srun does.
	Notef func(format string, args ...any)
}

// ErrInterrupted says that a step was given up before it had its CPUs.
var ErrInterrupted = errors.New("Cancelled pending job step")

// ExitCode returns that of srun for the end of a step.
func ExitCode(end *weirv1.JobStep) int {
	switch {
	case end.GetState() == weirv1.JobState_JOB_STATE_OUT_OF_MEMORY:
		return outOfMemoryCode
	case end.GetSignal() > 0:
		return 128 + int(end.Signal)
	}
	return int(end.GetExitCode())
}

// Run runs a step and returns how it ended: as the task with the highest exit code, and with the usage of all.
func (j *Job) Run(ctx context.Context, step Step) (*weirv1.JobStep, error) {
	ctx, cancel := context.WithCancel(ctx)
	var receiving sync.WaitGroup
	defer receiving.Wait()
	defer cancel()
	opened, grant, err := j.open(ctx, step)
	if err != nil {
		return nil, fmt.Errorf("Unable to create step for job %d: %w", j.ticket.Job, err)
	}
	r := &running{Step: step, job: j.ticket.Job, grant: grant, end: &weirv1.JobStep{State: weirv1.JobState_JOB_STATE_COMPLETED}, news: make(chan news), lines: make(map[outlet]*Lines)}
	start := proto.CloneOf(step.Start)
	start.Step = grant
	r.streams = make([]weirv1.JobNodeService_RunTasksClient, len(grant.Nodes))
	problems := make([]error, len(grant.Nodes))
	var starting sync.WaitGroup
	for i, node := range grant.Nodes {
		starting.Go(func() { r.streams[i], problems[i] = j.start(ctx, node.Address, start) })
	}
	if starting.Wait(); cmp.Or(problems...) != nil {
		closeStep(opened, &weirv1.JobStep{State: weirv1.JobState_JOB_STATE_NODE_FAIL, ExitCode: 1})
		return nil, fmt.Errorf("Application launch failed: %w", cmp.Or(problems...))
	}
	for i := range grant.Nodes {
		receiving.Go(func() { r.receive(ctx, i) })
	}
	r.follow(ctx)
	closeStep(opened, r.end)
	return r.end, nil
}

// closeStep tells the first node how a step has ended. It returns when the node has drawn its conclusions, so the script cannot go on before.
func closeStep(opened weirv1.JobNodeService_OpenStepClient, end *weirv1.JobStep) {
	if opened.Send(&weirv1.StepRequest{End: end}) == nil {
		_, _ = opened.Recv() // The stream ends without an answer.
	}
}

// open waits until the first node gives a step its number and its CPUs.
func (j *Job) open(ctx context.Context, step Step) (weirv1.JobNodeService_OpenStepClient, *weirv1.StepGrant, error) {
	first, err := j.node(j.ticket.Address)
	if err != nil {
		return nil, nil, err
	}
	stream, err := first.OpenStep(ctx)
	if err != nil {
		return nil, nil, plainly(j.ticket.Address, err)
	}
	_ = stream.Send(step.Request) // Recv says why it fails.
	grant, err := stream.Recv()
	if err == nil && len(grant.Nodes) == 0 {
		step.Notef("Job %d step creation temporarily disabled, retrying (Requested nodes are busy)", j.ticket.Job)
		granted := make(chan struct{})
		var later *weirv1.StepGrant
		var problem error
		go func() { // ends with the stream
			defer close(granted)
			later, problem = stream.Recv()
		}()
		for waits := true; waits; {
			select {
			case <-granted:
				waits = false
			case control := <-step.Controls:
				if slices.Contains([]string{"SIGINT", "SIGTERM", "SIGKILL", "SIGHUP", "SIGQUIT"}, control.Signal) {
					return nil, nil, ErrInterrupted
				}
			}
		}
		if grant, err = later, problem; err == nil {
			step.Notef("Step created for job %d", j.ticket.Job)
		}
	}
	if err != nil {
		return nil, nil, plainly(j.ticket.Address, err)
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
		return nil, plainly(address, err)
	}
	_ = stream.Send(&weirv1.TasksInput{Start: start}) // Recv says why it fails.
	return stream, nil
}

// running is a step whose tasks have started. The goroutine of follow owns it.
type running struct {
	Step
	job     uint64
	grant   *weirv1.StepGrant
	streams []weirv1.JobNodeService_RunTasksClient // by node; nil after its end
	news    chan news
	lines   map[outlet]*Lines
	end     *weirv1.JobStep
	ended   map[uint32]bool // by rank
	// failures are the tasks that have failed and were not told yet, by node and words.
	failures map[[2]string][]uint32
	// tellAt and killAt ring when it is time for that; nil if it never is.
	tellAt, killAt <-chan time.Time
}

// news is what a node has sent, or the end of its stream.
type news struct {
	node   int
	output *weirv1.TasksOutput
	err    error
}

// outlet is the output or the errors of a task.
type outlet struct {
	rank     uint32
	isErrors bool
}

func (r *running) receive(ctx context.Context, node int) {
	for stream, err := r.streams[node], error(nil); err == nil; {
		var output *weirv1.TasksOutput
		output, err = stream.Recv()
		select {
		case r.news <- news{node, output, err}:
		case <-ctx.Done():
			return
		}
	}
}

// readInput returns the pieces of the input. The last one says that it is.
func readInput(ctx context.Context, from io.Reader) <-chan *weirv1.TasksInput {
	if from == nil {
		return nil
	}
	pieces := make(chan *weirv1.TasksInput)
	go func() { // A read cannot be ended, so this may last as long as the process.
		buffer := make([]byte, inputBytes)
		for ended := false; !ended; {
			n, err := from.Read(buffer)
			ended = err != nil
			select {
			case pieces <- &weirv1.TasksInput{Data: slices.Clone(buffer[:n]), EndOfData: ended}:
			case <-ctx.Done():
				return
			}
		}
	}()
	return pieces
}

// follow carries input, output and signals until all tasks have ended.
func (r *running) follow(ctx context.Context) {
	r.ended, r.failures = make(map[uint32]bool), make(map[[2]string][]uint32)
	defer r.tellFailures()
	var limit <-chan time.Time
	if r.Limit > 0 {
		limit = time.After(r.Limit)
	}
	input, feeding := readInput(ctx, r.Stdin), make(map[int]bool)
	open := make(map[int]bool)
	for node := range r.streams {
		open[node] = true
	}
	send := func(message *weirv1.TasksInput) {
		for node := range open {
			_ = r.streams[node].Send(message) // Recv says why it fails.
		}
	}
	for len(open) > 0 {
		next := input
		if len(feeding) > 0 {
			next = nil
		}
		select {
		case piece := <-next:
			send(piece)
			maps.Copy(feeding, open)
		case control := <-r.Controls:
			if send(control); control.Signal == "SIGTERM" {
				r.killIn(killWait)
			}
		case <-limit:
			fmt.Fprintf(r.Stderr, "slurmstepd: error: *** STEP %d.%d ON %s CANCELLED AT %s DUE TO TIME LIMIT ***\n", r.job, r.grant.Number, r.grant.Nodes[0].Name, slurm.FormatMoment(time.Now()))
			send(&weirv1.TasksInput{Signal: "SIGTERM"})
			r.killIn(killWait)
		case <-r.killAt:
			r.tellFailures()
			r.Notef("Terminating StepId=%d.%d", r.job, r.grant.Number)
			send(&weirv1.TasksInput{Signal: "SIGKILL"})
		case <-r.tellAt:
			r.tellFailures()
		case n := <-r.news:
			if n.err != nil || n.output.Taken {
				delete(feeding, n.node)
			}
			if n.err != nil {
				delete(open, n.node)
				r.lose(n.node, n.err)
			} else if !r.take(n.node, n.output) {
				send(&weirv1.TasksInput{Signal: "SIGPIPE"})
			}
		case <-ctx.Done():
			return
		}
	}
}

// killIn lets all tasks be killed after a time, unless that is planned already.
func (r *running) killIn(wait time.Duration) {
	if r.killAt == nil {
		r.killAt = time.After(wait)
	}
}

// take handles what a node sends. It returns false if the output has no reader any more.
func (r *running) take(node int, output *weirv1.TasksOutput) bool {
	for i, data := range [][]byte{output.Stdout, output.Stderr} {
		if len(data) == 0 {
			continue
		}
		if _, err := r.writer(outlet{output.Rank, i == 1}).Write(data); errors.Is(err, syscall.EPIPE) {
			return false
		}
	}
	if output.End != nil {
		r.finish(node, output.Rank, output.End)
	}
	return true
}

func (r *running) writer(o outlet) io.Writer {
	to := r.Stdout
	if o.isErrors {
		to = r.Stderr
	}
	alone := len(r.grant.Nodes) == 1 && len(r.grant.Nodes[0].Ranks) == 1
	if !r.Start.Label && (r.Unbuffered || alone || r.Start.Terminal != nil) {
		return to
	}
	if r.lines[o] == nil {
		label := ""
		if r.Start.Label {
			label = Label(o.rank, r.grant)
		}
		r.lines[o] = NewLines(to, label)
	}
	return r.lines[o]
}

// finish takes the end of a task.
func (r *running) finish(node int, rank uint32, end *weirv1.JobStep) {
	r.ended[rank] = true
	for _, isErrors := range []bool{false, true} {
		if lines := r.lines[outlet{rank, isErrors}]; lines != nil {
			lines.Flush()
		}
	}
	r.end.CpuSeconds, r.end.PeakMemoryBytes = r.end.CpuSeconds+end.CpuSeconds, max(r.end.PeakMemoryBytes, end.PeakMemoryBytes)
	lost := end.State == weirv1.JobState_JOB_STATE_NODE_FAIL
	if lost || ExitCode(end) > ExitCode(r.end) && r.end.State != weirv1.JobState_JOB_STATE_NODE_FAIL {
		r.end.State, r.end.ExitCode, r.end.Signal, r.end.Nodes = end.State, end.ExitCode, end.Signal, append(r.end.Nodes, end.Nodes...)
	}
	if lost {
		r.killAt = time.After(0)
	}
	if ExitCode(end) != 0 {
		key := [2]string{r.grant.Nodes[node].Name, describe(end)}
		if r.failures[key] = append(r.failures[key], rank); r.tellAt == nil {
			r.tellAt = time.After(failurePause)
		}
		if r.KillOnBadExit {
			r.killIn(failurePause)
		}
	}
	if r.Wait > 0 {
		r.killIn(r.Wait)
	}
}

// lose takes the end of a node's stream. If tasks of it have not ended, the others cannot go on.
func (r *running) lose(node int, err error) {
	for _, rank := range r.grant.Nodes[node].Ranks {
		if !r.ended[rank] {
			r.finish(node, rank, &weirv1.JobStep{State: weirv1.JobState_JOB_STATE_NODE_FAIL, ExitCode: 1})
			if !errors.Is(err, io.EOF) {
				r.Notef("error: %v", plainly(r.grant.Nodes[node].Address, err))
				err = io.EOF
			}
		}
	}
}

// describe says how a task failed, in Slurm's words.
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

func (r *running) tellFailures() {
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
	r.tellAt = nil
}
