package e2e

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/test/tutorial"
)

// installMethods are the ways to install Weir that testdata/install.sh implements.
var installMethods = []string{"archive", "wheel", "pip-git", "go-install"}

// installHead installs the commit HEAD, without uncommitted changes, and returns the directory that has the program. The
// installation stays in the user's cache directory until one of another commit replaces it.
func installHead(t *testing.T, method string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "weir", "installed")
	repository := url.URL{Scheme: "file", Path: filepath.Join(dir, "source")}
	command := exec.CommandContext(t.Context(), "bash", "testdata/install.sh", method, dir, repository.String(), python.With(t, "pip"))
	if output, err := command.CombinedOutput(); err != nil {
		t.Fatalf("install by %s: %v\n%s", method, err, output)
	}
	return filepath.Join(dir, method, "bin")
}

// It also fills the cache for the next test.
func TestPythonInstallationsHaveTheReleaseVersion(t *testing.T) {
	soak.Only(t)
	version, err := os.ReadFile(absPath(t, "..", "..", "cmd", "weir", "VERSION"))
	if err != nil {
		t.Fatal(err)
	}
	for _, method := range installMethods {
		t.Run(method, func(t *testing.T) {
			r := run(t, filepath.Join(installHead(t, method), "weir"), baseEnvironment(t.TempDir()), "version", "-o", "json")
			if !strings.Contains(r.stdout, `"`+strings.TrimSpace(string(version))+`"`) {
				t.Errorf("got %+v, want exactly the version %s", r, version)
			}
		})
	}
}

func TestPythonInstallationsRunTheReadme(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "lightning")
	for _, method := range installMethods {
		t.Run(method, func(t *testing.T) {
			bin, dir := installHead(t, method), readmeFiles(t)
			checkQuickstart(t, filepath.Join(bin, "weir"))
			runReadmeCommands(t, bin, dir, interpreter)
			if method != "wheel" && method != "pip-git" {
				return // Only pip installs the Python package.
			}
			m := machineWithoutGo{dir}
			m.run(t, nil, filepath.Join(bin, "uv"), "--version")
			output := m.run(t, nil, filepath.Join(bin, "python"), "-c", readmeBlock(t, "```python"))
			if !regexp.MustCompile(`\b1\.\d+.*\n$`).MatchString(output) {
				t.Errorf("the Python example does not predict a tip between 1 and 2:\n%s", output)
			}
		})
	}
}

// readmeFiles returns a new directory with the files that the README's examples read.
func readmeFiles(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, example := range []string{"examples/digits", "examples/script", "examples/tips"} {
		if err := os.CopyFS(filepath.Join(dir, example), os.DirFS(filepath.Join("..", "..", example))); err != nil {
			t.Fatal(err)
		}
	}
	writeTestFile(t, filepath.Join(dir, "clicks.yaml"), readmeBlock(t, "# clicks.yaml"))
	return dir
}

// runReadmeCommands runs the README's commands that need a cluster, in dir. Unlike in the README, the cluster uses free ports.
func runReadmeCommands(t *testing.T, bin, dir, interpreter string) {
	t.Helper()
	path := "PATH=" + bin + string(os.PathListSeparator) + os.Getenv("PATH")
	c := startCluster(t, filepath.Join(bin, "weir"), t.TempDir(), path, "WEIR_PYTHON="+interpreter, "PYTHONDONTWRITEBYTECODE=1")
	defer c.close(t)

	arguments, shown, _ := strings.Cut(strings.ReplaceAll(readmeAfter(t, "$ weir submit"), "\\\n", ""), "\n")
	shown = strings.ReplaceAll(shown, "on vm was", "on ... was") // The name of the host varies.
	var recovery []string
	for line := range strings.Lines(shown) {
		recovery = append(recovery, "..."+strings.TrimSpace(line)+"...")
	}
	environment := slices.Concat(c.environment, []string{"TMPDIR=" + t.TempDir()})
	for _, step := range []tutorial.Step{
		{Text: "weir submit" + arguments, Output: recovery},
		{Text: "weir init" + readmeAfter(t, "weir init"), Output: []string{"PREDICTION", "1.39..."}},
		readmeClicks(t),
	} {
		r := run(t, "sh", environment, "-ec", "exec 2>&1; cd \"$0\"\n"+step.Text, dir)
		t.Logf("%s\n%s", step.Text, r.stdout)
		if err := step.Check(r.stdout); err != nil || r.code != 0 {
			t.Errorf("exit code %d, %v", r.code, err)
		}
	}
}
