package fsm

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// largeJob is a training job with one process per node. After each entry, it reads what the woken task streams and
// agent streams of a leader read.
type largeJob struct {
	testing.TB
	store   *Store
	placed  []*weirv1.Placement
	sent    map[string]stateview.Task // by the id of a joined task
	changed <-chan struct{}
	// assignments and checkpoints count the orders that the task streams would send.
	assignments, checkpoints int
}

// newLargeJob submits a job with one server per ten workers, and plans its placement.
func newLargeJob(t testing.TB, workers int) *largeJob {
	j := &largeJob{TB: t, store: New(changefeed.New(), nil), sent: make(map[string]stateview.Task)}
	servers, size := workers/10, &weirv1.Resources{CpuMillis: 8000, MemoryBytes: 8 << 30}
	for i := range workers + servers {
		j.apply(&weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: &weirv1.Node{Name: fmt.Sprint("n", i), Capacity: size}}})
	}
	j.apply(&weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: &weirv1.Run{Id: "A", State: weirv1.RunState_RUN_STATE_PENDING, Steps: []*weirv1.Step{{
		Name: "train", Operator: "train", State: weirv1.StepState_STEP_STATE_WAITING, MaxAttempts: 1, MaxRestarts: 10,
		Config: fmt.Sprintf(`{"replicas": %d, "partitions": %d}`, workers, 3*servers),
		Groups: []*weirv1.TaskGroup{
			{Role: weirv1.Role_ROLE_WORKER, Count: uint32(workers), Resources: size}, {Role: weirv1.Role_ROLE_PS, Count: uint32(servers), Resources: size},
		},
	}}}}})
	gangs, _ := j.store.machine.Waiting(time.Now())
	j.placed = schedule.PlaceOnFree(j.store.machine.SchedulableNodes(), gangs).Placements
	return j
}

func (j *largeJob) apply(entry *weirv1.Entry) {
	m := j.store.machine
	entry.Format, entry.Time = state.Format, timestamppb.Now()
	content, err := proto.Marshal(entry)
	if err == nil {
		err = j.store.Apply(&raft.Log{Index: m.Index() + 1, Data: content}).(state.Result).Err
	}
	if err != nil {
		j.Fatal(err)
	}
	for node := range m.Changes().Nodes {
		m.DesiredTaskIDs(node)
	}
	if hello := entry.GetTaskJoined(); hello != nil {
		defer j.sendUpdates(hello.TaskId)
	}
	select {
	case <-j.changed:
		for id := range j.sent {
			j.sendUpdates(id)
		}
	default:
	}
}

func (j *largeJob) sendUpdates(id string) {
	j.changed = j.store.Watch(TaskTopic(id), func(m *state.Machine) {
		sent, read := j.sent[id], stateview.TaskUpdates
		if _, known := j.sent[id]; !known {
			read = stateview.TaskOf
		}
		current, _ := read(m, id) // A lost task gets nothing.
		if current.Assignment != nil && !proto.Equal(current.Assignment.Fence, sent.Assignment.GetFence()) {
			j.assignments++
		}
		if !proto.Equal(current.Checkpoint, sent.Checkpoint) {
			j.checkpoints++
		}
		j.sent[id] = current
	})
}

func (j *largeJob) place() {
	j.apply(&weirv1.Entry{Command: &weirv1.Entry_Placements{Placements: &weirv1.Placements{Placements: j.placed}}})
}

// join commits two entries per task, in random order: its agent reports that it is running, and it joins.
func (j *largeJob) join() {
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(len(j.placed)) {
		id := j.placed[i].TaskId
		j.apply(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: &weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_RUNNING}}})
		j.apply(&weirv1.Entry{Command: &weirv1.Entry_TaskJoined{TaskJoined: &weirv1.TaskHello{TaskId: id, Address: "host:7100", Copies: true}}})
	}
	j.want("first assignments", j.assignments, len(j.placed))
}

func (j *largeJob) checkpoint() {
	j.apply(&weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{Training: "A/train", Lineage: 1, Version: 100, Manifest: "m"}}})
	j.want("checkpoints", j.checkpoints, len(j.placed))
	j.want("assignments", j.assignments, len(j.placed))
}

func (j *largeJob) loseWorker() {
	j.apply(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: &weirv1.TaskStatus{
		TaskId: "A/train/1/worker/3/1", State: weirv1.TaskState_TASK_STATE_LOST, Exit: &weirv1.Exit{Signal: "SIGKILL"},
	}}})
	j.want("assignments", j.assignments, 2*len(j.placed)-1)
}

func (j *largeJob) want(orders string, got, want int) {
	if got != want {
		j.Fatalf("the task streams have sent %d %s, want %d", got, orders, want)
	}
}

var largeJobPhases = []struct {
	name string
	run  func(*largeJob)
}{{"placement", (*largeJob).place}, {"joins", (*largeJob).join}, {"checkpoint", (*largeJob).checkpoint}, {"loss", (*largeJob).loseWorker}}

// Ten times the workers allocate at most 15 times as much (K6).
func TestLeaderWorkIsLinearInJobSize(t *testing.T) {
	small, large := newLargeJob(t, 100), newLargeJob(t, 1000)
	for _, phase := range largeJobPhases {
		allocations := func(j *largeJob) uint64 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			phase.run(j)
			runtime.ReadMemStats(&after)
			return after.Mallocs - before.Mallocs
		}
		if few, many := allocations(small), allocations(large); many > 15*few {
			t.Errorf("%s: %d allocations with 100 workers, but %d with 1,000", phase.name, few, many)
		}
	}
}

// BenchmarkLargeJob reports the CPU time of each phase of a job, including garbage collection.
func BenchmarkLargeJob(b *testing.B) {
	cpuTime := func() time.Duration {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			b.Fatal(err)
		}
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	for _, workers := range []int{100, 1000, 10_000} {
		b.Run(fmt.Sprint("workers=", workers), func(b *testing.B) {
			spent := make([]time.Duration, len(largeJobPhases))
			for b.Loop() {
				j := newLargeJob(b, workers)
				for i, phase := range largeJobPhases {
					start := cpuTime()
					phase.run(j)
					spent[i] += cpuTime() - start
				}
			}
			for i, phase := range largeJobPhases {
				b.ReportMetric(spent[i].Seconds()*1000/float64(b.N), phase.name+"-ms")
			}
		})
	}
}
