package state_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
)

// log applies entries to a machine, one second apart.
type log struct {
	*state.Machine
	index uint64
	now   time.Time
	// format is the format of the entries. 0 means the newest.
	format uint32
	// copies makes all processes of training jobs support replication.
	copies bool
	// skipChecks leaves deploy steps waiting for the leader's check.
	skipChecks bool
	// lagging leaves deploy steps waiting for the gateways.
	lagging bool
	// follower, if not nil, applies the same entries.
	follower *state.Machine
}

func newLog() *log { return &log{Machine: state.New(), now: time.Unix(0, 0).UTC()} }

func (l *log) apply(entry *weirv1.Entry) state.Result {
	l.index++
	l.now = l.now.Add(time.Second)
	entry.Format = cmp.Or(l.format, state.Format)
	entry.Time = timestamppb.New(l.now)
	if hello := entry.GetTaskJoined(); hello != nil {
		hello.Copies = l.copies
	}
	if l.follower != nil {
		l.follower.Apply(l.index, proto.CloneOf(entry))
	}
	result := l.Apply(l.index, proto.CloneOf(entry))
	if checks := l.DeployChecks(); len(checks) > 0 && !l.skipChecks {
		result.Events = append(result.Events, l.apply(approveChecks(checks)).Events...)
	}
	if steps := l.Switching(); len(steps) > 0 && !l.lagging {
		result.Events = append(result.Events, l.apply(deployEntry("", steps...)).Events...)
	}
	return result
}

// approveChecks returns the entry with which the leader approves deploy checks.
func approveChecks(checks []deploy.Check) *weirv1.Entry {
	deploys := new(weirv1.Deploys)
	for _, check := range checks {
		deploys.Deployments = append(deploys.Deployments, &weirv1.Deploying{
			RunId: check.RunID, Step: check.Step, Attempt: check.Attempt, Compared: check.Current.GetDigest(), Secret: []byte("secret"),
		})
	}
	return &weirv1.Entry{Command: &weirv1.Entry_Deploys{Deploys: deploys}}
}

// mustApply applies an entry and fails the test if it is rejected.
func (l *log) mustApply(t testing.TB, entry *weirv1.Entry) {
	t.Helper()
	if result := l.apply(entry); result.Err != nil {
		t.Fatalf("%v: %v", entry, result.Err)
	}
}

// place places every waiting gang that fits.
func (l *log) place(t testing.TB) {
	t.Helper()
	gangs, _ := l.Waiting(l.now.Add(time.Second))
	if plan := schedule.PlaceOnFree(l.SchedulableNodes(), gangs); len(plan.Placements) > 0 {
		l.mustApply(t, placements(plan.Placements...))
	}
}

func (l *log) run(t testing.TB, id string) *weirv1.Run {
	t.Helper()
	run, err := l.FindRun(id)
	if err != nil {
		t.Fatal(err)
	}
	return run
}

// retry returns an entry that retries a run with its original steps.
func retry(id, step string, runs []*weirv1.Run) *weirv1.Entry {
	retry := &weirv1.RunRetry{RunId: id, Step: step}
	for _, run := range runs {
		if run.Id != id {
			continue
		}
		for _, old := range run.Steps {
			retry.Steps = append(retry.Steps, &weirv1.Step{
				Name: old.Name, Operator: old.Operator, Config: old.Config, Needs: old.Needs, Groups: old.Groups,
				State: weirv1.StepState_STEP_STATE_WAITING, MaxAttempts: 1, MaxRestarts: old.MaxRestarts,
			})
		}
	}
	return &weirv1.Entry{Command: &weirv1.Entry_Retry{Retry: retry}}
}

func placements(p ...*weirv1.Placement) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Placements{Placements: &weirv1.Placements{Placements: p}}}
}

func nodeJoined(name string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: &weirv1.Node{
		Name: name, Capacity: &weirv1.Resources{CpuMillis: 4000, MemoryBytes: 4 << 30},
	}}}
}

func nodeLost(name string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_NodeLost{NodeLost: &weirv1.NodeLost{Name: name, Reason: "test"}}}
}

