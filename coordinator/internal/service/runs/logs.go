package runs

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/fsm"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/runlog"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/workflow"
)

const (
	// maxLinesPerMessage keeps a message below the limit of the connection.
	maxLinesPerMessage = 100
	// Two looks for new lines are a pause apart, which doubles from the first to the last while there are none.
	firstFollowPause = 250 * time.Millisecond
	lastFollowPause  = 2 * time.Second
)

// ReadLogs merges what tasks wrote by time. The logs lie in the blob store, below "logs/<task id>/".
func (h Handler) ReadLogs(request *weirv1.ReadLogsRequest, stream weirv1.Control_ReadLogsServer) error {
	ctx := stream.Context()
	c := h.newCall(ctx)
	runID, prefix, err := c.locateLogs(ctx, request)
	if err != nil {
		return err
	}
	logs := newLogMerge(c.Blobs(), prefix)
	if runID == "" && c.Teams() != nil {
		logs.shows = c.isOfOwnDeployment
	}
	var numbers map[string]uint64 // of the runs that its steps have started, by id
	pause := firstFollowPause
	for first := true; ; first = false {
		// Whether the run is over is asked before the look, so that the last look misses nothing.
		over, busy, changed := c.logState(runID)
		if request.GetTaskId() == "" {
			numbers = c.startedBy(ctx, runID, request.GetStep())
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
		news, err := sendLines(ctx, logs, numbers, stream)
		if err != nil {
			return err
		}
		if over || !request.GetFollow() {
			return nil
		}
		if news {
			pause = firstFollowPause
		}
		next := time.Now().Add(pause)
		if !busy {
			next = time.Time{} // nobody writes before the run changes
		}
		if wait.Until(ctx, changed, next) {
			pause = min(2*pause, lastFollowPause)
		} else {
			pause = firstFollowPause
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// locateLogs returns the folder that a request means, and the run that writes there: none for replicas of a deployment,
// which have no end.
func (c *call) locateLogs(ctx context.Context, request *weirv1.ReadLogsRequest) (runID, prefix string, err error) {
	taskID := request.GetTaskId()
	if taskID != "" {
		id, err := state.ParseTaskID(taskID)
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

// aDeployment is how a serving process names the deployment that a line is about, as text and as JSON.
var aDeployment = regexp.MustCompile(`\bdeployment(?:=|":")([^\s"]+)`)

// isOfOwnDeployment reports whether a line of a serving process is about something that the caller's teams have: teams share such processes.
func (c *call) isOfOwnDeployment(line *weirv1.LogLine) bool {
	id, err := state.ParseTaskID(line.TaskId)
	if err != nil {
		return false
	}
	name := id.Deployment()
	if name == "" {
		if named := aDeployment.FindStringSubmatch(line.Text); named != nil {
			name = named[1]
		}
	}
	own := false
	c.View(func(m *state.Machine) { own = name != "" && len(m.Deployments(name)) > 0 })
	return own
}

// startedBy returns the runs that a step of a run has started, or all of its steps, with their numbers by id, and those that these have
// started.
func (c *call) startedBy(ctx context.Context, runID, step string) map[string]uint64 {
	numbers := make(map[string]uint64)
	if runID == "" {
		return numbers
	}
	run, err := c.runs().Find(ctx, runID)
	if err != nil {
		return numbers // whoever waits for it hears of that elsewhere
	}
	var add func(run *weirv1.Run, step string)
	add = func(run *weirv1.Run, step string) {
		for _, s := range run.GetSteps() {
			deeper := true
			for _, child := range s.GetChildren().GetList() {
				if child.RunId == "" || step != "" && s.Name != step {
					continue
				}
				numbers[child.RunId] = child.Number
				if !deeper {
					continue
				}
				inner, err := c.runs().Load(ctx, child.RunId)
				if err != nil {
					continue // It is gone, and its log with it.
				}
				// The runs of a step have one workflow. If the first one starts none, the others need no look.
				deeper = slices.ContainsFunc(inner.Steps, func(s *weirv1.Step) bool { return s.Children != nil })
				add(inner, "")
			}
		}
	}
	add(run, step)
	return numbers
}

// logState reports whether a run has ended and none of its processes is left to write anything, and whether it has processes
// now. The channel is closed when that has to be asked again. Replicas, which belong to no run, write for ever.
func (c *call) logState(runID string) (over, busy bool, changed <-chan struct{}) {
	if runID == "" {
		return false, true, nil
	}
	changed = c.Watch(fsm.RunTopic(runID), func(m *state.Machine) {
		if busy = m.Busy(runID); !busy {
			run, err := m.FindRun(runID)
			over = err != nil || workflow.RunEnded(run.State)
			busy = !over && slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool { return len(s.GetChildren().GetList()) > 0 })
		}
	})
	return over, busy, changed
}

// sendLines sends all lines that are there, and reports whether there were any.
func sendLines(ctx context.Context, logs *logMerge, numbers map[string]uint64, stream weirv1.Control_ReadLogsServer) (any bool, err error) {
	var lines []*weirv1.LogLine
	for {
		line, err := logs.next(ctx)
		if err != nil {
			return any, fmt.Errorf("read logs: %w", err)
		}
		if line != nil {
			any = true
			if id, _, _ := strings.Cut(line.TaskId, "/"); numbers[id] > 0 {
				line.Run = numbers[id]
			}
			lines = append(lines, line)
		}
		if len(lines) == maxLinesPerMessage || line == nil && len(lines) > 0 {
			if err := stream.Send(&weirv1.ReadLogsResponse{Lines: slices.Clone(lines)}); err != nil {
				return any, err
			}
			lines = lines[:0]
		}
		if line == nil {
			return any, nil
		}
	}
}

// maxLogChunkBytes bounds a chunk that is read; agents write smaller ones.
const maxLogChunkBytes = 8 << 20

// logMerge reads the logs of several tasks as one, by time. It holds one chunk of each task in memory.
type logMerge struct {
	store blob.Store
	// prefixes are the folders to look in. There can be more from one look to the next.
	prefixes []string
	known    map[string]bool // keys of all chunks that were found
	tasks    []*taskLog      // in the order in which they were found, which decides between equal times
	byID     map[string]*taskLog
	// shows chooses lines; nil for all.
	shows func(*weirv1.LogLine) bool
}

// taskLog is what is left to read of one task.
type taskLog struct {
	id     string
	chunks []string // keys, oldest first
	lines  []*weirv1.LogLine
}

func newLogMerge(store blob.Store, prefixes ...string) *logMerge {
	return &logMerge{store: store, prefixes: prefixes, known: make(map[string]bool), byID: make(map[string]*taskLog)}
}

// refresh looks for new chunks.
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

// next returns the oldest line that was not read yet, nil if there is none.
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

// skipTo leaves only the last n lines to read.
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
	content, err := l.store.Get(ctx, key, maxLogChunkBytes)
	if err != nil {
		return nil, err
	}
	lines := decodeLog(taskID, content)
	if l.shows != nil {
		lines = slices.DeleteFunc(lines, func(line *weirv1.LogLine) bool { return !l.shows(line) })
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
