package agent_test

import (
	"slices"
	"testing"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestThreadCountFollowsCPURequest(t *testing.T) {
	got := taskenv.WithThreads([]string{"MKL_NUM_THREADS=9"}, 2500)
	if !slices.Contains(got, "OMP_NUM_THREADS=3") {
		t.Errorf("environment for 2.5 CPUs = %q, want 3 threads", got)
	}
	if !slices.Contains(got, "MKL_NUM_THREADS=9") || slices.Contains(got, "MKL_NUM_THREADS=3") {
		t.Errorf("environment = %q, want the explicit MKL_NUM_THREADS unchanged", got)
	}
}

// A variable such as AWS_ENDPOINT_URL or LD_PRELOAD would redirect a worker, which has the cluster's credentials.
func TestSecretsDoNotConfigureWorkers(t *testing.T) {
	for role, want := range map[weirv1.Role]bool{weirv1.Role_ROLE_COMMAND: true, weirv1.Role_ROLE_WORKER: false} {
		launch := process.Launch{Spec: &weirv1.TaskSpec{Role: role, Secrets: []*weirv1.TaskSecret{{Variable: "AWS_ENDPOINT_URL", Value: []byte("value")}}}}
		hidden, err := taskenv.SecretsOf(launch.Spec)
		if err != nil {
			t.Fatal(err)
		}
		hidden.AddTo(&launch)
		if len(launch.Environment) != 1 || slices.Contains(launch.Environment, "AWS_ENDPOINT_URL=value") != want {
			t.Errorf("%v: environment %q", role, launch.Environment)
		}
	}
}
