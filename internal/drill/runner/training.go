package runner

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/apijson"
	"github.com/weir-ml/weir/internal/drill"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/login"
	"github.com/weir-ml/weir/internal/runview"
	"github.com/weir-ml/weir/workflow"
)

// minReportedGap is the shortest pause between two versions of which workers tell.
const minReportedGap = 5 * time.Millisecond

// roles are those of package fault as the coordinators know them.
var roles = map[fault.Role]weirv1.Role{fault.Server: weirv1.Role_ROLE_PS, fault.Worker: weirv1.Role_ROLE_WORKER}

// submit starts the training of the plan. Its workers tell how versions follow each other.
func (d *runner) submit(ctx context.Context, faults []*weirv1.Fault) (*weirv1.Run, string, error) {
	parameters := make([]string, 0, len(d.Plan.With))
	for name, value := range d.Plan.With {
		parameters = append(parameters, name+"="+formatParameter(value))
	}
	slices.Sort(parameters)
	file := d.Plan.Workflow
	if !filepath.IsAbs(file) {
		file = filepath.Join(filepath.Dir(d.File), file)
	}
	submission, err := client.Prepare(ctx, file, parameters)
	if err != nil {
		return nil, "", exitcode.Usagef("%s: the plan's 'workflow' or 'with' setting is invalid:\n%w", d.File, err)
	}
	step, err := d.trainingStep(submission.Workflow.Steps())
	if err != nil {
		return nil, "", err
	}
	request := submission.Request
	request.Drill, request.Fresh, request.Note = step, true, "fault drill: "+filepath.Base(d.File)
	request.Settings = make(map[string]string)
	for name, value := range d.Plan.Set {
		content, err := json.Marshal(value)
		if err != nil {
			return nil, "", err
		}
		request.Settings[name] = string(content)
	}
	request.Faults = append(faults, &weirv1.Fault{Role: weirv1.Role_ROLE_WORKER, Kind: string(fault.Tell), ForMs: uint64(minReportedGap.Milliseconds())})
	for _, f := range request.Faults {
		f.Step = step
	}
	if err := submission.Store(ctx, d.client, d.UploadProgress()); err != nil {
		return nil, "", err
	}
	response, err := d.client.SubmitRun(ctx, request)
	if status.Code(err) == codes.InvalidArgument && len(d.Plan.Set) > 0 {
		err = exitcode.Usagef("%s: the plan's 'set' overrides make the workflow invalid:\n%s", d.File, status.Convert(err).Message())
	}
	return response.GetRun(), step, err
}

// formatParameter writes a value as -p takes it.
func formatParameter(value any) string {
	if s, ok := value.(string); ok {
		return s
	}
	content, _ := json.Marshal(value) // It came from JSON.
	return string(content)
}

// trainingStep returns the name of the step that the drill is about.
func (d *runner) trainingStep(steps []*weirv1.Step) (string, error) {
	var names []string
	for _, step := range steps {
		if workflow.TraitsOf(step.GetOperator()).Trains {
			names = append(names, step.GetName())
		}
	}
	switch {
	case len(names) == 0:
		return "", exitcode.Usagef("%s: no step trains a model; a drill needs a training job, such as a train or replicate step", d.Plan.Workflow)
	case d.Plan.Step == "" && len(names) > 1:
		return "", exitcode.Usagef("%s: the workflow has several training jobs; set 'step' in the plan to one of: %s", d.Plan.Workflow, strings.Join(names, ", "))
	case d.Plan.Step != "" && !slices.Contains(names, d.Plan.Step):
		return "", exitcode.Usagef("%s: no training job named %q; use one of: %s", d.Plan.Workflow, d.Plan.Step, strings.Join(names, ", "))
	}
	return cmp.Or(d.Plan.Step, names[0]), nil
}

