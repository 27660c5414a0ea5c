package e2e

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// Release 1.3.0 records the files of a schedule once. They stay the same after an upgrade, and are listed as fixed.
func TestScheduleKeepsItsFilesAfterAnUpgrade(t *testing.T) {
	soak.Only(t)
	old, dir := buildRelease(t, "0b9ea5963"), t.TempDir()
	p := startControlPlaneWith(t, old, "local", []string{t.TempDir()})
	spec, orders := filepath.Join(dir, "count.yaml"), filepath.Join(dir, "orders.csv")
	writeTestFile(t, orders, "id\n1\n2\n")
	writeTestFile(t, spec, `{apiVersion: weir/v1, kind: Workflow, name: count, start: [{cron: "0 0 1 1 *"}],
  inputs: {orders: {type: file, default: orders.csv}}, steps: {read: {operator: transform, with: {data: "${inputs.orders}"}}}}`)
	weir := func(arguments ...string) string {
		t.Helper()
		r := run(t, p.binary, baseEnvironment(t.TempDir(), "WEIR_TOKEN="+planeToken, "WEIR_ADDR="+strings.Join(p.addresses, ",")), arguments...)
		if r.code != 0 {
			t.Fatalf("weir %q: %s", arguments, r.stderr)
		}
		return r.stdout
	}
	weir("schedule", "add", spec)
	p.kill("c1")
	p.binary = weirBinary(t)
	p.start("c1")
	p.awaitStable()
	agents := &planeAgents{p, make(map[string]*exec.Cmd)}
	agents.start("n1", p.binary)
	t.Cleanup(func() { agents.stop("n1") })
	agents.awaitAgents()

	if listing := weir("schedule", "ls"); !slices.Contains(strings.Fields(listing), "orders") {
		t.Errorf("the fixed input is not listed:\n%s", listing)
	}
	writeTestFile(t, orders, "id\n1\n2\n3\n")
	weir("schedule", "trigger", "count")
	for deadline := time.Now().Add(hang.Timeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		response, _ := p.client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: "1"}) // It may not exist yet.
		if r := response.GetRun(); r.GetEndedAt() != nil {
			if got := r.Steps[0].Outputs["records"]; got != "2" {
				t.Errorf("the run has read %q records, want 2: %v", got, r.Failure)
			}
			return
		}
	}
	t.Fatal("the run has not ended")
}
