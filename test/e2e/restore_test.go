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

// A cluster that has lost its coordinators goes on from the one that is left, and from a backup: the training under way ends in the same bits.
func TestALostClusterGoesOn(t *testing.T) {
	t.Parallel()
	binary := weirBinary(t)
	data := absPath(t, "..", "..", "examples", "digits", "digits.csv.gz")
	agents := &planeAgents{startPlaneOf(t, binary, "local", inFolders(t)), make(map[string]*exec.Cmd)}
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
		for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
			answer, err := agents.client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: id})
			if err != nil {
				t.Fatal(err)
			} else if answer.Run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
				i := slices.IndexFunc(answer.Run.Steps, func(s *weirv1.Step) bool { return s.Name == "train" })
				return answer.Run.Steps[i].Outputs["digest"]
			} else if answer.Run.State != weirv1.RunState_RUN_STATE_RUNNING {
				t.Fatalf("the run is %v: %v", answer.Run.State, answer.Run.Failure)
			}
		}
		t.Fatal("the training does not end")
		return ""
	}
	// alone starts a coordinator that is the whole cluster, and a client that knows it alone.
	alone := func(id string) {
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
	t.Log(weir("admin", "restore", "--id", "c2", "--dir", filepath.Join(agents.folders["c2"], "c2"), "--storage", agents.storage))
	alone("c2")
	if got := digest(id); got != want {
		t.Errorf("with the coordinator that is left the model is %s, want %s", got, want)
	}

	agents.kill("c2")
	agents.folders["c1"] = t.TempDir()
	t.Log(weir("admin", "restore", saved, "--dir", filepath.Join(agents.folders["c1"], "c1")))
	alone("c1")
	if got := digest(id); got != want {
		t.Errorf("from the backup the model is %s, want %s", got, want)
	}
}
