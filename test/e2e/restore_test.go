package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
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
	if err := os.WriteFile(spec, fmt.Appendf(nil, strings.Replace(longTraining, "epochs: 2500", "epochs: 150", 1), data), 0o600); err != nil {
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
	digest := func(id string) string {
		for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
			response, err := agents.client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: id})
			if err != nil {
				t.Fatal(err)
			} else if response.Run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
				i := slices.IndexFunc(response.Run.Steps, func(s *weirv1.Step) bool { return s.Name == "train" })
				return response.Run.Steps[i].Outputs["digest"]
			} else if response.Run.State != weirv1.RunState_RUN_STATE_RUNNING {
				t.Fatalf("the run is %v: %v", response.Run.State, response.Run.Failure)
			}
		}
		t.Fatal("timed out waiting for the training job")
		return ""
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
	want := digest(submit())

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
	if got := digest(id); got != want {
		t.Errorf("digest after restoring from a surviving coordinator = %s, want %s", got, want)
	}

	agents.kill("c2")
	agents.dirs["c1"] = t.TempDir()
	t.Log(weir("admin", "restore", saved, "--dir", filepath.Join(agents.dirs["c1"], "c1")))
	startSingle("c1")
	if got := digest(id); got != want {
		t.Errorf("digest after restoring from the backup = %s, want %s", got, want)
	}
}
