package explain

import (
	"fmt"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestDegradedExplainsMissingCopies(t *testing.T) {
	server := func(index uint32) *weirv1.Task {
		return &weirv1.Task{Role: weirv1.Role_ROLE_PS, Index: index, Node: fmt.Sprint("n", index), State: weirv1.TaskState_TASK_STATE_RUNNING}
	}
	healthy := &weirv1.Step{
		Name: "train", State: weirv1.StepState_STEP_STATE_RUNNING, Tasks: []*weirv1.Task{server(0), server(1)},
		Assignment: &weirv1.Assignment{CopiesWanted: 2, Copies: []*weirv1.Copies{{Listed: []uint32{0, 1}}, {Listed: []uint32{1, 0}}}},
	}
	dropBackup := func(s *weirv1.Step) { s.Assignment.Copies[0].Listed = []uint32{0} }
	for name, c := range map[string]struct {
		mutate func(s *weirv1.Step)
		want   string
	}{
		"all there": {func(*weirv1.Step) {}, ""},
		"one node":  {func(s *weirv1.Step) { s.Tasks[1].Node = "n0" }, "all copies are on n0: they survive a parameter server failure, but not the loss of that node"},
		"no backup on one node": {func(s *weirv1.Step) {
			s.Tasks[1].Node = "n0"
			s.Tasks = append(s.Tasks, &weirv1.Task{Role: weirv1.Role_ROLE_WORKER, Node: "n1", State: weirv1.TaskState_TASK_STATE_RUNNING})
			s.Assignment.Servers, s.Assignment.CopiesWanted = []*weirv1.Member{{}, {}}, 1
		}, "all parameter servers are on n0, so partitions have no backup; losing a server rolls the job back to a checkpoint"},
		"scaled below its copies": {
			func(s *weirv1.Step) { s.Config = `{"copies": 3}` },
			"degraded: partitions have 2 instead of 3 copies, because each copy needs a separate parameter server; restore them with 'weir run scale --servers 3'",
		},
		"joining": {func(s *weirv1.Step) {
			dropBackup(s)
			s.Assignment.Copies[0].Joining = proto.Uint32(1)
		}, "degraded: 1 of 2 partitions have 1 instead of 2 copies, because 1 are being copied"},
		"no memory": {func(s *weirv1.Step) {
			dropBackup(s)
			s.Tasks[1].Full = true
		}, "degraded: 1 of 2 partitions have 1 instead of 2 copies, because server 1 has no memory for more copies"},
		"no node for the successor": {func(s *weirv1.Step) {
			dropBackup(s)
			s.Assignment.ShortSince = timestamppb.New(noon)
			s.Tasks[1].State = weirv1.TaskState_TASK_STATE_LOST
		}, "degraded: 1 of 2 partitions have 1 instead of 2 copies, because server 1 is waiting for a node"},
	} {
		step := proto.CloneOf(healthy)
		c.mutate(step)
		if got := Degraded(step); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
