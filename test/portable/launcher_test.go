package portable

import (
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// PyTorch starts under a PID that a killed process has left registered with OpenMP.
func TestPythonStartsUnderReusedPID(t *testing.T) {
	script := writeLauncher(t, python.With(t, "torch"))
	const reusePID = `mount -n -t tmpfs tmpfs /dev/shm
registration=/dev/shm/__KMP_REGISTERED_LIB_$$_0
printf 0x1000-cafe0000-libomp.so >$registration
truncate --size 1024 $registration
exec "$0" -c 'import torch; torch.get_num_threads()'`
	command := exec.CommandContext(t.Context(), "unshare", "--map-root-user", "--mount", "sh", "-ec", reusePID, script)
	if output, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
}