// trainBaseline trains without faults. Every process tells of each point that it reaches.
func (d *runner) trainBaseline(ctx context.Context) (o drill.Observation, shape drill.Shape, err error) {
	var tell []*weirv1.Fault
	for _, place := range fault.Places() {
		for _, role := range place.Roles {
			if r, ok := roles[role]; ok && (role != fault.Worker || place.Point != fault.Published) {
				tell = append(tell, &weirv1.Fault{Role: r, Kind: string(fault.Tell), Point: string(place.Point)})
			}
		}
	}
	w, err := d.follow(ctx, tell, nil)
	if err != nil {
		return o, shape, err
	}
	if w.o.Digest == "" {
		return o, shape, exitcode.Usagef("run %d: training failed even without faults: %s", w.run.GetNumber(), cmp.Or(w.run.GetFailure().GetMessage(), w.o.Failure))
	}
	if n := len(w.o.Told); n > 0 {
		d.stepTime = w.o.Told[n-1].At.Sub(w.o.Told[0].At) / time.Duration(max(w.o.Versions, 1))
	}
	if w.o.CustomLoop {
		fmt.Fprintln(d.Log, "  next_step does not apply to faults of workers and agents, because recovery then restarts your script")
	}
	shape = drill.Shape{
		Versions: w.o.Versions, Copies: w.copies(), Own: d.cluster != nil, Nodes: d.Plan.Nodes,
		Reached: map[fault.Role]map[fault.Point]uint64{
			fault.Server: {}, fault.Worker: {fault.Published: 0}, fault.Agent: {}, fault.Coordinator: {},
		},
	}
	for _, group := range runview.Step(w.run, w.step).GetGroups() {
		switch group.GetRole() {
		case weirv1.Role_ROLE_WORKER:
			shape.Workers = int(group.GetCount())
		case weirv1.Role_ROLE_PS:
			shape.Servers = int(group.GetCount())
		}
	}
	for _, reached := range w.reached {
		if _, known := shape.Reached[reached.role][reached.point]; !known {
			shape.Reached[reached.role][reached.point] = reached.version
		}
	}
	return w.o, shape, nil
}

// trainWithFaults trains while blows fall, as many as there is time for. dealt are those that processes were told of.
func (d *runner) trainWithFaults(ctx context.Context, blows []drill.Blow) (*trainingJob, []drill.Blow, error) {
	var dealt []drill.Blow
	var first []*weirv1.Fault
	if i := slices.IndexFunc(blows, func(b drill.Blow) bool { return b.First }); i >= 0 {
		for _, f := range blows[i].Faults {
			first = append(first, faultProto(f, 1))
		}
		dealt = append(dealt, blows[i])
	}
	w, err := d.follow(ctx, first, slices.DeleteFunc(slices.Clone(blows), func(b drill.Blow) bool { return b.First }))
	if err != nil {
		return nil, nil, err
	}
	return w, append(dealt, w.injected...), nil
}

// faultProto is a fault as a coordinator takes it. process is the one that is hit.
func faultProto(f drill.Fault, process uint32) *weirv1.Fault {
	return &weirv1.Fault{
		Role: roles[f.Role], Index: uint32(f.Index), Version: f.Version, Point: string(f.Point), Kind: string(f.Kind),
		ForMs: uint64(f.For.Milliseconds()), Process: process, Peer: f.Peer,
	}
}

// trainingJob is a training under observation.
type trainingJob struct {
	*runner
	run      *weirv1.Run
	step     string
	o        drill.Observation
	injected []drill.Blow
	pending  []drill.Blow
	// since is when the training reached the version of the last blow; zero before that.
	since  time.Time
	due    time.Time       // of the next one, at the earliest
	struck map[string]bool // tasks that the last blow ends
	// assignment is the newest one that was seen.
	assignment *weirv1.Assignment
	full       int // the most copies that all partitions had

	version   uint64
	healthyAt uint64    // version at which it was whole again; 0 while it is not
	moved     time.Time // when that changed
	reached   []reachedPoint
	log       []string // of its processes, each line with its time first
}

const clockTime = "15:04:05.000"

// saveLog writes what the processes and the coordinators have said to a file, for whoever looks for the cause.
func (w *trainingJob) saveLog() (path string, err error) {
	lines := slices.Clone(w.log)
	for _, event := range w.run.GetEvents() {
		lines = append(lines, event.GetTime().AsTime().Format(clockTime)+"  "+event.GetMessage())
	}
	for _, gang := range w.o.Gangs {
		lines = append(lines, fmt.Sprintf("%s  lineage %d has the copies %s", gang.At.UTC().Format(clockTime), gang.Lineage,
			strings.ReplaceAll(fmt.Sprint(gang.Copies), w.run.GetId()+"/"+w.step+"/", "")))
	}
	slices.SortStableFunc(lines, func(a, b string) int { return strings.Compare(a[:len(clockTime)], b[:len(clockTime)]) })
	file, err := os.CreateTemp("", "drill-*.log")
	if err != nil {
		return "", err
	}
	_, err = file.WriteString(strings.Join(lines, "\n") + "\n")
	return file.Name(), errors.Join(err, file.Close())
}