func taskStatus(id string, to weirv1.TaskState, exit *weirv1.Exit, outputs map[string]string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: &weirv1.TaskStatus{
		TaskId: id, State: to, Pid: 7, Exit: exit, Outputs: outputs,
	}}}
}

func taskJoined(id, address string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_TaskJoined{TaskJoined: &weirv1.TaskHello{TaskId: id, Address: address, CpuClass: "avx2"}}}
}

func scale(runID string, workers, servers uint32) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Scale{Scale: &weirv1.RunScale{RunId: runID, Workers: workers, Servers: servers}}}
}

func outputs(id string, values map[string]string) *weirv1.Entry {
	return deliveryEntry(&weirv1.TaskDelivery{TaskId: id, Delivery: &weirv1.TaskDelivery_Outputs{Outputs: &weirv1.TaskOutputs{Outputs: values}}})
}

func servingEntry(id string, version uint64, message string) *weirv1.Entry {
	return deliveryEntry(&weirv1.TaskDelivery{TaskId: id, Delivery: &weirv1.TaskDelivery_Serving{
		Serving: &weirv1.ServingStatus{Version: version, Error: message},
	}})
}

func deliveryEntry(d *weirv1.TaskDelivery) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Delivery{Delivery: d}}
}

func submit(id string, steps ...*weirv1.Step) *weirv1.Entry {
	for _, step := range steps {
		step.State = weirv1.StepState_STEP_STATE_WAITING
		step.MaxAttempts = max(step.MaxAttempts, 1)
	}
	return &weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: &weirv1.Run{
		Id: id, State: weirv1.RunState_RUN_STATE_PENDING, Steps: steps,
	}}}
}

func group(role weirv1.Role, count uint32) *weirv1.TaskGroup {
	return &weirv1.TaskGroup{Role: role, Count: count, Resources: &weirv1.Resources{CpuMillis: 500, MemoryBytes: 1 << 28}}
}

func commandStep(name string, needs ...string) *weirv1.Step {
	return &weirv1.Step{
		Name: name, Operator: "command", Config: `{"command": ["true"]}`, Needs: needs,
		Groups: []*weirv1.TaskGroup{group(weirv1.Role_ROLE_COMMAND, 1)},
	}
}

func trainStep(restarts uint32) *weirv1.Step {
	return &weirv1.Step{
		Name: "train", Operator: "train", Config: `{"replicas": 4, "partitions": 6}`, MaxRestarts: restarts, MaxAttempts: 2,
		Groups: []*weirv1.TaskGroup{group(weirv1.Role_ROLE_WORKER, 2), group(weirv1.Role_ROLE_PS, 2)},
	}
}

func exportStep() *weirv1.Step {
	return &weirv1.Step{Name: "export", Operator: "export", Config: `{}`, Groups: []*weirv1.TaskGroup{group(weirv1.Role_ROLE_WORKER, 1)}}
}

func deployStep() *weirv1.Step {
	return &weirv1.Step{Name: "deploy", Operator: "deploy", Config: `{"model": "${steps.export.model}", "name": "d"}`, Needs: []string{"export"}}
}

