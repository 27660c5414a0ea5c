package liveness

import (
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

func TestTimeoutGrowsWithCostOfVerdict(t *testing.T) {
	type status = stateview.TrainingStatus
	worker := stateview.TrainingTask{Role: weirv1.Role_ROLE_WORKER, Redundant: true}
	onlyWorker := stateview.TrainingTask{Role: weirv1.Role_ROLE_WORKER}
	server := stateview.TrainingTask{Role: weirv1.Role_ROLE_PS, Redundant: true}
	lastCopy := stateview.TrainingTask{Role: weirv1.Role_ROLE_PS, Redundant: true, LastCopy: true}
	slowModule := status{RunsProgram: true, Footprint: &weirv1.Footprint{StartupMs: 60_000}}
	large := status{Footprint: &weirv1.Footprint{ModelBytes: 200e6}}
	now := time.Unix(1000, 0)
	for _, c := range []struct {
		name   string
		task   stateview.TrainingTask
		status status
		ms     int64
	}{
		{"no footprint", worker, status{}, 500},
		{"a small script", worker, status{Footprint: &weirv1.Footprint{ModelBytes: 1e6, StartupMs: 1500, RestartsReplicas: true}}, 500},
		{"a worker of a large model", worker, large, 4000},
		{"a server of a large model", lastCopy, large, 4000},
		{"a server with large tables", server, status{ServerBytes: 500e6}, 10_000},
		{"a worker does not hold the tables", worker, status{ServerBytes: 500e6}, 500},
		{"a module moves without a start-up", worker, slowModule, 500},
		{"the only worker would start again", onlyWorker, slowModule, 30_000},
		{"a script would start again", worker, status{Footprint: &weirv1.Footprint{StartupMs: 10_000, RestartsReplicas: true}}, 2500},
		{"the size is unknown during start-up", server, status{RunsProgram: true}, 5000},
		{"the cost is capped", onlyWorker, status{Footprint: &weirv1.Footprint{ModelBytes: 1 << 50}}, 60_000},
	} {
		c.status.Saved = now
		if got := timeoutFor(c.task, c.status, 0, now).Milliseconds(); got != c.ms {
			t.Errorf("%s: got %d ms, want %d", c.name, got, c.ms)
		}
		if got := timeoutAfterDisconnect(c.task, c.status, 0, now); got != probeTimeout {
			t.Errorf("%s: got %v after a closed connection, want %v", c.name, got, probeTimeout)
		}
	}
}