// stallTimeout is how long a training may make no version before the drill gives it up.
const stallTimeout = 45 * time.Second

func (w *trainingJob) isStalled() bool { return time.Since(w.moved) > stallTimeout+10*w.stepTime }

type reachedPoint struct {
	role    fault.Role
	point   fault.Point
	version uint64
}

// follow runs a training to its end, and deals a blow whenever it has recovered from the last one.
func (d *runner) follow(ctx context.Context, faults []*weirv1.Fault, blows []drill.Blow) (*trainingJob, error) {
	run, step, err := d.submit(ctx, faults)
	if err != nil {
		return nil, err
	}
	w := &trainingJob{runner: d, run: run, step: step, pending: blows, moved: time.Now(), due: time.Now().Add(d.Plan.Every() / 2)}
	defer func() {
		if w.run.GetEndedAt() == nil { // Nobody waits for it any more.
			ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), login.ConnectTimeout)
			defer cancel()
			_, _ = d.client.CancelRun(ending, &weirv1.CancelRunRequest{RequestId: rand.Text(), Run: run.GetId()})
		}
	}()
	began := time.Now()
	receiving, stop := context.WithCancel(ctx)
	defer stop()
	updates, done := make(chan *weirv1.WatchRunResponse), make(chan error, 1)
	go func() { done <- runview.Watch(receiving, d.client, run.GetId(), updates) }()
	look := time.NewTicker(time.Second)
	defer look.Stop()
	for err == nil && w.run.GetEndedAt() == nil && !w.isStalled() {
		select {
		case <-look.C:
		case update := <-updates:
			w.observe(update)
			err = w.injectNext(ctx)
		case err = <-done:
			if err == nil && w.run.GetEndedAt() == nil {
				err = errors.New("the coordinators closed the watch stream before the run finished")
			}
		}
	}
	if err != nil {
		return nil, err
	}
	w.recordOutcome()
	if d.cluster != nil {
		if err := d.cluster.awaitFaultsEnd(ctx, began); err != nil {
			return nil, err
		}
	}
	if err := w.readLogs(ctx); err != nil {
		return nil, err
	}
	if d.cluster != nil {
		for _, hit := range d.cluster.hits(began) {
			hit.Fault.Version = w.o.VersionAt(hit.At) // Agents and coordinators know none.
			w.o.Hits = append(w.o.Hits, hit)
		}
	}
	slices.SortStableFunc(w.o.Hits, func(a, b drill.Hit) int { return a.At.Compare(b.At) })
	w.o.Stalls, w.o.Pace = d.stalls.since(began), d.stepTime
	return w, nil
}

// observe takes what is new of the run.
func (w *trainingJob) observe(update *weirv1.WatchRunResponse) {
	w.run = update.GetRun()
	for _, p := range update.GetProgress() {
		if p.GetStep() == w.step {
			if w.version != p.GetVersion() {
				w.version, w.moved = p.GetVersion(), time.Now()
			}
			w.o.ETTR = cmp.Or(p.GetLedger().GetEttr(), w.o.ETTR)
		}
	}
	step := runview.Step(w.run, w.step)
	a := step.GetAssignment()
	if a == nil || proto.Equal(a, w.assignment) {
		return
	}
	at := assignedAt(w.run, a)
	if w.assignment.GetFence().GetIndex() == a.GetFence().GetIndex() { // Copies alone have changed, of which no event tells.
		at = time.Now()
	}
	w.assignment = a
	gang := drill.Gang{At: at, Lineage: a.GetLineage(), Restored: a.GetRestore().GetVersion(), Nodes: map[string]string{}, Copies: make([][]string, a.GetPartitions())}
	for _, task := range step.GetTasks() {
		gang.Nodes[task.GetId()] = task.GetNode()
	}
	for i, copies := range a.GetCopies() {
		for _, server := range copies.GetListed() {
			gang.Copies[i] = append(gang.Copies[i], a.GetServers()[server].GetTaskId())
		}
	}
	if len(a.GetCopies()) == 0 {
		for _, server := range a.GetServers() {
			for _, i := range server.GetIndices() {
				gang.Copies[i] = []string{server.GetTaskId()}
			}
		}
	}
	w.o.Gangs = append(w.o.Gangs, gang)
	w.full = max(w.full, w.copies())
}

