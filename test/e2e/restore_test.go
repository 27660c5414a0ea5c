package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/control"
)

// A cluster that has lost its quorum is restored first from a surviving coordinator and then from a backup. Each time,
// the running training job finishes with the same digest.
func TestRestoreAfterQuorumLoss(t *testing.T) {
	t.Parallel()
	binary := weirBinary(t)
	data := absPath(t, "..", "..", "examples", "digits", "digits.csv.gz")
	agents := &planeAgents{startControlPlaneWith(t, binary, "local", threeTempDirs(t)), make(map[string]*exec.Cmd)}
	agents.start("restored", binary)
	t.Cleanup(func() { agents.stop("restored") })
	spec := filepath.Join(t.TempDir(), "long.yaml")
	const epochs = 250 // several times as long as the four progress reports and the backup below
	if err := os.WriteFile(spec, fmt.Appendf(nil, longTraining, data, epochs), 0o600); err != nil {
		t.Fatal(err)
	}
	environment := baseEnvironment(t.TempDir(), "WEIR_TOKEN="+planeToken, "WEIR_ADDR="+strings.Join(agents.addresses, ","))
	weir := func(arguments ...string) string {
		t.Helper()
		r := run(t, binary, environment, arguments...)
		if r.code != 0 {
			t.Fatalf("weir %s: %s%s", strings.Join(arguments, " "), r.stdout, r.stderr)
		}
		return r.stdout
	}
	submit := func() string {
		var record struct{ ID string }
		if err := json.Unmarshal([]byte(weir("submit", spec, "--fresh", "-o", "json")), &record); err != nil {
			t.Fatal(err)
		}
		return record.ID
	}
	// startSingle starts a coordinator as a one-member cluster, and points the client to it.
	startSingle := func(id string) {
		agents.controlPlane.start(id)
		agents.client.Close()
		number := int(id[1] - '1')
		var err error
		if agents.client, err = control.New(control.Config{Addresses: agents.addresses[number : number+1], Token: planeToken}); err != nil {
			t.Fatal(err)
		}
		if members := agents.cluster().Coordinators; len(members) != 1 || members[0].Id != id {
			t.Fatalf("the coordinators are %v", members)
		}
	}
	want, _ := agents.awaitDigest(submit())

	id := submit()
	saved := filepath.Join(t.TempDir(), "backup")
	agents.awaitVersion(id, 200)
	weir("admin", "backup", saved)
	agents.awaitVersion(id, 200)
	for _, coordinator := range []string{"c1", "c2", "c3"} {
		agents.kill(coordinator)
	}
	t.Log(weir("admin", "restore", "--id", "c2", "--dir", filepath.Join(agents.dirs["c2"], "c2"), "--storage", agents.storage))
	startSingle("c2")
	if got, _ := agents.awaitDigest(id); got != want {
		t.Errorf("digest after restoring from a surviving coordinator = %s, want %s", got, want)
	}

	agents.kill("c2")
	agents.dirs["c1"] = t.TempDir()
	t.Log(weir("admin", "restore", saved, "--dir", filepath.Join(agents.dirs["c1"], "c1")))
	startSingle("c1")
	if got, _ := agents.awaitDigest(id); got != want {
		t.Errorf("digest after restoring from the backup = %s, want %s", got, want)
	}
}
