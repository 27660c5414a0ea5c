package agent

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

// fakeEngine is an engine that runs tasks in the test process.
type fakeEngine struct {
	store      blob.Store
	allocation Allocation
	// rejections has the error that Submit returns for each gang name.
	rejections map[string]error

	mu      sync.Mutex // guards the fields below
	tasks   map[string]engine.TaskInfo
	cancels map[string]context.CancelFunc
	gangs   []string // the task ids of each submitted gang
	changed chan struct{}
	running sync.WaitGroup
}

func newMemStore(t *testing.T) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func newFakeEngine(t *testing.T, store blob.Store) *fakeEngine {
	l := &fakeEngine{
		store: store, allocation: Allocation{Host: "127.0.0.1", Cache: t.TempDir(), Environment: []string{"PATH=" + os.Getenv("PATH")}, Logger: slog.New(slog.DiscardHandler)},
		rejections: make(map[string]error), tasks: make(map[string]engine.TaskInfo), cancels: make(map[string]context.CancelFunc), changed: make(chan struct{}, 1),
	}
	t.Cleanup(func() {
		for _, end := range l.cancels {
			end()
		}
		l.running.Wait()
	})
	return l
}

func (e *fakeEngine) Name() string { return "lender" }

func (e *fakeEngine) Isolation() engine.Isolation { return engine.Isolation{} }

func (e *fakeEngine) Capacity(context.Context) (engine.Capacity, error) {
	return engine.Capacity{Total: &weirv1.Resources{CpuMillis: 64000, MemoryBytes: 1 << 36}, Largest: &weirv1.Resources{CpuMillis: 8000, MemoryBytes: 1 << 33}}, nil
}

func (e *fakeEngine) Submit(_ context.Context, gang engine.Gang) error {
	if err := e.rejections[gang.Name]; err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	var ids []string
	for _, task := range gang.Tasks {
		id := task.Spec.GetTaskId()
		ids = append(ids, id)
		e.tasks[id] = engine.TaskInfo{TaskID: id, State: engine.Waiting, Reason: "the queue is long"}
		if strings.Contains(id, "/waits/") {
			continue
		}
		ctx, end := context.WithCancel(context.Background())
		e.cancels[id] = end
		e.running.Go(func() {
			values, err := ReadOrders(strings.NewReader(string(task.Order)))
			if err == nil {
				if _, err = RunOrders(ctx, values[0], e.store, e.allocation); err != nil {
					RejectOrders(values[0], e.store, err, e.allocation.Logger)
				}
			}
			e.setTask(engine.TaskInfo{TaskID: id, State: engine.Gone, Exit: &weirv1.Exit{Message: fmt.Sprint("was taken: ", err), WithNode: true}})
		})
	}
	e.gangs = append(e.gangs, strings.Join(ids, " "))
	wait.Notify(e.changed)
	return nil
}

func (e *fakeEngine) setTask(seen engine.TaskInfo) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tasks[seen.TaskID] = seen
	wait.Notify(e.changed)
}

func (e *fakeEngine) Remove(_ context.Context, taskIDs ...string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, id := range taskIDs {
		if end := e.cancels[id]; end != nil {
			end()
		} else {
			delete(e.tasks, id)
		}
	}
	wait.Notify(e.changed)
	return nil
}

func (e *fakeEngine) Watch(ctx context.Context, onStatus func([]engine.TaskInfo)) error {
	for {
		e.mu.Lock()
		all := slices.Collect(maps.Values(e.tasks))
		e.mu.Unlock()
		onStatus(all)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-e.changed:
		}
	}
}

