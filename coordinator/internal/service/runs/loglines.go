package runs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runlog"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/explain"
	"github.com/weir-ml/weir/workflow"
)

const (
	// usualLines and mostLines are how many lines an answer has by default and at most.
	usualLines, mostLines = 200, 2000
	// mostHits is how many positions of a search are told.
	mostHits = 10_000
	// LogIndexBytes is about how much memory the indices of logs take.
	LogIndexBytes = 64 << 20
)

// ReadLogLines reads a part of a run's log.
func (h Handler) ReadLogLines(ctx context.Context, request *weirv1.ReadLogLinesRequest) (*weirv1.ReadLogLinesResponse, error) {
	c := h.newCall(ctx)
	response := new(weirv1.ReadLogLinesResponse)
	return response, c.withLog(ctx, request, func(l *runLog) error {
		limit := uint64(min(max(request.GetLimit(), 0), mostLines))
		if limit == 0 {
			limit = usualLines
		}
		from := request.GetFrom()
		switch {
		case request.GetLine() > 0:
			from = l.PositionOf(request.Line)
		case from == 0:
			from = l.Total - min(l.Total, limit) + 1
		}
		lines, err := l.Read(ctx, from, int(limit))
		if err != nil {
			return err
		}
		*response = weirv1.ReadLogLinesResponse{From: from, Total: l.Total, Settled: l.Settled, Over: l.over, FirstError: l.firstError(ctx)}
		for _, line := range lines {
			response.Lines = append(response.Lines, l.message(line))
		}
		if request.GetProcesses() {
			response.Processes = l.processes()
		}
		return nil
	})
}

// SearchLog looks for a text in the lines that ReadLogLines has.
func (h Handler) SearchLog(ctx context.Context, request *weirv1.SearchLogRequest) (response *weirv1.SearchLogResponse, err error) {
	if request.GetText() == "" {
		return nil, status.Error(codes.InvalidArgument, "'text' must not be empty; specify the string to search for")
	}
	response = new(weirv1.SearchLogResponse)
	return response, h.newCall(ctx).withLog(ctx, request, func(l *runLog) (err error) {
		response.Total, response.Positions, err = l.Search(ctx, request.Text, mostHits)
		if err != nil {
			return err
		}
		response.Lines = nil // those of a look before
		lines, err := l.ReadAt(ctx, response.Positions[:min(len(response.Positions), int(request.Lines), mostLines)])
		for _, line := range lines {
			response.Lines = append(response.Lines, l.message(line))
		}
		return err
	})
}

// logPart says which lines of the log of a run are meant.
type logPart interface {
	GetRun() string
	GetStep() string
	GetAttempt() uint32
	GetTaskId() string
}

// runLog is a part of the log of a run.
type runLog struct {
	*runlog.Selection
	call    *call
	run     *weirv1.Run
	numbers map[string]uint64 // of the runs that its steps have started, by id
	over    bool
}

// withLog calls use with the lines that are meant. If some were deleted since somebody looked, it does so again without them.
func (c *call) withLog(ctx context.Context, part logPart, use func(*runLog) error) error {
	run, err := c.runs().Find(ctx, part.GetRun())
	if err != nil {
		return err
	}
	if err := hasPart(run, part); err != nil {
		return err
	}
	for again := false; ; again = true {
		l, err := c.openLog(ctx, run, part)
		if err == nil {
			err = use(l)
		}
		if !errors.Is(err, blob.ErrNotFound) || again {
			return err
		}
		c.logs.Forget(run.Id)
	}
}

// hasPart says what is wrong with a request for a part that a run does not have.
func hasPart(run *weirv1.Run, part logPart) error {
	if step := part.GetStep(); step != "" && !slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool { return s.Name == step }) {
		return status.Errorf(codes.NotFound, "run %d has no step %q", run.Number, step)
	}
	if part.GetAttempt() > 0 && part.GetStep() == "" {
		return status.Error(codes.InvalidArgument, "an attempt was specified without a step; specify the step too")
	}
	return nil
}

func (c *call) openLog(ctx context.Context, run *weirv1.Run, part logPart) (*runLog, error) {
	// Whether the run is over is asked before the look, so that the last look misses nothing.
	var ended time.Time
	if c.logsComplete(run.Id) {
		ended = run.EndedAt.AsTime()
	}
	numbers := c.startedBy(ctx, run.Id, "")
	from := runlog.Source{Run: run.Id, Prefixes: []string{"logs/" + run.Id + "/"}, Ended: ended}
	for _, id := range slices.Sorted(maps.Keys(numbers)) { // Lines of one moment have the same order again.
		from.Prefixes = append(from.Prefixes, "logs/"+id+"/")
	}
	view, err := c.logs.Look(ctx, from)
	if err != nil {
		return nil, err
	}
	l := &runLog{call: c, run: run, numbers: numbers, over: !ended.IsZero()}
	l.Selection = view.Select(c.taskFilter(ctx, run, part))
	return l, nil
}