// random draws an entry that may refer to existing or missing objects.
func random(t *rapid.T, l *log) *weirv1.Entry {
	runID := rapid.SampledFrom([]string{"A", "B", "C", "deployment", ""}).Draw(t, "run")
	nodeName := rapid.SampledFrom([]string{"n1", "n2", ""}).Draw(t, "node")
	taskID := rapid.SampledFrom([]string{"", "A/train/1/ps/0/1", "x/y/1/worker/0/1", "deployment/d/1/serve/0/1"}).Draw(t, "task")
	if specs := stateview.Desired(l.Machine); len(specs) > 0 && rapid.IntRange(0, 9).Draw(t, "known") > 0 {
		taskID = rapid.SampledFrom(specs).Draw(t, "desired").TaskId
	}
	values := rapid.SampledFrom([]map[string]string{
		nil, {"x": "1"}, {"model": `{"name": "m", "prefix": "models/m/1"}`}, {"model": "nonsense"},
	}).Draw(t, "outputs")
	number := rapid.Uint64Range(0, 4).Draw(t, "number")
	// Entries that advance runs are drawn more often than those that end them.
	kinds := []func() *weirv1.Entry{
		func() *weirv1.Entry { return submit(runID, commandStep("first"), commandStep("second", "first")) },
		func() *weirv1.Entry { return submit(runID, trainStep(uint32(number))) },
		func() *weirv1.Entry { return submit(runID, exportStep(), deployStep()) },
		func() *weirv1.Entry {
			return &weirv1.Entry{Command: &weirv1.Entry_Reservation{Reservation: &weirv1.Reservation{
				Deployment: "d", RunId: runID, Resources: &weirv1.Resources{CpuMillis: uint32(number)},
			}}}
		},
		func() *weirv1.Entry { return &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: runID}} },
		func() *weirv1.Entry {
			return retry(runID, rapid.SampledFrom([]string{"", "first", "export"}).Draw(t, "step"), stateview.Runs(l.Machine, 100))
		},
		func() *weirv1.Entry {
			return scale(runID, uint32(number), uint32(rapid.IntRange(0, 7).Draw(t, "servers")))
		},
		func() *weirv1.Entry {
			return preemption(&weirv1.Preemption{RunId: runID, Step: "train", Attempt: 1}, nil, &weirv1.Preemption{RunId: runID, Step: "train", Attempt: 1, TaskId: taskID})
		},
		func() *weirv1.Entry { return yieldEntry(taskID, number) },
		func() *weirv1.Entry { return randomNamed(t, l, number) },
		func() *weirv1.Entry { return randomRollout(t, l, number) },
		func() *weirv1.Entry { return randomPool(t, nodeName, number) },
		func() *weirv1.Entry { return randomPool(t, nodeName, number) },
		func() *weirv1.Entry { return nodeJoined(nodeName) },
		func() *weirv1.Entry { return nodeLost(nodeName) },
		func() *weirv1.Entry { return placements(&weirv1.Placement{TaskId: taskID, Node: nodeName}) },
		func() *weirv1.Entry {
			exit := &weirv1.Exit{Code: int32(number), Permanent: number == 4}
			return taskStatus(taskID, weirv1.TaskState(rapid.IntRange(0, 5).Draw(t, "state")), exit, values)
		},
		func() *weirv1.Entry {
			return servingEntry(taskID, number, rapid.SampledFrom([]string{"", "broken"}).Draw(t, "error"))
		},
		func() *weirv1.Entry {
			return &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{
				Training: runID + "/train", Version: number, Manifest: fmt.Sprint("m", number),
			}}}
		},
		func() *weirv1.Entry {
			failure := &weirv1.TrainingFailure{Training: runID + "/train", Message: "test"}
			return &weirv1.Entry{Command: &weirv1.Entry_TrainingFailure{TrainingFailure: failure}}
		},
		func() *weirv1.Entry {
			return &weirv1.Entry{Command: &weirv1.Entry_DeleteDeployment{DeleteDeployment: "d"}}
		},
		func() *weirv1.Entry { return outputs(taskID, values) },
		func() *weirv1.Entry {
			report := &weirv1.CopyReport{Training: runID + "/train", Lineage: 1, Partition: uint32(number), TaskId: taskID, Full: number == 1}
			for _, run := range stateview.Runs(l.Machine, 100) {
				if a := run.Steps[0].Assignment; run.Id == runID && len(a.GetCopies()) > int(number) {
					report.Lineage, report.Fence = a.Lineage, a.Copies[number].Fence
				}
			}
			report.Lost = rapid.SampledFrom([]string{"", "test"}).Draw(t, "lost")
			return &weirv1.Entry{Command: &weirv1.Entry_Copy{Copy: report}}
		},
	}
	for range 5 {
		kinds = append(kinds, func() *weirv1.Entry {
			gangs, _ := l.Waiting(l.now.Add(time.Duration(number) * time.Second))
			return placements(schedule.PlaceOnFree(l.SchedulableNodes(), gangs).Placements...)
		}, func() *weirv1.Entry {
			return taskJoined(taskID, rapid.SampledFrom([]string{"h:1", "h:2", ""}).Draw(t, "address"))
		}, func() *weirv1.Entry { return servingEntry(taskID, 1, "") }, func() *weirv1.Entry { return approveChecks(l.DeployChecks()) })
	}
	entry := rapid.SampledFrom(kinds).Draw(t, "kind")()
	if number == 0 {
		entry.RequestId = rapid.SampledFrom([]string{"one", "two"}).Draw(t, "request")
	}
	return entry
}

