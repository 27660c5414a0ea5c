package runs

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/runlog"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// maxLinesPerMessage keeps a message below the gRPC size limit.
const maxLinesPerMessage = 100

// pollBackoff lengthens the polling interval while there are no new lines.
var pollBackoff = backoff.Exponential{Initial: 250 * time.Millisecond, Max: 2 * time.Second}

// ReadLogs streams the logs of tasks, merged by time. They are stored below "logs/<task id>/" in the blob store.
func (h Handler) ReadLogs(request *weirv1.ReadLogsRequest, stream weirv1.Control_ReadLogsServer) error {
	ctx := stream.Context()
	c := h.newCall(ctx)
	runID, prefix, err := c.locateLogs(ctx, request)
	if err != nil {
		return err
	}
	logs := newLogMerge(c.Blobs(), prefix)
	if runID == "" {
		logs.include = c.isVisibleServingLine
	}
	var numbers map[string]uint64 // run numbers of the descendant runs, by id
	for first, attempt := true, 1; ; first, attempt = false, attempt+1 {
		// Check for completion before listing, so that the final listing misses nothing.
		complete, busy, changed := c.logState(runID)
		if request.GetTaskId() == "" {
			numbers = c.descendantRuns(ctx, runID, request.GetStep())
			logs.prefixes = logs.prefixes[:1]
			for id := range numbers {
				logs.prefixes = append(logs.prefixes, "logs/"+id+"/")
			}
		}
		if err := logs.refresh(ctx); err != nil {
			return err
		}
		if first && request.GetTail() > 0 {
			if err := logs.skipTo(ctx, int(request.Tail)); err != nil {
				return err
			}
		}
		sent, err := sendLines(ctx, logs, numbers, stream)
		if err != nil {
			return err
		}
		if complete || !request.GetFollow() {
			return nil
		}
		if sent {
			attempt = 1
		}
		next := time.Now().Add(pollBackoff.Delay(attempt))
		if !busy {
			next = time.Time{} // Nothing can be written until the run changes.
		}
		if !wait.Until(ctx, changed, next) {
			attempt = 0 // The run has changed.
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// locateLogs returns the key prefix of the requested logs and their run. runID is empty for a serving process, whose
// log never completes.
func (c *call) locateLogs(ctx context.Context, request *weirv1.ReadLogsRequest) (runID, prefix string, err error) {
	taskID := request.GetTaskId()
	if taskID != "" {
		id, err := taskid.Parse(taskID)
		if err != nil {
			return "", "", err
		}
		if id.Serves() {
			return "", "logs/" + taskID + "/", nil
		}
	}
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return "", "", err
	}
	prefix = "logs/" + run.Id + "/"
	switch {
	case taskID != "" && !strings.HasPrefix(taskID, run.Id+"/"):
		return "", "", status.Errorf(codes.InvalidArgument, "task %s does not belong to run %s", taskID, run.Id)
	case taskID != "":
		prefix = "logs/" + taskID + "/"
	case request.GetStep() != "":
		if !slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool { return s.Name == request.Step }) {
			return "", "", status.Errorf(codes.NotFound, "run %d has no step %q", run.Number, request.Step)
		}
		prefix += request.Step + "/"
	}
	return run.Id, prefix, nil
}

// deploymentAttr matches the deployment attribute in a serving process's log line, in text or JSON format.
var deploymentAttr = regexp.MustCompile(`\bdeployment(?:=|":")([^\s"]+)`)

// isVisibleServingLine reports whether a line of a serving process concerns a deployment of the caller's teams. Teams
// share these processes, and a name can pass from one team to another, so a line from before the deployment was created is
// omitted. A caller who sees all teams also gets the lines that concern no existing deployment.
func (c *call) isVisibleServingLine(line *weirv1.LogLine) bool {
	id, err := taskid.Parse(line.TaskId)
	if err != nil {
		return false
	}
	name := id.Deployment()
	if name == "" {
		if match := deploymentAttr.FindStringSubmatch(line.Text); match != nil {
			name = match[1]
		}
	}
	var created time.Time
	c.View(func(m *state.Machine) { created = stateview.CreationTime(m, name) })
	if created.IsZero() {
		return c.Teams() == nil
	}
	return !line.Time.AsTime().Before(created)
}

// descendantRuns returns the run numbers, by id, of all descendants of a step, or of all steps if step is empty.
func (c *call) descendantRuns(ctx context.Context, runID, step string) map[string]uint64 {
	numbers := make(map[string]uint64)
	if runID == "" {
		return numbers
	}
	run, err := c.runs().Find(ctx, runID)
	if err != nil {
		return numbers // The caller's own lookup reports the error.
	}
	var add func(run *weirv1.Run, step string)
	add = func(run *weirv1.Run, step string) {
		for _, s := range run.GetSteps() {
			deeper := true
			for _, child := range s.GetChildren().GetList() {
				if child.RunId == "" || (step != "" && s.Name != step) {
					continue
				}
				if loops.IsLarge(s.Children) && child.State != weirv1.RunState_RUN_STATE_FAILED {
					continue // Only the first failures stay in the window.
				}
				numbers[child.RunId] = child.Number
				if !deeper {
					continue
				}
				childRun, err := c.runs().Load(ctx, child.RunId)
				if err != nil {
					continue // It was removed with its log.
				}
				// The children of a step share one workflow, so if the first has no children, neither do the others.
				deeper = slices.ContainsFunc(childRun.Steps, func(s *weirv1.Step) bool { return s.Children != nil })
				add(childRun, "")
			}
		}
	}
	add(run, step)
	return numbers
}

// logState reports whether a run's log is complete, and whether it has processes that may be writing. The channel is
// closed when that may have changed. The log of a serving process (empty runID) is never complete.
func (c *call) logState(runID string) (complete, busy bool, changed <-chan struct{}) {
	if runID == "" {
		return false, true, nil
	}
	poll := false
	changed = c.Watch(fsm.RunTopic(runID), func(m *state.Machine) {
		busy = stateview.IsBusy(m, runID)
		if !busy {
			run, err := m.FindRun(runID)
			complete = err != nil || workflow.RunEnded(run.State)
			busy = !complete && slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool { return len(s.GetChildren().GetList()) > 0 })
			poll = busy && hasActiveLargeLoop(run)
		}
	})
	if poll {
		changed = nil // The run changes with every item.
	}
	return complete, busy, changed
}

