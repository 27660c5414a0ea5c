package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/release"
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
	t.Log(buildRelease(t, release.Latest()), buildRelease(t, release.V100))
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
				step.Reason = "" // The reason for waiting is computed by each leader and is not part of the replicated state.
			}
			// Earlier releases return messages in their stored wording.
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
// state. When all are new, the new log format takes effect, and the first release must refuse the data directory.
func TestRollingUpgrade(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	for _, commit := range append([]string{release.First}, release.After(release.Second)...) {
		t.Run(commit, func(t *testing.T) { upgradeCoordinators(t, commit) })
	}
}

func upgradeCoordinators(t *testing.T, commit string) {
	old := buildRelease(t, commit)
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
	if commit != release.First {
		p.checkReplicasAgree(programs)
		return
	}
	snapshots := func(id string) int {
		found, err := filepath.Glob(filepath.Join(p.dirs[id], id, "snapshots", "*-*"))
		if err != nil {
			t.Fatal(err)
		}
		return len(slices.DeleteFunc(found, func(name string) bool { return filepath.Ext(name) == ".tmp" }))
	}
	for deadline := time.Now().Add(hang.Timeout); snapshots("c1") < 2; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for the new log format")
		}
	}
	p.checkReplicasAgree(programs)

	p.kill("c1")
	p.binary = old
	p.start("c1")
	if err := p.processes["c1"].Wait(); err == nil {
		t.Error("the old binary exited successfully on a new data directory")
	}
	// The old binary finds a marker file in place of its log before it reads any snapshot.
	// docs/operations/troubleshooting.md explains the resulting error.
	log, err := os.ReadFile(filepath.Join(rootDir, "plane-c1.log"))
	if err != nil || !bytes.Contains(log, []byte("invalid database")) {
		t.Errorf("the old binary's error differs from the documented one: %v\n%s", err, log[max(len(log)-500, 0):])
	}
}