// assignedAt returns when an assignment was decided.
func assignedAt(run *weirv1.Run, a *weirv1.Assignment) time.Time {
	for _, event := range slices.Backward(run.GetEvents()) {
		if event.GetKind() == weirv1.EventKind_EVENT_KIND_ASSIGNED && event.GetFence().GetIndex() == a.GetFence().GetIndex() {
			return event.GetTime().AsTime()
		}
	}
	return time.Now()
}

// copies returns how many copies each partition has.
func (w *trainingJob) copies() int {
	least := 0
	if len(w.o.Gangs) > 0 {
		for i, tasks := range w.o.Gangs[len(w.o.Gangs)-1].Copies {
			if i == 0 || len(tasks) < least {
				least = len(tasks)
			}
		}
	}
	return least
}

// isHealthy reports whether all places have a process that takes part, and all partitions as many copies as at the beginning.
func (w *trainingJob) isHealthy() bool {
	step := runview.Step(w.run, w.step)
	a := step.GetAssignment()
	if a == nil || w.version == 0 {
		return false
	}
	taking := map[string]bool{}
	for _, member := range append(slices.Clone(a.GetWorkers()), a.GetServers()...) {
		taking[member.GetTaskId()] = len(member.GetIndices()) > 0 || len(a.GetCopies()) > 0
	}
	for _, task := range step.GetTasks() {
		if task.GetState() != weirv1.TaskState_TASK_STATE_RUNNING || task.GetLeaving() || !taking[task.GetId()] || w.struck[task.GetId()] && time.Since(w.since) < missedAfter {
			return false
		}
	}
	for _, copies := range a.GetCopies() {
		if copies.Joining != nil || len(copies.GetListed()) < w.full {
			return false
		}
	}
	return true
}

// missedAfter is how long a process may take to reach the point at which it was told to fail. The next blow waits: the fault stays planned, and might
// take the last copy later. Points of checkpoints come once a minute at least.
const missedAfter = 90 * time.Second

// isReady reports whether the last blow is over, and it is time for the next.
func (w *trainingJob) isReady() bool {
	if len(w.injected) > 0 && w.since.IsZero() {
		last := w.injected[len(w.injected)-1]
		if w.version < last.Version() {
			return false
		}
		w.since = time.Now()
		w.due = w.since.Add(max(last.Lasts(), w.Plan.Every()))
	}
	if !w.isHealthy() {
		w.healthyAt = 0
		return false
	}
	w.healthyAt = cmp.Or(w.healthyAt, w.version)
	wentOn := len(w.injected) == 0 || w.version > w.healthyAt // It has recovered when it makes versions again.
	return wentOn && !time.Now().Before(w.due) && (w.pending[0].OnTasks() || w.version >= w.pending[0].Version())
}

// injectNext tells processes of the next blow once the training is whole.
func (w *trainingJob) injectNext(ctx context.Context) error {
	if len(w.pending) == 0 || w.run.GetEndedAt() != nil || !w.isReady() {
		return nil
	}
	blow := w.pending[0]
	request := &weirv1.PlanFaultsRequest{Run: w.run.GetId()}
	struck := map[string]bool{}
	for _, f := range blow.Faults {
		if f.Role == fault.Agent || f.Role == fault.Coordinator {
			if err := w.cluster.inject(ctx, w.client, f, runview.Step(w.run, w.step)); err != nil {
				return err
			}
			continue
		}
		for _, task := range runview.Step(w.run, w.step).GetTasks() {
			if task.GetRole() != roles[f.Role] || task.GetIndex() != uint32(f.Index) {
				continue
			}
			process := task.GetIncarnation()
			if f.Process == drill.Next {
				process++
			}
			if f.Kind.Ends() {
				struck[fmt.Sprintf("%s/%d", path.Dir(task.GetId()), process)] = true
			}
			told := faultProto(f, process)
			if told.Step = w.step; f.Process == drill.Next {
				told.Version = 0 // It begins with a version that nobody knows yet.
			}
			request.Faults = append(request.Faults, told)
		}
	}
	if len(request.GetFaults()) > 0 {
		// The training may have ended just now. Then the blow counts as missed, and the next training gets it.
		if _, err := w.client.PlanFaults(ctx, request); err != nil && status.Code(err) != codes.FailedPrecondition {
			return err
		}
	}
	w.pending, w.injected = w.pending[1:], append(w.injected, blow)
	w.since, w.struck, w.healthyAt = time.Time{}, struck, 0
	return nil
}

