package agent_test

import (
	"testing"

	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestCPUShare(t *testing.T) {
	for _, c := range []struct {
		name         string
		role         weirv1.Role
		millis, want uint32
	}{
		{"a replica without a request gets the default", weirv1.Role_ROLE_SERVE, 0, 250},
		{"a replica with a request", weirv1.Role_ROLE_SERVE, 50, 50},
		{"a worker", weirv1.Role_ROLE_WORKER, 1500, 1500},
		{"a worker without a request", weirv1.Role_ROLE_WORKER, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := taskspec.CPUShare(&weirv1.TaskSpec{Role: c.role, Resources: &weirv1.Resources{CpuMillis: c.millis}}); got != c.want {
				t.Errorf("got %d, want %d", got, c.want)
			}
		})
	}
}
