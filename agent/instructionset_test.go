package agent

import (
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/plugin"
)

func TestInstructionSetReachesWorkersAndCommands(t *testing.T) {
	variablesOf := func(role weirv1.Role, instructionSet string) ([]string, error) {
		config := `{"instruction_set": "` + instructionSet + `"}`
		return instructionSetVariables(&weirv1.TaskSpec{Role: role, Config: config, Environment: map[string]string{"MKL_CBWR": "AUTO"}})
	}
	got, err := variablesOf(weirv1.Role_ROLE_WORKER, "portable")
	mayFork := plugin.Capability() == "default"
	if err != nil || !slices.Contains(got, plugin.CapabilityVariable+"=default") || slices.Contains(got, "WEIR_PARENT=") == mayFork {
		t.Errorf("a worker gets %q, %v", got, err)
	}
	got, err = variablesOf(weirv1.Role_ROLE_COMMAND, "portable")
	if err != nil || !slices.Contains(got, "ATEN_CPU_CAPABILITY=default") || slices.Contains(got, "MKL_CBWR=COMPATIBLE") {
		t.Errorf("a command that sets MKL_CBWR gets %q, %v", got, err)
	}
	if got, err := variablesOf(weirv1.Role_ROLE_COMMAND, ""); got != nil || err != nil {
		t.Errorf("a command without the setting gets %q, %v", got, err)
	}
	for role, isRefused := range map[weirv1.Role]bool{weirv1.Role_ROLE_WORKER: true, weirv1.Role_ROLE_PS: false} {
		if _, err := variablesOf(role, "avx1024"); (err != nil) != isRefused {
			t.Errorf("%v on a CPU that lacks the instructions: %v", role, err)
		}
	}
}
