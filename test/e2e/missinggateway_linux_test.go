package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
)

// Two agents leave their gateways to another supervisor, as under systemd. At first, that starts neither.
func TestMissingGatewayIsReported(t *testing.T) {
	soak.Only(t)
	c := startPodCluster(t)
	awaitOutput := func(command, want string) {
		t.Helper()
		awaitSuccess(t, func() error {
			if r := c.weir(t, strings.Fields(command)...); !strings.Contains(r.stdout, want) {
				return fmt.Errorf("weir %s: want %q in %+v", command, want, r)
			}
			return nil
		})
	}
	startUntilCleanup(t, c.newPod(t, "n1", c.bySecret, "--start-gateway=false").Cmd)
	awaitOutput("node ls", "ready")
	digits := absPath(t, "..", "..", "examples", "digits", "digits.yaml")
	const problem = "no gateway responds on n1"
	c.mustPrint(t, "submit --watch "+digits, "run succeeded", "note: deploy: "+problem)
	c.mustPrint(t, "deploy digits", "warning: "+problem)
	c.mustPrint(t, "deployment show digits", problem)
	c.mustPrint(t, "deployment ls", "0/1", "(no gateway)")
	c.mustPrint(t, "node ls", "degraded", "its gateway does not respond")
	c.mustPrint(t, "doctor", problem)
	c.mustPrint(t, "doctor --cluster", "✗ gateways: "+problem)

	dir := filepath.Join(t.TempDir(), "serving")
	second := c.newPod(t, "n2", c.bySecret, "--start-gateway=false", "--serving", dir)
	startUntilCleanup(t, second.Cmd)
	awaitOutput("deployment show digits", problem+", n2")
	gateway := inContainer(c.binary, "gateway", "--dir", dir, "--listen", second.gateway)
	gateway.Env = baseEnvironment(t.TempDir())
	startUntilCleanup(t, gateway)
	awaitOutput("deployment ls", second.gateway)

	// The replica is on n1, which would therefore be the endpoint.
	var endpoint string
	c.mustSucceed(t, digits).step(t, "deploy").output(t, "endpoint", &endpoint)
	if endpoint != "http://"+second.gateway {
		t.Errorf("the endpoint is %s, but the only gateway is at %s", endpoint, second.gateway)
	}
	c.mustPrint(t, "doctor --cluster", "! gateway: does not respond")
}
