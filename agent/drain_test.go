package agent

import (
	"context"
	"os"
	"testing"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestDrainStopsCommandsAndWaitsOnlyForTraining(t *testing.T) {
	t.Parallel()
	l := newFakeLeader()
	a, err := New(Config{
		Node: "n1", Host: "127.0.0.1", Resources: &weirv1.Resources{CpuMillis: 2000, MemoryBytes: 1 << 30},
		Environment: []string{"PATH=" + os.Getenv("PATH")}, Directory: t.TempDir(),
	}, l, newFakeStore(t), process.Local{})
	if err != nil {
		t.Fatal(err)
	}
	defer background(t.Context(), func(ctx context.Context) {
		if err := a.Run(ctx); err != nil {
			t.Error(err)
		}
	})()
	s, _ := l.accept(t)
	tasks := []*weirv1.TaskSpec{
		{TaskId: "deployment/d/1/serve/0/1", Role: weirv1.Role_ROLE_SERVE},
		commandTask("r/script/1/command/0/1", "sleep", "1000"),
		{TaskId: "r/train/1/ps/0/1", Role: weirv1.Role_ROLE_PS},
	}
	for i, task := range tasks {
		s.sendOrder(t, nil, tasks[:i+1]...)
		s.awaitRunning(t, task.TaskId)
	}
	drained := make(chan struct{})
	defer background(t.Context(), func(ctx context.Context) { a.Drain(ctx); close(drained) })()
	s.awaitReport(t, "the drain", (*weirv1.NodeReport).GetStopping)
	if exit := s.exit(t, tasks[1].TaskId); !exit.GetExit().GetWithNode() {
		t.Errorf("the command's exit would count against its step: %v", exit)
	}
	select {
	case <-drained:
		t.Fatal("the drain has ended while the server is running")
	default:
	}
	if !a.hello().GetHello().GetStopping() {
		t.Error("a new leader would not learn of the drain")
	}
	s.sendOrder(t, nil, tasks[0])
	s.exit(t, tasks[2].TaskId)
	<-drained
}