// logsComplete reports whether a run has ended and none of its processes is left to write anything.
func (c *call) logsComplete(runID string) (silent bool) {
	c.View(func(m *state.Machine) {
		run, err := m.FindRun(runID)
		silent = err != nil || workflow.RunEnded(run.State) && !m.Busy(runID)
	})
	return silent
}

// taskFilter returns what tells the tasks of a part from others; nil for the whole log.
func (c *call) taskFilter(ctx context.Context, run *weirv1.Run, part logPart) func(taskID string) bool {
	switch {
	case part.GetTaskId() != "":
		return func(taskID string) bool { return taskID == part.GetTaskId() }
	case part.GetStep() != "":
		below := c.startedBy(ctx, run.Id, part.GetStep())
		return func(taskID string) bool {
			id, err := state.ParseTaskID(taskID)
			if err != nil {
				return false
			}
			own := id.Run == run.Id && id.Step == part.GetStep() && (part.GetAttempt() == 0 || id.Attempt == part.GetAttempt())
			return own || below[id.Run] > 0
		}
	}
	return nil
}

// message returns a line as others get it.
func (l *runLog) message(line runlog.Placed) *weirv1.NumberedLine {
	message := numbered(line.Line)
	message.Number, message.TaskId, message.Run, message.Process = line.Number, line.TaskID, l.startedRun(line.TaskID), uint32(line.Process)
	return message
}

func numbered(line runlog.Line) *weirv1.NumberedLine {
	return &weirv1.NumberedLine{Time: timestamppb.New(line.Time), Stream: line.Stream, Text: line.Text}
}

// startedRun returns the number of the run of a task if a step of this one has started it.
func (l *runLog) startedRun(taskID string) uint64 {
	id, _, _ := strings.Cut(taskID, "/")
	return l.numbers[id]
}

func (l *runLog) processes() []*weirv1.LogProcess {
	var list []*weirv1.LogProcess
	for _, p := range l.Processes() {
		process := &weirv1.LogProcess{TaskId: p.TaskID, Name: p.TaskID, Run: l.startedRun(p.TaskID), Lines: p.Lines}
		if id, err := state.ParseTaskID(p.TaskID); err == nil { // else it is somebody else's file
			process.Step, process.Attempt, process.Name = id.Step, id.Attempt, explain.Process(id.Role, id.Index)
			if id.Incarnation > 1 {
				process.Name += fmt.Sprintf(" #%d", id.Incarnation)
			}
		}
		list = append(list, process)
	}
	return list
}

// firstError returns the position of the line that tells why the run failed, or else of the first that looks like an error.
func (l *runLog) firstError(ctx context.Context) uint64 {
	if l.run.State == weirv1.RunState_RUN_STATE_FAILED {
		failed, _ := l.call.originOfFailure(ctx, l.run)
		if g, err := l.failureExcerpt(ctx, failed); err == nil && g.Guilty >= 0 {
			if position := l.PositionIn(g.task, g.first+uint64(g.Lines[g.Guilty])); position > 0 {
				return position
			}
		}
	}
	return l.FirstAlarm()
}

// failureExcerpt is what the last lines of a failed process tell.
type failureExcerpt struct {
	explain.Excerpt
	task  string
	lines []runlog.Line
	first uint64 // the first of them among those of the process
}

const (
	// excerptLines is how many of the last lines of a process may tell why it failed: what it had printed before can reach its log behind its
	// last words, as much as a pipe holds.
	excerptLines = 4000
	// explainedLines is how many of them people see.
	explainedLines = 12
)

// failureExcerpt looks into the log of the process that made a run fail.
func (l *runLog) failureExcerpt(ctx context.Context, failed *weirv1.Run) (failureExcerpt, error) {
	task := explain.Speaker(failed)
	lines, first, err := l.Last(ctx, task.GetId(), excerptLines)
	return excerptOf(task, lines, first), err
}

func excerptOf(task *weirv1.Task, lines []runlog.Line, first uint64) failureExcerpt {
	texts := make([]explain.Line, len(lines))
	for i, line := range lines {
		texts[i] = explain.Line{Text: line.Text, Stderr: line.Stream == "stderr"}
	}
	return failureExcerpt{explain.Guilty(texts, task.GetExit().GetMessage(), explainedLines), task.GetId(), lines, first}
}
