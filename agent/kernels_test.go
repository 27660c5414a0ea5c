package agent

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/plugin"
)

func TestOnlyWorkersOfNewRunsPinKernels(t *testing.T) {
	r := &runner{
		addresses: func() []string { return nil }, authority: func() string { return "" },
		cfg: Config{Environment: []string{plugin.EditionVariable + "=6", "OPENBLAS_CORETYPE=Zen"}},
	}
	for edition, want := range map[uint32]bool{0: false, 5: false, 6: true} {
		launch, err := r.prepare(t.Context(), &weirv1.TaskSpec{Role: weirv1.Role_ROLE_WORKER, Edition: edition}, new(workdir.Dir))
		if err != nil {
			t.Fatal(err)
		}
		environment := plugin.Environment(launch.Environment, "", plugin.Capability())
		isPinned := slices.ContainsFunc(environment, func(variable string) bool { return strings.HasPrefix(variable, "OPENBLAS_CORETYPE=") })
		if isPinned != want {
			t.Errorf("the programs of edition %d get %q", edition, environment)
		}
	}
}
