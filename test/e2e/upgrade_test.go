package e2e

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/release"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// buildRelease returns the binary of an earlier release.
func buildRelease(t *testing.T, commit string) string {
	t.Helper()
	buildMu.Lock()
	defer buildMu.Unlock()
	return release.Build(t, commit)
}

// The soak runs this test first, because the first builds take longer than the upgrade tests.
func TestReleasesBuild(t *testing.T) {
	soak.Only(t)
	for _, commit := range release.Upgradable() {
		if r := run(t, buildRelease(t, commit), baseEnvironment(t.TempDir()), "version"); r.code != 0 {
			t.Errorf("release %s does not run: %s", commit, r.stderr)
		}
	}
}

// The soak runs this test before the upgrades on Kubernetes, whose network namespace cannot download the modules of a release.
func TestReleasesForKubernetesBuild(t *testing.T) {
	soak.Only(t)
	t.Log(buildRelease(t, release.Latest()))
}

// runsSnapshot returns a deterministic encoding of all runs as the leader reports them.
func (p *controlPlane) runsSnapshot() []byte {
	p.t.Helper()
	all, err := p.client.Control().ListRuns(p.t.Context(), &weirv1.ListRunsRequest{Limit: 1000})
	if err != nil {
		p.t.Fatal(err)
	}
	var content []byte
	for _, run := range all.Runs {
		response, err := p.client.Control().GetRun(p.t.Context(), &weirv1.GetRunRequest{Run: run.Id})
		if err == nil {
			for _, step := range response.Run.Steps {
				step.Reason, step.Ledger = "", nil // Each leader computes them; they are not part of the replicated state.
			}
			// Early releases return messages in their stored wording.
			content, err = proto.MarshalOptions{Deterministic: true}.MarshalAppend(content, wording.Response(response.Run))
		}
		if err != nil {
			p.t.Fatal(err)
		}
	}
	return content
}

// checkReplicasAgree makes every coordinator the leader once and fails unless all report the same runs. Restarted
// coordinators use their binary in programs.
func (p *controlPlane) checkReplicasAgree(programs map[string]string) {
	p.t.Helper()
	leaders := make(map[string]bool)
	var want []byte
	for deadline := time.Now().Add(hang.Timeout); len(leaders) < len(p.dirs); {
		leader := p.leader()
		known := p.runsSnapshot()
		if want == nil {
			want = known
		}
		if !bytes.Equal(known, want) {
			p.t.Fatalf("coordinator %s reports different runs than the previous leaders", leader)
		}
		leaders[leader] = true
		if time.Now().After(deadline) {
			p.t.Fatalf("timed out; only these coordinators have been the leader: %v", leaders)
		}
		// Restart all former leaders. A follower of the current release starts an election as soon as the leader's
		// connection closes, so one of an old release would otherwise never win.
		for id := range leaders {
			p.kill(id)
		}
		for id := range leaders {
			p.binary = programs[id]
			p.start(id)
		}
		p.awaitStable()
	}
}

// TestRollingUpgrade upgrades one coordinator at a time. With one old and two new coordinators, all must have the same
// state. When all are new, the new log format takes effect.
func TestRollingUpgrade(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	old := buildRelease(t, release.Latest())
	current := weirBinary(t)
	p := startControlPlaneWith(t, old, "local", threeTempDirs(t))
	programs := map[string]string{"c1": old, "c2": old, "c3": old}
	work := func() {
		for i := range 5 {
			run, err := submitNoop(t.Context(), p.client)
			if err == nil && i%2 == 0 {
				_, err = p.client.Control().CancelRun(t.Context(), &weirv1.CancelRunRequest{Run: run.Id})
			}
			if err == nil && i == 4 {
				_, err = p.client.Control().RetryRun(t.Context(), &weirv1.RetryRunRequest{Run: run.Id})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	work()
	for _, id := range []string{"c1", "c2", "c3"} {
		p.kill(id)
		programs[id], p.binary = current, current
		p.start(id)
		p.awaitStable()
		work()
		if id == "c2" {
			p.checkReplicasAgree(programs)
		}
	}
	p.checkReplicasAgree(programs)
}

// A cluster of every release before the latest is stopped during a training job. The current build converts its state,
// refuses its agents, and finishes the job.
func TestUpgradeWithAStop(t *testing.T) {
	soak.Only(t)
	workflow := fmt.Sprintf(longTraining, absPath(t, "..", "..", "examples", "digits", "digits.csv.gz"), 300)
	for _, commit := range release.Upgradable() {
		if commit != release.Latest() {
			t.Run(commit, func(t *testing.T) { startRelease(t, commit).upgradeWithAStop(commit, workflow) })
		}
	}
}

func (a *planeAgents) upgradeWithAStop(commit, workflow string) {
	t, old, current := a.t, a.binary, weirBinary(a.t)
	id := a.submitWith(t, commit, workflow)
	a.awaitVersion(id, 600) // It has a checkpoint.
	nodes := slices.Sorted(maps.Keys(a.running))
	for _, name := range nodes {
		a.stop(name)
	}
	for coordinator := range a.dirs {
		a.kill(coordinator)
	}
	a.binary = current
	for coordinator := range a.dirs {
		a.controlPlane.start(coordinator)
	}
	a.awaitStable()

	a.start(nodes[0], old)
	awaitPlaneLog(t, "node "+nodes[0]+": runs a release before 1.3.0")
	a.stop(nodes[0])
	for _, name := range nodes {
		a.start(name, current)
	}
	if digest, _ := a.awaitDigest(id); digest == "" {
		t.Error("the training job has no digest")
	}
	for _, name := range nodes {
		a.stop(name)
	}
	a.checkReplicasAgree(map[string]string{"c1": current, "c2": current, "c3": current})

	a.kill("c1")
	a.binary = old
	a.controlPlane.start("c1")
	if err := a.processes["c1"].Wait(); err == nil {
		t.Error("the old binary exited successfully on a converted data directory")
	}
	if commit == release.First { // It finds a note in place of its log. docs/operations/troubleshooting.md explains the error.
		awaitPlaneLog(t, "invalid database")
	}
}

// awaitPlaneLog waits until a coordinator has logged a text.
func awaitPlaneLog(t *testing.T, text string) {
	t.Helper()
	for deadline := time.Now().Add(hang.Timeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		for _, id := range []string{"c1", "c2", "c3"} {
			if log, err := os.ReadFile(filepath.Join(rootDir, "plane-"+id+".log")); err == nil && bytes.Contains(log, []byte(text)) {
				return
			}
		}
	}
	t.Fatalf("no coordinator has logged %q", text)
}
