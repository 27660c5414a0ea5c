package coordinator

import (
	"fmt"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/state"
)

// An agent receives the full list of its tasks once, and then only changes.
func TestAgentOrdersAreIncrementalOrFull(t *testing.T) {
	s := fsm.New(changefeed.New(), nil)
	index := uint64(0)
	apply := func(entry *weirv1.Entry) {
		t.Helper()
		index++
		entry.Format, entry.Time = state.Format, timestamppb.Now()
		content, err := proto.Marshal(entry)
		if err != nil {
			t.Fatal(err)
		}
		if result := s.Apply(&raft.Log{Index: index, Data: content}).(state.Result); result.Err != nil {
			t.Fatal(result.Err)
		}
	}
	apply(&weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: &weirv1.Node{Name: "n", Capacity: &weirv1.Resources{CpuMillis: 1000}}}})
	startRun := func(run string) {
		t.Helper()
		step := &weirv1.Step{
			Name: "a", Operator: "command", Config: `{"command": ["true"]}`, State: weirv1.StepState_STEP_STATE_WAITING, MaxAttempts: 1,
			Groups: []*weirv1.TaskGroup{{Role: weirv1.Role_ROLE_COMMAND, Count: 1}},
		}
		apply(&weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: &weirv1.Run{Id: run, State: weirv1.RunState_RUN_STATE_PENDING, Steps: []*weirv1.Step{step}}}})
		apply(&weirv1.Entry{Command: &weirv1.Entry_Placements{Placements: &weirv1.Placements{
			Placements: []*weirv1.Placement{{TaskId: run + "/a/1/command/0/1", Node: "n"}},
		}}})
	}
	end := func(run string) {
		t.Helper()
		apply(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: &weirv1.TaskStatus{
			TaskId: run + "/a/1/command/0/1", State: weirv1.TaskState_TASK_STATE_ENDED, Pid: 1, Exit: &weirv1.Exit{},
		}}})
	}
	l := &leaderState{Term: leader.New(t.Context(), leader.Config{}, leader.Deps{Store: s, Keyring: keyring.New("s")})}
	current := &agentOrders{leaderState: l, node: "n"}
	describe := func(o *agentOrders) string {
		order, _ := o.next()
		if order == nil {
			return "nothing"
		}
		var runs []string
		for _, spec := range order.Tasks {
			runs = append(runs, spec.TaskId[:1])
		}
		slices.Sort(runs)
		return fmt.Sprint(runs, len(order.Unwished), order.OnlyChanges, order.Confirmed)
	}
	for _, test := range []struct {
		name    string
		event   func()
		current string
	}{
		{"the first order is a full list, even if empty", func() {}, "[] 0 false []"},
		{"no change sends nothing", func() {}, "nothing"},
		{"two tasks", func() { startRun("A"); startRun("B") }, "[A B] 0 true []"},
		{"a third task", func() { startRun("C") }, "[C] 0 true []"},
		{"a task has ended", func() { end("B") }, "[] 1 true []"},
		{"an exit is confirmed", func() { current.confirmed = []string{"b"} }, "[] 0 true [b]"},
	} {
		test.event()
		if got := describe(current); got != test.current {
			t.Errorf("%s: %s, want %s", test.name, got, test.current)
		}
	}
}

func TestFullBatchOfStatusesLosesNoReport(t *testing.T) {
	const total = 2*maxStatuses + 1
	reports := make(chan recvResult[*weirv1.NodeReport], total)
	for range total {
		reports <- recvResult[*weirv1.NodeReport]{message: &weirv1.NodeReport{Report: &weirv1.NodeReport_Status{Status: new(weirv1.TaskStatus)}}}
	}
	var sizes []int
	for len(reports) > 0 {
		statuses, _ := batchStatuses(<-reports, reports)
		sizes = append(sizes, len(statuses))
	}
	if want := []int{maxStatuses, maxStatuses, 1}; !slices.Equal(sizes, want) {
		t.Errorf("got batches of %v, want %v", sizes, want)
	}
}
