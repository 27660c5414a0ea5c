package runs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runlog"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	// defaultLines and maxLines are the default and maximum number of lines in a response.
	defaultLines, maxLines = 200, 2000
	// maxHits limits the match positions in a search response.
	maxHits = 10_000
	// LogIndexBytes is the approximate memory budget of the log indexes.
	LogIndexBytes = 64 << 20
)

// ReadLogLines reads a range of lines from a run's log.
func (h Handler) ReadLogLines(ctx context.Context, request *weirv1.ReadLogLinesRequest) (*weirv1.ReadLogLinesResponse, error) {
	c := h.newCall(ctx)
	response := new(weirv1.ReadLogLinesResponse)
	return response, c.withLog(ctx, request, func(l *runLog) error {
		limit := cmp.Or(uint64(min(max(request.GetLimit(), 0), maxLines)), defaultLines)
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
		*response = weirv1.ReadLogLinesResponse{From: from, Total: l.Total, Settled: l.Settled, Over: l.complete, FirstError: l.firstError(ctx)}
		for _, line := range lines {
			response.Lines = append(response.Lines, l.message(line))
		}
		if request.GetProcesses() {
			response.Processes = l.processes()
		}
		return nil
	})
}

// SearchLog searches the lines that ReadLogLines returns for a string.
func (h Handler) SearchLog(ctx context.Context, request *weirv1.SearchLogRequest) (response *weirv1.SearchLogResponse, err error) {
	if request.GetText() == "" {
		return nil, status.Error(codes.InvalidArgument, "'text' must not be empty; specify the string to search for")
	}
	response = new(weirv1.SearchLogResponse)
	return response, h.newCall(ctx).withLog(ctx, request, func(l *runLog) (err error) {
		response.Total, response.Positions, err = l.Search(ctx, request.Text, maxHits)
		if err != nil {
			return err
		}
		response.Lines = nil // withLog may call this function twice.
		lines, err := l.ReadAt(ctx, response.Positions[:min(len(response.Positions), int(request.Lines), maxLines)])
		for _, line := range lines {
			response.Lines = append(response.Lines, l.message(line))
		}
		return err
	})
}

// logPart selects part of a run's log.
type logPart interface {
	GetRun() string
	GetStep() string
	GetAttempt() uint32
	GetTaskId() string
}

// runLog is the selected part of a run's log.
type runLog struct {
	*runlog.Selection
	call     *call
	run      *weirv1.Run
	numbers  map[string]uint64 // run numbers of the descendant runs, by id
	complete bool
}

// withLog calls f with the selected lines. If a chunk was deleted after it was indexed, it reindexes and calls f
// once more.
func (c *call) withLog(ctx context.Context, part logPart, f func(*runLog) error) error {
	run, err := c.runs().Find(ctx, part.GetRun())
	if err != nil {
		return err
	}
	if err := checkPart(run, part); err != nil {
		return err
	}
	for retried := false; ; retried = true {
		l, err := c.openLog(ctx, run, part)
		if err == nil {
			err = f(l)
		}
		if !errors.Is(err, blob.ErrNotFound) || retried {
			return err
		}
		c.logs.Forget(run.Id)
	}
}

// checkPart returns an error if the selection does not exist in the run.
func checkPart(run *weirv1.Run, part logPart) error {
	if step := part.GetStep(); step != "" && !slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool { return s.Name == step }) {
		return status.Errorf(codes.NotFound, "run %d has no step %q", run.Number, step)
	}
	if part.GetAttempt() > 0 && part.GetStep() == "" {
		return status.Error(codes.InvalidArgument, "an attempt was specified without a step; specify the step too")
	}
	return nil
}

func (c *call) openLog(ctx context.Context, run *weirv1.Run, part logPart) (*runLog, error) {
	// Check for completion before listing, so that the final listing misses nothing.
	var endedAt time.Time
	if c.logsComplete(run.Id) {
		endedAt = run.EndedAt.AsTime()
	}
	numbers := c.descendantRuns(ctx, run.Id, "")
	from := runlog.Source{Run: run.Id, Prefixes: []string{"logs/" + run.Id + "/"}, Ended: endedAt}
	for _, id := range slices.Sorted(maps.Keys(numbers)) { // Sorting keeps the order of lines with equal timestamps stable.
		from.Prefixes = append(from.Prefixes, "logs/"+id+"/")
	}
	view, err := c.logs.View(ctx, from)
	if err != nil {
		return nil, err
	}
	l := &runLog{call: c, run: run, numbers: numbers, complete: !endedAt.IsZero()}
	l.Selection = view.Select(c.taskFilter(ctx, run, part))
	return l, nil
}