// sendLines sends all available lines, and reports whether there were any.
func sendLines(ctx context.Context, logs *logMerge, numbers map[string]uint64, stream weirv1.Control_ReadLogsServer) (sent bool, err error) {
	var lines []*weirv1.LogLine
	for {
		line, err := logs.next(ctx)
		if err != nil {
			return sent, fmt.Errorf("read logs: %w", err)
		}
		if line != nil {
			sent = true
			if id, _, _ := strings.Cut(line.TaskId, "/"); numbers[id] > 0 {
				line.Run = numbers[id]
			}
			lines = append(lines, line)
		}
		if len(lines) == maxLinesPerMessage || (line == nil && len(lines) > 0) {
			if err := stream.Send(&weirv1.ReadLogsResponse{Lines: slices.Clone(lines)}); err != nil {
				return sent, err
			}
			lines = lines[:0]
		}
		if line == nil {
			return sent, nil
		}
	}
}

// logMerge merges the logs of several tasks by time. It holds one chunk of each task in memory.
type logMerge struct {
	store blob.Store
	// prefixes are the key prefixes to list. More may be added between calls of refresh.
	prefixes []string
	known    map[string]bool // keys of all chunks listed so far
	tasks    []*taskLog      // in discovery order, which breaks timestamp ties
	byID     map[string]*taskLog
	// include filters lines; nil includes all.
	include func(*weirv1.LogLine) bool
}

// taskLog is the unread part of one task's log.
type taskLog struct {
	id     string
	chunks []string // keys, oldest first
	lines  []*weirv1.LogLine
}

func newLogMerge(store blob.Store, prefixes ...string) *logMerge {
	return &logMerge{store: store, prefixes: prefixes, known: make(map[string]bool), byID: make(map[string]*taskLog)}
}

// refresh lists new chunks.
func (l *logMerge) refresh(ctx context.Context) error {
	var objects []blob.Object
	for _, prefix := range l.prefixes {
		found, err := l.store.List(ctx, prefix)
		if err != nil {
			return fmt.Errorf("list logs: %w", err)
		}
		objects = append(objects, found...)
	}
	for _, object := range objects {
		if l.known[object.Key] {
			continue
		}
		l.known[object.Key] = true
		id := strings.TrimPrefix(object.Key[:strings.LastIndexByte(object.Key, '/')], "logs/")
		task := l.byID[id]
		if task == nil {
			task = &taskLog{id: id}
			l.byID[id] = task
			l.tasks = append(l.tasks, task)
		}
		task.chunks = append(task.chunks, object.Key)
	}
	return nil
}

// next returns the oldest unread line, or nil if there is none.
func (l *logMerge) next(ctx context.Context) (*weirv1.LogLine, error) {
	var oldest *taskLog
	for _, task := range l.tasks {
		for len(task.lines) == 0 && len(task.chunks) > 0 {
			lines, err := l.read(ctx, task.id, task.chunks[0])
			if err != nil {
				return nil, err
			}
			task.lines, task.chunks = lines, task.chunks[1:]
		}
		if len(task.lines) > 0 && (oldest == nil || task.lines[0].Time.AsTime().Before(oldest.lines[0].Time.AsTime())) {
			oldest = task
		}
	}
	if oldest == nil {
		return nil, nil
	}
	line := oldest.lines[0]
	oldest.lines = oldest.lines[1:]
	return line, nil
}

// skipTo discards all but the last n lines.
func (l *logMerge) skipTo(ctx context.Context, n int) error {
	total := 0
	for _, task := range l.tasks {
		// The last n lines of all tasks are among the last n of each.
		var lines []*weirv1.LogLine
		for i := len(task.chunks) - 1; i >= 0 && len(lines) < n; i-- {
			chunk, err := l.read(ctx, task.id, task.chunks[i])
			if err != nil {
				return err
			}
			lines = append(chunk, lines...)
		}
		task.lines, task.chunks = lines[max(len(lines)-n, 0):], nil
		total += len(task.lines)
	}
	for ; total > n; total-- {
		if _, err := l.next(ctx); err != nil {
			return err
		}
	}
	return nil
}

// read returns the lines of a chunk.
func (l *logMerge) read(ctx context.Context, taskID, key string) ([]*weirv1.LogLine, error) {
	content, err := runlog.ReadChunk(ctx, l.store, key)
	if err != nil {
		return nil, err
	}
	lines := decodeLog(taskID, content)
	if l.include != nil {
		lines = slices.DeleteFunc(lines, func(line *weirv1.LogLine) bool { return !l.include(line) })
	}
	return lines, nil
}

// decodeLog returns the lines of a chunk as messages.
func decodeLog(taskID string, content []byte) []*weirv1.LogLine {
	decoded := runlog.Decode(content)
	lines := make([]*weirv1.LogLine, len(decoded))
	for i, line := range decoded {
		lines[i] = &weirv1.LogLine{Time: timestamppb.New(line.Time), TaskId: taskID, Stream: line.Stream, Text: line.Text}
	}
	return lines
}
