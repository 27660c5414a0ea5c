package e2e

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/internal/test/hang"
)

// withProtectedHome returns a command that runs as under ProtectHome=yes and an empty CapabilityBoundingSet: even root
// cannot enter its home directory.
func withProtectedHome(t *testing.T, arguments ...string) *exec.Cmd {
	t.Helper()
	home := filepath.Join(t.TempDir(), "home")
	if err := os.Mkdir(home, 0); err != nil {
		t.Fatal(err)
	}
	if os.Getuid() == 0 {
		if _, err := exec.LookPath("setpriv"); err != nil {
			t.Skip("SKIPPED: ", err)
		}
		arguments = append([]string{"setpriv", "--bounding-set=-all", "--inh-caps=-all", "--no-new-privs"}, arguments...)
	}
	command := exec.Command(arguments[0], arguments[1:]...)
	command.Env = baseEnvironment(home)
	return command
}

func TestGatewayUnitStarts(t *testing.T) {
	t.Parallel()
	unit, err := os.ReadFile(absPath(t, "..", "..", "deploy", "systemd", "weir-gateway.service"))
	if err != nil {
		t.Fatal(err)
	}
	_, line, _ := strings.Cut(string(unit), "\nExecStart=")
	line, _, _ = strings.Cut(line, "\n")
	address := freePorts(t, 1)[0]
	local := strings.NewReplacer("/usr/local/bin/weir", weirBinary(t), "/var/lib/weir-serving", t.TempDir(), ":8000", address)
	gateway := withProtectedHome(t, strings.Fields(local.Replace(line))...)
	startUntilCleanup(t, gateway)
	client := http.Client{Timeout: hang.Timeout}
	awaitSuccess(t, func() error {
		response, err := client.Get("http://" + address + "/v2/health/live")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
		return nil
	})
	if err := gateway.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := gateway.Wait(); err != nil {
		t.Errorf("the gateway did not stop cleanly: %v", err)
	}
}

func TestClientNeedsNoAccessToItsHome(t *testing.T) {
	t.Parallel()
	command := withProtectedHome(t, weirBinary(t), "run", "ls")
	address := freePorts(t, 1)[0]
	command.Env = append(command.Env, "WEIR_ADDR="+address, "WEIR_TOKEN=unused")
	output, err := command.CombinedOutput()
	if !strings.Contains(string(output), address) {
		t.Errorf("the command did not try to connect: %v\n%s", err, output)
	}
}
