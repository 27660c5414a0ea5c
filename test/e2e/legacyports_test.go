package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/release"
)

const deploySpec = `apiVersion: weir/v1
kind: Workflow
name: %[1]s
inputs:
  data: {type: file, default: %[2]q}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: label}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: adam, rate: 0.01}, epochs: 1}}
  export: {operator: export, with: {model: "${steps.train.model}", name: %[1]s}}
  deploy: {operator: deploy, with: {model: "${steps.export.model}", name: %[1]s}}
`

// The first release has no gateway, so its clients call each deployment on a separate port. These ports must survive an
// upgrade.
func TestLegacyPortsServeAfterAnUpgrade(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	old := buildRelease(t, release.First)
	current := weirBinary(t)
	data := absPath(t, "..", "..", "examples", "digits", "digits.csv.gz")
	p := startControlPlaneWith(t, old, "local", threeTempDirs(t))
	addresses := freePorts(t, 3) // consecutive, because the old agent picks the lowest free ports of its range
	_, firstPort, _ := net.SplitHostPort(addresses[0])
	home := t.TempDir()
	t.Cleanup(func() { stopServing(home) })
	environment := baseEnvironment(home, "WEIR_TOKEN="+planeToken, "WEIR_ADDR="+strings.Join(p.addresses, ","))
	startAgent := func(program string) (stop func()) {
		agent := exec.Command(program, "agent", "--name", "n1", "--coordinators", strings.Join(p.addresses, ","), "--serve-port", firstPort,
			"--storage", p.storage, "--dir", filepath.Join(home, "tasks"), "--metrics-listen", "")
		agent.Env, agent.SysProcAttr, agent.Stderr = environment, exitWithParent(), t.Output()
		if err := agent.Start(); err != nil {
			t.Fatal(err)
		}
		stop = func() {
			_ = agent.Process.Signal(os.Interrupt) // It may have been stopped already.
			_ = agent.Wait()
		}
		t.Cleanup(stop)
		return stop
	}
	names := []string{"one", "two", "three"}
	awaitModels := func() {
		t.Helper()
		for i, name := range names {
			for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(100 * time.Millisecond) {
				var body []byte
				response, err := http.Get("http://" + addresses[i] + "/v2/models/" + name + "/ready")
				if err == nil {
					body, _ = io.ReadAll(response.Body) // The body is only used in the failure message.
					response.Body.Close()
					if response.StatusCode == http.StatusOK {
						break
					}
				}
				if time.Now().After(deadline) {
					t.Fatalf("%s does not serve %s: %v %s", addresses[i], name, err, body)
				}
			}
		}
	}

	stop := startAgent(old)
	for _, name := range names {
		spec := filepath.Join(t.TempDir(), name+".yaml")
		if err := os.WriteFile(spec, fmt.Appendf(nil, deploySpec, name, data), 0o600); err != nil {
			t.Fatal(err)
		}
		if r := run(t, old, environment, "submit", spec, "--watch"); r.code != 0 {
			t.Fatalf("%s%s", r.stdout, r.stderr)
		}
	}
	awaitModels()
	for _, id := range []string{"c1", "c2", "c3"} {
		p.kill(id)
		p.binary = current
		p.start(id)
		p.awaitStable()
	}
	stop()
	startAgent(current)
	defer func() { // Serving processes outlive their agent, so they have to be removed.
		if r := run(t, current, environment, append([]string{"deployment", "rm"}, names...)...); r.code != 0 {
			t.Errorf("%s%s", r.stdout, r.stderr)
		}
	}()
	awaitModels()
}