// For any log, nothing panics, final states never change, and coordinators compute the same state whether they start
// from the beginning or from a snapshot.
func TestStateIsAFunctionOfTheLog(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := newLog()
		l.copies = rapid.Bool().Draw(t, "copies")
		l.skipChecks, l.lagging = true, true // The leader's follow-up entries are drawn like all others, so every machine gets them.
		follower, restored := state.New(), state.New()
		ended := make(map[string]string)
		entries := []*weirv1.Entry{
			nodeJoined("n1"), nodeJoined("n2"), submit("A", trainStep(2)), submit("B", exportStep(), deployStep()),
		}
		snapshotAt := rapid.IntRange(0, 80).Draw(t, "snapshot")
		for i := range rapid.IntRange(1, 80).Draw(t, "length") {
			entry := random(t, l)
			if i < len(entries) {
				entry = entries[i]
			}
			if l.apply(entry).Err == nil && entry.GetRetry() != nil {
				maps.DeleteFunc(ended, func(key, _ string) bool {
					run, rest, _ := strings.Cut(key, "/")
					return run == entry.GetRetry().RunId && !strings.Contains(rest, "/") // A retry reopens the run and its steps, but not its tasks.
				})
			}
			follower.Apply(l.index, proto.CloneOf(entry))
			restored.Apply(l.index, proto.CloneOf(entry))
			if i == snapshotAt {
				restored = restore(t, l)
			}
			checkFinalStates(t, l, ended)
			checkCapacity(t, l)
		}
		want := snapshot(t, l.Machine)
		if !bytes.Equal(snapshot(t, follower), want) || !bytes.Equal(snapshot(t, restored), want) {
			t.Fatalf("coordinators with the same log differ after entry %d", l.index)
		}
	})
}

func snapshot(t *rapid.T, m *state.Machine) []byte {
	content, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// restore returns a machine that is restored from a snapshot of l.
func restore(t *rapid.T, l *log) *state.Machine {
	restored := state.New()
	if err := restored.Restore(bytes.NewReader(snapshot(t, l.Machine))); err != nil {
		t.Fatal(err)
	}
	return restored
}

// checkFinalStates checks that finished runs, steps and tasks never change state again.
func checkFinalStates(t *rapid.T, l *log, ended map[string]string) {
	final := func(key string, state fmt.Stringer) {
		if before, ok := ended[key]; ok && before != state.String() {
			t.Fatalf("%s was %s and is %v", key, before, state)
		}
		ended[key] = state.String()
	}
	for _, run := range stateview.Runs(l.Machine, 100) {
		if workflow.RunEnded(run.State) {
			final(run.Id, run.State)
		}
		for _, step := range run.Steps {
			if workflow.StepEnded(step.State) {
				final(run.Id+"/"+step.Name, step.State)
			} else if workflow.RunEnded(run.State) {
				t.Fatalf("run %s is %v, its step %s %v", run.Id, run.State, step.Name, step.State)
			}
			for _, task := range step.Tasks {
				if task.State == weirv1.TaskState_TASK_STATE_ENDED || task.State == weirv1.TaskState_TASK_STATE_LOST {
					final(task.Id, task.State)
				}
			}
		}
	}
}

func checkCapacity(t *rapid.T, l *log) {
	for _, node := range l.Nodes() {
		if node.Used.MemoryBytes > node.Capacity.MemoryBytes || node.Used.CpuMillis > node.Capacity.CpuMillis {
			t.Fatalf("node %s is overcommitted: %v", node.Name, node)
		}
	}
}

func TestUnknownEntriesAreRefused(t *testing.T) {
	m := state.New()
	for i, entry := range []*weirv1.Entry{nil, {}, {Format: 1}, {Format: state.Format}} {
		if result := m.Apply(uint64(i+1), entry); !errors.Is(result.Err, rules.ErrInvalid) {
			t.Errorf("%v: %v", entry, result.Err)
		}
	}
}