// recordOutcome notes how the training ended.
func (w *trainingJob) recordOutcome() {
	step := runview.Step(w.run, w.step)
	var config struct{ Mode string }
	_ = json.Unmarshal([]byte(step.GetConfig()), &config) // The mode of a training is a text.
	for _, event := range w.run.GetEvents() {
		if event.GetKind() == weirv1.EventKind_EVENT_KIND_TASK_LOST && event.GetStep() == w.step {
			w.o.Ended = append(w.o.Ended, drill.End{Task: event.GetTaskId(), At: event.GetTime().AsTime(), Message: event.GetMessage()})
		}
	}
	w.o.CustomLoop = workflow.TraitsOf(step.GetOperator()).CustomLoop
	w.o.Repeatable = config.Mode == "" || config.Mode == "sync" || config.Mode == "local"
	if w.run.GetEndedAt() == nil {
		w.o.Failure = fmt.Sprintf("stalled at step %d for %v", w.version, stallTimeout)
		return
	}
	if step.GetState() != weirv1.StepState_STEP_STATE_SUCCEEDED {
		w.o.Failure = cmp.Or(step.GetReason(), w.run.GetFailure().GetMessage(), apijson.Enum(step.GetState().Descriptor(), step.GetState().Number()))
		return
	}
	err := errors.Join(runview.DecodeOutput(step, "digest", &w.o.Digest), runview.DecodeOutput(step, "versions", &w.o.Versions))
	if !w.o.Repeatable { // Only the asynchronous modes lose updates, and a custom loop has no such output.
		err = errors.Join(err, runview.DecodeOutput(step, "lost", &w.o.Undone))
	}
	if err != nil {
		w.o.Failure = err.Error()
	}
}

// lines returns what the processes of the training have written. A blow may still hit the leader that tells it: then the next one is asked.
func (w *trainingJob) lines(ctx context.Context) (lines []*weirv1.LogLine, err error) {
	request := &weirv1.ReadLogsRequest{
		Run: w.run.GetId(), Step: w.step,
		Follow: w.run.GetEndedAt() != nil, // until its processes have ended too, and their last lines are stored
	}
	for began := time.Now(); ; lines = nil {
		stream, err := w.client.ReadLogs(ctx, request)
		for err == nil {
			var response *weirv1.ReadLogsResponse
			response, err = stream.Recv()
			lines = append(lines, response.GetLines()...)
		}
		if err == io.EOF {
			return lines, nil
		}
		if status.Code(err) != codes.Unavailable || ctx.Err() != nil || time.Since(began) > stallTimeout {
			return nil, err
		}
	}
}

// readLogs finds what the processes of the training have told.
func (w *trainingJob) readLogs(ctx context.Context) error {
	lines, err := w.lines(ctx)
	if err != nil {
		return err
	}
	for _, line := range lines {
		w.log = append(w.log, fmt.Sprintf("%s  %s  %s", line.GetTime().AsTime().Format(clockTime), runview.TaskName(line), line.GetText()))
		if count, ok := fault.ParseCount(line.GetText()); ok {
			w.o.Count = count
		}
		h, ok := fault.ParseHappened(line.GetText())
		if !ok {
			continue
		}
		role, index := parseTaskID(line.GetTaskId())
		switch {
		case h.Fault.Kind != fault.Tell:
			h.Fault.Version = h.Version // So people can plan the same again.
			w.o.Hits = append(w.o.Hits, drill.Hit{Fault: drill.Fault{Role: role, Index: index, Fault: h.Fault}, At: h.At, Task: line.GetTaskId()})
		case h.Fault.For == 0:
			w.reached = append(w.reached, reachedPoint{role, h.Fault.Point, h.Version})
		default:
			w.o.Told = append(w.o.Told, drill.Told{Task: line.GetTaskId(), Happened: h})
		}
	}
	slices.SortStableFunc(w.o.Told, func(a, b drill.Told) int { return a.At.Compare(b.At) })
	return nil
}

// parseTaskID reads role and index from the id of a task: "<run>/<step>/<attempt>/<role>/<index>/<incarnation>".
func parseTaskID(id string) (fault.Role, int) {
	parts := strings.Split(id, "/")
	if len(parts) < 6 {
		return "", 0
	}
	index, _ := strconv.Atoi(parts[len(parts)-2]) // The coordinators make ids.
	return fault.Role(parts[len(parts)-3]), index
}