// startEngineAgent runs an agent that submits its tasks to an engine.
func startEngineAgent(t *testing.T, e engine.Engine, store blob.Store) (l *fakeLeader, stop func()) {
	t.Helper()
	l = newFakeLeader()
	a, err := New(Config{Node: "n1", Host: "127.0.0.1", Storage: "file:///srv", Engine: e}, l, store, process.Local{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := a.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return l, stop
}

// awaitExits waits for the exits of several tasks, in any order.
func (s *stream) awaitExits(t *testing.T, ids ...string) map[string]*weirv1.TaskStatus {
	t.Helper()
	found := make(map[string]*weirv1.TaskStatus)
	for len(found) < len(ids) {
		status := s.awaitReport(t, "exits", func(r *weirv1.NodeReport) bool { return r.GetStatus().GetExit() != nil }).GetStatus()
		if slices.Contains(ids, status.GetTaskId()) {
			found[status.GetTaskId()] = status
		}
	}
	return found
}

func TestEngineRunsTasks(t *testing.T) {
	t.Parallel()
	store := newMemStore(t)
	e := newFakeEngine(t, store)
	l, _ := startEngineAgent(t, e, store)
	s, hello := l.accept(t)
	if node := hello.GetNode(); node.GetEngine() != "lender" || node.GetCapacity().GetCpuMillis() != 64000 || node.GetLargest().GetCpuMillis() != 8000 || hello.GetLooksForFiles() {
		t.Errorf("hello = %v", hello)
	}
	const first, second = "r/pair/1/command/0/1", "r/pair/1/command/1/1"
	s.sendOrder(t, nil,
		commandTask(first, "sh", "-c", `echo hi; echo '{"n": 3}' > "$WEIR_OUTPUTS"`),
		commandTask(second, "sh", "-c", `echo "no luck" >&2; exit 3`))
	exits := s.awaitExits(t, first, second)
	if exit := exits[first]; exit.GetState() != weirv1.TaskState_TASK_STATE_ENDED || exit.GetOutputs()["n"] != "3" {
		t.Errorf("exit of the first task = %v", exit)
	}
	if exit := exits[second]; exit.GetState() != weirv1.TaskState_TASK_STATE_LOST || exit.GetExit().GetCode() != 3 || exit.GetExit().GetMessage() != "no luck" {
		t.Errorf("exit of the second task = %v", exit)
	}
	if log, err := store.Get(t.Context(), "logs/"+first+"/00000001.jsonl", 1<<20); err != nil || !strings.Contains(string(log), `"m":"hi"`) {
		t.Errorf("log = %s, %v", log, err)
	}
}

func TestGangThatArrivesInTwoUpdatesIsSubmittedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newMemStore(t)
		e := newFakeEngine(t, store)
		l, _ := startEngineAgent(t, e, store)
		s, _ := l.accept(t)
		const first, second = "r/waits/1/command/0/1", "r/waits/1/command/1/1"
		s.sendOrder(t, nil, commandTask(first, "true"))
		synctest.Wait()
		s.sendOrder(t, nil, commandTask(first), commandTask(second, "true"))
		s.awaitReport(t, "a wait reason", func(r *weirv1.NodeReport) bool { return r.GetWaits().GetTaskId() == second })
		e.mu.Lock()
		defer e.mu.Unlock()
		if want := []string{first + " " + second}; !slices.Equal(e.gangs, want) {
			t.Errorf("the engine got the gangs %q, want %q", e.gangs, want)
		}
	})
}

func TestEngineReasonsAreReported(t *testing.T) {
	t.Parallel()
	store := newMemStore(t)
	e := newFakeEngine(t, store)
	e.rejections["account"] = fmt.Errorf("it has %w the account", engine.ErrRefused)
	l, _ := startEngineAgent(t, e, store)
	s, _ := l.accept(t)
	const waiting, rejected, reclaimed = "r/waits/1/command/0/1", "r/account/1/command/0/1", "r/taken/1/command/0/1"
	s.sendOrder(t, nil, commandTask(rejected, "true"))
	if exit := s.exit(t, rejected).GetExit(); !exit.GetPermanent() || !strings.Contains(exit.GetMessage(), "refused the account") {
		t.Errorf("exit of the rejected task = %v", exit)
	}
	s.sendOrder(t, nil, commandTask(waiting, "true"))
	report := s.awaitReport(t, "a reason", func(r *weirv1.NodeReport) bool { return r.GetWaits().GetTaskId() == waiting })
	if report.GetWaits().GetReason() != "the queue is long" {
		t.Errorf("wait reason = %q", report.GetWaits().GetReason())
	}
	s.sendOrder(t, nil, commandTask(waiting, "true"), commandTask(reclaimed, "sleep", "1000"))
	s.awaitRunning(t, reclaimed)
	e.mu.Lock()
	end := e.cancels[reclaimed]
	e.mu.Unlock()
	end()
	if exit := s.exit(t, reclaimed).GetExit(); !exit.GetWithNode() || !strings.HasPrefix(exit.GetMessage(), "was taken") {
		t.Errorf("exit of the task whose machine was reclaimed = %v", exit)
	}
}

func TestNextAgentAdoptsEngineTasks(t *testing.T) {
	t.Parallel()
	store := newMemStore(t)
	e := newFakeEngine(t, store)
	l, stop := startEngineAgent(t, e, store)
	s, _ := l.accept(t)
	const id = "r/long/1/command/0/1"
	s.sendOrder(t, nil, commandTask(id, "sleep", "1000"))
	s.awaitRunning(t, id)
	stop()

	l, _ = startEngineAgent(t, e, store)
	s, hello := l.accept(t)
	if tasks := hello.GetTasks(); len(tasks) != 1 || tasks[0].GetTaskId() != id {
		t.Fatalf("tasks in the next agent's hello = %v", tasks)
	}
	s.sendOrder(t, nil) // the task is no longer desired
	if exit := s.exit(t, id); exit.GetState() != weirv1.TaskState_TASK_STATE_ENDED {
		t.Errorf("exit = %v", exit)
	}
}

func TestUnusableTaskDirectoryIsReported(t *testing.T) {
	t.Parallel()
	store := newMemStore(t)
	e := newFakeEngine(t, store)
	e.allocation.Directory = "/dev/null/full"
	l, _ := startEngineAgent(t, e, store)
	s, _ := l.accept(t)
	const id = "r/work/1/command/0/1"
	s.sendOrder(t, nil, commandTask(id, "true"))
	if exit := s.exit(t, id).GetExit(); exit.GetPermanent() || !strings.Contains(exit.GetMessage(), "create the task directory") {
		t.Errorf("exit = %v", exit)
	}
}
