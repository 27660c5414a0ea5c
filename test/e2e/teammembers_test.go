package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const reportSpec = `apiVersion: weir/v1
kind: Workflow
name: report
start: [{cron: "0 3 1 1 *"}]
steps:
  write: {operator: command, cache: true, with: {command: [sh, -c, "echo 1 > out.txt"], files: {out: out.txt}}}
`

// The subtests share a dedicated cluster, because a pooled cluster must not have teams.
func TestSubmissionsOfTeamMembers(t *testing.T) {
	t.Parallel()
	vera, sam := newTwoTeamCluster(t)
	admin := teamMember{vera.cluster, vera.cluster.environment}
	contains := func(t *testing.T, output string, want ...string) {
		t.Helper()
		for _, text := range want {
			if !strings.Contains(output, text) {
				t.Errorf("output lacks %q:\n%s", text, output)
			}
		}
	}
	spec := filepath.Join(t.TempDir(), "report.yaml")
	if err := os.WriteFile(spec, []byte(reportSpec), 0o600); err != nil {
		t.Fatal(err)
	}

	t.Run("a command submitted over HTTP has a work directory", func(t *testing.T) {
		body, err := json.Marshal(map[string]string{"spec": reportSpec})
		if err != nil {
			t.Fatal(err)
		}
		for _, run := range []string{"1", "2"} {
			vera.must(t, "api", "POST", "/runs", "-d", string(body))
			vera.must(t, "run", "watch", run)
		}
		contains(t, vera.must(t, "api", "/runs/2"), `"1/write"`) // Run 2 reused the cached outputs of run 1.
	})
	t.Run("a mistyped team is refused", func(t *testing.T) {
		r := admin.weir(t, "--team", "visoin", "submit", spec)
		contains(t, r.stderr, `team "visoin" does not exist (did you mean "vision"?)`)
		if r.code == 0 {
			t.Error("exit code 0")
		}
	})
	t.Run("the schedule of a removed user is suspended", func(t *testing.T) {
		vera.must(t, "schedule", "add", spec)
		contains(t, admin.must(t, "team", "rm", "--user", "vera"), "schedule report is suspended")
		admin.must(t, "team", "add", "vision", "sam")
		contains(t, sam.must(t, "schedule", "ls"), "suspended", "its owner vera was removed from the cluster")
		sam.must(t, "schedule", "take-over", "report")
		sam.must(t, "schedule", "trigger", "report")
	})
}
