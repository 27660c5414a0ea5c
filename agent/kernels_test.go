package agent

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/plugin"
)

func TestWorkersPinKernels(t *testing.T) {
	r := &runner{
		addresses: func() []string { return nil }, authority: func() string { return "" },
		cfg: Config{Environment: []string{plugin.NativeKernels, "OPENBLAS_CORETYPE=Zen"}},
	}
	launch, err := r.prepare(t.Context(), &weirv1.TaskSpec{Role: weirv1.Role_ROLE_WORKER}, new(workdir.Dir))
	if err != nil {
		t.Fatal(err)
	}
	environment := plugin.Environment(launch.Environment, "", plugin.Capability())
	isPinned := slices.ContainsFunc(environment, func(variable string) bool { return strings.HasPrefix(variable, "OPENBLAS_CORETYPE=") })
	if !isPinned || slices.Contains(environment, "OPENBLAS_CORETYPE=Zen") {
		t.Errorf("the programs get %q", environment)
	}
}
