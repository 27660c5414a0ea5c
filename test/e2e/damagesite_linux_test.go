package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/internal/wait"
)

// smallSite has one coordinator, an agent and a directory store, which keep all their files in the subdirectories diskNames.
type smallSite struct {
	*site
	coordinator *daemon
}

var diskNames = []string{"store", "coordinator", "agent"}

// newSmallSite starts a cluster. prepare may mount file systems below its home.
func newSmallSite(t *testing.T, prepare func(smallSite)) smallSite {
	s := smallSite{site: &site{t: t, home: t.TempDir(), program: weirBinary(t)}}
	s.coordinator, s.agent = s.newDaemon("coordinator"), s.newDaemon("agent")
	s.coordinators = []*daemon{s.coordinator}
	prepare(s)
	t.Cleanup(s.shutDown)
	s.start(s.coordinator, "--storage", "file://"+s.path("store"))
	s.awaitFirstSteps(s.coordinator)
	secret, err := os.ReadFile(filepath.Join(s.coordinator.dir(), "secret"))
	s.check(err)
	s.token = strings.TrimSpace(string(secret))
	s.check(s.bootAgent("--join", s.joinToken()))
	return s
}

// addPoints adds a dataset in which y is four times x.
func (s smallSite) addPoints(records int) {
	var points strings.Builder
	for i := range records {
		fmt.Fprintf(&points, "%v,%v\n", float64(i%400)/40, float64(i%400)/10)
	}
	writeTestFile(s.t, s.path("points.csv"), "x,y\n"+points.String())
	s.mustRun("data", "add", "points", s.path("points.csv"))
}

func (s smallSite) path(name string) string { return filepath.Join(s.home, name) }

// awaitLog waits until a daemon logs a text. If it exits first, its output is the error.
func (s smallSite) awaitLog(d *daemon, text string) (exit error) {
	awaitSuccess(s.t, func() error {
		if wait.IsClosed(d.exited) {
			exit = errors.New(d.log()[d.logFrom:])
		} else if !strings.Contains(d.log()[d.logFrom:], text) {
			return fmt.Errorf("%s has not logged %q: %s", d.disk, text, d.log()[d.logFrom:])
		}
		return nil
	})
	return exit
}

func (s smallSite) bootCoordinator() error {
	s.spawn(s.coordinator, "coordinator")
	return s.awaitLog(s.coordinator, "leading")
}

func (s smallSite) bootAgent(flags ...string) error {
	s.startAgent(append(flags, "--start-gateway=true", "--cpus", "8",
		"--identity", s.path("agent/identity"), "--cache", s.path("agent/cache"), "--serving", s.path("agent/serving"))...)
	return s.awaitLog(s.agent, "connected")
}

// shutDown also ends the gateway and the serving processes, which outlive their agent.
func (s smallSite) shutDown() {
	s.agent.stop(syscall.SIGTERM)
	s.coordinator.stop(syscall.SIGTERM)
	awaitSuccess(s.t, func() (err error) {
		for pid, command := range processesWithHome(s.home) {
			err = errors.Join(fmt.Errorf("%s is still running", command), syscall.Kill(pid, syscall.SIGKILL))
		}
		return err
	})
}

// copyWithChecksums replaces a file or directory, as the manual describes.
func (s smallSite) copyWithChecksums(from, to string) {
	s.check(errors.Join(os.RemoveAll(to), os.MkdirAll(filepath.Dir(to), 0o755), exec.Command("cp", "-a", from, to).Run()))
}

// output runs a command. If it fails, all that it has printed is the error.
func (s smallSite) output(arguments ...string) (string, error) {
	r := s.weir(arguments...)
	if r.code != 0 {
		return "", fmt.Errorf("weir %s: %s%s", strings.Join(arguments, " "), r.stdout, r.stderr)
	}
	return r.stdout, nil
}

func (s smallSite) awaitMatch(pattern string, arguments ...string) {
	s.t.Helper()
	awaitSuccess(s.t, func() error {
		if r := s.weir(arguments...); !regexp.MustCompile(pattern).MatchString(r.stdout + r.stderr) {
			return fmt.Errorf("weir %v: got %v, want %s", arguments, r, pattern)
		}
		return nil
	})
}

// submit runs the workload, and returns its outputs.
func (s smallSite) submit(flags ...string) (string, error) {
	if _, err := s.output(append([]string{"submit", absPath(s.t, "testdata", "damage", "workload.yaml"), "--watch"}, flags...)...); err != nil {
		return "", err
	}
	return s.outputsOf("last")
}

func (s smallSite) outputsOf(run string) (string, error) {
	encoded, err := s.output("run", "show", run, "-o", "json")
	if err != nil {
		return "", err
	}
	var record struct{ Outputs map[string]any }
	if err := json.Unmarshal([]byte(encoded), &record); err != nil || len(record.Outputs) == 0 {
		s.t.Fatalf("run %s has no outputs (%v): %s", run, err, encoded)
	}
	return fmt.Sprint(record.Outputs), nil
}

// pull returns the checksum of a model's files.
func (s smallSite) pull(version string) (string, error) {
	dir := filepath.Join(s.t.TempDir(), "model")
	if _, err := s.output("model", "pull", version, dir); err != nil {
		return "", err
	}
	sum, err := checksum.OfTree(dir)
	return string(sum), err
}
