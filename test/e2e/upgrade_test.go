package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wording"
	"google.golang.org/protobuf/proto"
)

// firstRelease is the commit that brought format 1 of the log, see docs/internals/compatibility.md.
const firstRelease = "fb8299c"

// buildRelease returns the program of an earlier commit, which a shallow clone does not have. It stays in the user's cache folder.
func buildRelease(t *testing.T, commit string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	source, binary := t.TempDir(), filepath.Join(cache, "weir", "releases", "weir-"+commit)
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	if err := os.MkdirAll(filepath.Dir(binary), 0o755); err != nil {
		t.Fatal(err)
	}
	archive := exec.CommandContext(t.Context(), "git", "archive", "--output", filepath.Join(source, "source.tar"), commit)
	archive.Dir = filepath.Join("..", "..")
	if output, err := archive.CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: the history does not reach back to %s: %s", commit, output)
	}
	for _, command := range [][]string{{"tar", "-xf", "source.tar"}, {"go", "build", "-ldflags", "-s -w", "-o", binary + ".new", "./cmd/weir"}} {
		c := exec.CommandContext(t.Context(), command[0], command[1:]...)
		c.Dir, c.Env = source, append(os.Environ(), "CGO_ENABLED=0")
		if output, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", command, err, output)
		}
	}
	if err := os.Rename(binary+".new", binary); err != nil {
		t.Fatal(err)
	}
	return binary
}

// known returns all that the leader says of the runs.
func (p *controlPlane) known() []byte {
	p.t.Helper()
	all, err := p.client.Control().ListRuns(p.t.Context(), &weirv1.ListRunsRequest{Limit: 1000})
	if err != nil {
		p.t.Fatal(err)
	}
	var content []byte
	for _, run := range all.Runs {
		answer, err := p.client.Control().GetRun(p.t.Context(), &weirv1.GetRunRequest{Run: run.Id})
		if err == nil {
			for _, step := range answer.Run.Steps {
				step.Reason = "" // Each leader has its own words for why a step waits, and no part of the state.
			}
			// Earlier releases return messages in their stored wording.
			content, err = proto.MarshalOptions{Deterministic: true}.MarshalAppend(content, wording.Response(answer.Run))
		}
		if err != nil {
			p.t.Fatal(err)
		}
	}
	return content
}

// agree lets every coordinator lead once, and fails unless all of them know the same. Each goes on with the program that it has.
func (p *controlPlane) agree(programs map[string]string) {
	p.t.Helper()
	led := make(map[string]bool)
	var want []byte
	for deadline := time.Now().Add(patience); len(led) < len(p.folders); {
		leader := p.leader()
		known := p.known()
		if want == nil {
			want = known
		}
		if !bytes.Equal(known, want) {
			p.t.Fatalf("coordinator %s does not know the same as those that led before it", leader)
		}
		led[leader] = true
		if time.Now().After(deadline) {
			p.t.Fatalf("only these coordinators came to lead: %v", led)
		}
		// All that have led begin anew. A new follower stands for election as soon as its leader's connection ends, so an old one would never come first.
		for id := range led {
			p.kill(id)
		}
		for id := range led {
			p.binary = programs[id]
			p.start(id)
		}
		p.awaitAll()
	}
}

// A cluster is upgraded one coordinator after the other. With one old and two new ones all decide the same; when all are new, the new
// rules hold, and an old program refuses the folder.
func TestUpgradeOneByOne(t *testing.T) {
	onlyInSoak(t)
	old := buildRelease(t, firstRelease)
	current := weirBinary(t)
	p := startPlaneOf(t, old, "local", inFolders(t))
	programs := map[string]string{"c1": old, "c2": old, "c3": old}
	work := func() {
		for i := range 5 {
			run, err := submitNothing(t.Context(), p.client)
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
		p.awaitAll()
		work()
		if id == "c2" {
			p.agree(programs)
		}
	}
	snapshots := func(id string) int {
		found, err := filepath.Glob(filepath.Join(p.folders[id], id, "snapshots", "*-*"))
		if err != nil {
			t.Fatal(err)
		}
		return len(slices.DeleteFunc(found, func(name string) bool { return filepath.Ext(name) == ".tmp" }))
	}
	for deadline := time.Now().Add(patience); snapshots("c1") < 2; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the new rules do not come into force")
		}
	}
	p.agree(programs)

	p.kill("c1")
	p.binary = old
	p.start("c1")
	if err := p.processes["c1"].Wait(); err == nil {
		t.Error("an old program ended well on the folder of a new one")
	}
	// It meets the note in place of its log before any snapshot. docs/operations/troubleshooting.md says what its words mean.
	log, err := os.ReadFile(filepath.Join(folder, "plane-c1.log"))
	if err != nil || !bytes.Contains(log, []byte("invalid database")) {
		t.Errorf("the old program ends with other words than the documentation has: %v\n%s", err, log[max(len(log)-500, 0):])
	}
}