// logsComplete reports whether a run has finished and all its processes have exited.
func (c *call) logsComplete(runID string) (complete bool) {
	c.View(func(m *state.Machine) {
		run, err := m.FindRun(runID)
		complete = err != nil || (workflow.RunEnded(run.State) && !stateview.IsBusy(m, runID))
	})
	return complete
}

// taskFilter returns a predicate for the tasks in the selection, or nil for the whole log.
func (c *call) taskFilter(ctx context.Context, run *weirv1.Run, part logPart) func(taskID string) bool {
	switch {
	case part.GetTaskId() != "":
		return func(taskID string) bool { return taskID == part.GetTaskId() }
	case part.GetStep() != "":
		descendants := c.descendantRuns(ctx, run.Id, part.GetStep())
		return func(taskID string) bool {
			id, err := taskid.Parse(taskID)
			if err != nil {
				return false
			}
			isOwnTask := id.Run == run.Id && id.Step == part.GetStep() && (part.GetAttempt() == 0 || id.Attempt == part.GetAttempt())
			return isOwnTask || descendants[id.Run] > 0
		}
	}
	return nil
}

// message converts a line to its API form.
func (l *runLog) message(line runlog.NumberedLine) *weirv1.NumberedLine {
	message := toNumberedLine(line.Line)
	message.Number, message.TaskId, message.Run, message.Process = line.Number, line.TaskID, l.childRunNumber(line.TaskID), uint32(line.Process)
	return message
}

func toNumberedLine(line runlog.Line) *weirv1.NumberedLine {
	return &weirv1.NumberedLine{Time: timestamppb.New(line.Time), Stream: line.Stream, Text: line.Text}
}

// childRunNumber returns the number of a task's run if that is a descendant, and 0 otherwise.
func (l *runLog) childRunNumber(taskID string) uint64 {
	id, _, _ := strings.Cut(taskID, "/")
	return l.numbers[id]
}

func (l *runLog) processes() []*weirv1.LogProcess {
	var list []*weirv1.LogProcess
	for _, p := range l.Processes() {
		process := &weirv1.LogProcess{TaskId: p.TaskID, Name: p.TaskID, Run: l.childRunNumber(p.TaskID), Lines: p.Lines}
		if id, err := taskid.Parse(p.TaskID); err == nil { // Other files keep their raw name.
			process.Step, process.Attempt, process.Name = id.Step, id.Attempt, explain.ProcessName(id.Role, id.Index)
			if id.Incarnation > 1 {
				process.Name += fmt.Sprintf(" #%d", id.Incarnation)
			}
		}
		list = append(list, process)
	}
	return list
}

// firstError returns the position of the line that explains the run's failure, or else of the first that looks like an
// error.
func (l *runLog) firstError(ctx context.Context) uint64 {
	if l.run.State == weirv1.RunState_RUN_STATE_FAILED {
		failed, _ := l.call.originOfFailure(ctx, l.run)
		if excerpt, err := l.failureExcerpt(ctx, failed); err == nil && excerpt.ErrorLine >= 0 {
			if position := l.PositionIn(excerpt.task, excerpt.first+uint64(excerpt.Lines[excerpt.ErrorLine])); position > 0 {
				return position
			}
		}
	}
	return l.FirstError()
}

// failureExcerpt is the relevant part of the last lines of a failed process.
type failureExcerpt struct {
	explain.Excerpt
	task  string
	lines []runlog.Line
	first uint64 // index of lines[0] in the log of the process
}

const (
	// excerptLines is how many final lines are searched for the cause. Up to a pipe buffer of earlier output can reach
	// the log after the error message.
	excerptLines = 4000
	// explainedLines is how many of them are shown.
	explainedLines = 12
)

// failureExcerpt reads the excerpt of the process that caused a run to fail.
func (l *runLog) failureExcerpt(ctx context.Context, failed *weirv1.Run) (failureExcerpt, error) {
	task := explain.LogTask(failed)
	lines, first, err := l.Last(ctx, task.GetId(), excerptLines)
	return excerptOf(task, lines, first), err
}

func excerptOf(task *weirv1.Task, lines []runlog.Line, first uint64) failureExcerpt {
	values := make([]explain.Line, len(lines))
	for i, line := range lines {
		values[i] = explain.Line{Text: line.Text, Stderr: line.Stream == "stderr"}
	}
	return failureExcerpt{explain.FindError(values, task.GetExit().GetMessage(), explainedLines), task.GetId(), lines, first}
}
