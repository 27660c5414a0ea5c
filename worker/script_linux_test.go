package worker_test

import (
	"encoding/json"
	"net"
	"path/filepath"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow"
)

// The script makes the assertions. The rollback returns to the step in progress, whose gradients the first worker has
// added in place, so it must ask its scripts for them again.
func TestPythonScriptsUseTheWorkersBuffers(t *testing.T) {
	const replicas, faultStep = 4, 14
	f := startForkServer(t)
	socket := filepath.Join(f.sockets, "sharing")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	encoded, err := json.Marshal(workflow.ReplicateConfig{
		Command: append(slices.Clone(f.command), "sharing"), Environment: map[string]string{"FAULT": socket},
		Replicas: replicas, Partitions: 6, CheckpointEvery: faultStep,
	})
	if err != nil {
		t.Fatal(err)
	}
	g := newGang(t, workflow.TrainConfig{Replicas: replicas, Partitions: 6})
	g.spec.Operator, g.spec.Config, g.spec.Edition = "replicate", string(encoded), uint32(edition.Newest)
	committed, missing := make(chan struct{}), g.config.Partitions+1 // The last part or the digest commits the checkpoint.
	g.onReport = func(report *weirv1.TaskReport) {
		if report.GetPart() != nil || report.GetDigest() != nil {
			missing--
			if missing == 0 {
				close(committed)
			}
		}
	}
	reached := make(chan net.Conn, 1)
	go func() {
		conn, _ := listener.Accept() // It fails only when the test has failed.
		reached <- conn
	}()
	g.begin(2, 2)
	select {
	case conn := <-reached:
		_ = listener.Close() // The fault happens once.
		<-committed
		g.replaceServer(1)
		_ = conn.Close()
	case failure := <-g.failure:
		g.failure <- failure
	}
	if got := g.wait(); got.Versions != "20" {
		t.Errorf("got %+v, want 20 steps", got)
	}
}
