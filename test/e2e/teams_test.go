package e2e

import (
	_ "embed"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// teamSpec uses a team secret and outputs a file.
const teamSpec = `apiVersion: weir/v1
kind: Workflow
name: vista
steps:
  greet:
    operator: command
    secrets: [VISTA_KEY]
    with: {command: [sh, -c, "test -n \"$VISTA_KEY\" && echo vista > vista.txt"], files: {note: vista.txt}}
`

// teamMember is a user with a personal token.
type teamMember struct {
	*cluster
	environment []string
}

// addTeam creates a team with one member, who is its admin.
func (c *cluster) addTeam(t *testing.T, name, team string) teamMember {
	t.Helper()
	if r := c.weir(t, "team", "add", team); r.code != 0 {
		t.Fatal(r.stderr)
	}
	var created struct{ Token string }
	r := c.weir(t, "token", "create", "--user", name, "--team", team, "--role", "admin", "-o", "json")
	if err := json.Unmarshal([]byte(r.stdout), &created); err != nil || created.Token == "" {
		t.Fatalf("%v: %s%s", err, r.stdout, r.stderr)
	}
	return teamMember{c, append(slices.Clone(c.environment), "WEIR_TOKEN="+created.Token)}
}

func (m teamMember) weir(t *testing.T, arguments ...string) result {
	t.Helper()
	return run(t, m.binary, m.environment, arguments...)
}

func (m teamMember) must(t *testing.T, arguments ...string) string {
	t.Helper()
	r := m.weir(t, arguments...)
	if r.code != 0 {
		t.Fatalf("weir %s: exit code %d\n%s%s", strings.Join(arguments, " "), r.code, r.stdout, r.stderr)
	}
	return r.stdout
}

// newTwoTeamCluster starts a cluster with Vera in team vision and Sam in team speech.
func newTwoTeamCluster(t *testing.T) (vera, sam teamMember) {
	t.Helper()
	c := newCluster(t)
	return c.addTeam(t, "vera", "vision"), c.addTeam(t, "sam", "speech")
}

// Two teams share nodes, but neither sees the other's secrets, runs or data, from the CLI or from Python.
func TestTeamsAreIsolated(t *testing.T) {
	t.Parallel()
	vera, sam := newTwoTeamCluster(t)
	dir := t.TempDir()
	spec, key := filepath.Join(dir, "vista.yaml"), filepath.Join(dir, "key")
	for name, content := range map[string]string{spec: teamSpec, key: "open-the-vista"} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	vera.must(t, "secret", "set", "VISTA_KEY", "--file", key)
	vera.must(t, "submit", spec, "--watch")
	vera.must(t, "data", "add", "vista", spec)
	if list := vera.must(t, "run", "ls"); !strings.Contains(list, "vista") {
		t.Errorf("Vera does not see her run:\n%s", list)
	}

	for _, args := range [][]string{{"run", "ls"}, {"data", "ls"}, {"model", "ls"}, {"secret", "ls"}, {"top"}, {"run", "ls", "workflow = 'vista'"}} {
		if r := sam.weir(t, args...); strings.Contains(r.stdout+r.stderr, "vista") || strings.Contains(r.stdout, "VISTA") {
			t.Errorf("weir %s shows Vera's data to Sam:\n%s%s", strings.Join(args, " "), r.stdout, r.stderr)
		}
	}
	for _, args := range [][]string{
		{"run", "show", "1"},
		{"run", "logs", "1"},
		{"run", "cancel", "1"},
		{"run", "retry", "1"},
		{"run", "explain", "1"},
		{"submit", spec, "--watch"},
		{"data", "rm", "vista@1"},
	} {
		if r := sam.weir(t, args...); r.code == 0 || strings.Contains(r.stdout, "vera") {
			t.Errorf("weir %s succeeds for Sam:\n%s%s", strings.Join(args, " "), r.stdout, r.stderr)
		}
	}

	interpreter, err := exec.LookPath("python3")
	if err != nil {
		return // The CLI checks above suffice.
	}
	path := absPath(t, "..", "..", "python")
	for user, want := range map[*teamMember]string{&vera: "['vista']\n", &sam: "[]\n"} {
		program := exec.CommandContext(t.Context(), interpreter, "-c", "import weir\nprint([run['workflow'] for run in weir.Cluster().runs()])")
		program.Env = append(slices.Clone(user.environment), "PYTHONPATH="+path, "PYTHONDONTWRITEBYTECODE=1")
		if out, err := program.CombinedOutput(); err != nil || string(out) != want {
			t.Errorf("%v, %s want %s", err, out, want)
		}
	}
}

//go:embed testdata/programs/team_tracking.py
var teamTrackingScript string

// Two teams log to MLflow experiments with the same name, and each sees only its runs.
func TestPythonTeamsLogWithMLflow(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "mlflow")
	vera, sam := newTwoTeamCluster(t)
	var members struct{ Coordinators []struct{ Address string } }
	if err := json.Unmarshal([]byte(vera.must(t, "api", "/cluster")), &members); err != nil || len(members.Coordinators) == 0 {
		t.Fatalf("%v, %v", members, err)
	}
	for name, user := range map[string]teamMember{"vera": vera, "sam": sam} {
		command := exec.CommandContext(t.Context(), interpreter, "-c", teamTrackingScript, name)
		token := user.environment[len(user.environment)-1]
		command.Env = append(slices.Clone(user.environment), "MLFLOW_TRACKING_URI=http://"+members.Coordinators[0].Address,
			"MLFLOW_TRACKING_TOKEN="+strings.TrimPrefix(token, "WEIR_TOKEN="), "MLFLOW_DISABLE_TELEMETRY=true", "DO_NOT_TRACK=true", "GIT_PYTHON_REFRESH=quiet")
		if out, err := command.CombinedOutput(); err != nil || !strings.Contains(string(out), "['"+name+"']") {
			t.Errorf("%v\n%s", err, out)
		}
	}
}
