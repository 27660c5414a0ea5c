//go:build linux

package hosts

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/release"
)

// The one repeated step uses the batch that was fetched ahead, so only the audit can find the lost position.
func TestPythonScriptWithLostStateStartsOver(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	c := newScriptCluster(t)
	flags := []string{"--processes", "2", "--", "prefetch"}
	undisturbed := c.run("gaps", nil, flags...)
	killed := c.run("gaps", []string{"1@6"}, flags...)
	verdicts := killed.step.Verdicts
	if len(verdicts) < 2 || !strings.HasSuffix(verdicts[0].Message, "lacks stream") {
		t.Fatalf("the verdicts are %v, want the first to name the stream", verdicts)
	}
	if last := verdicts[len(verdicts)-1]; last.Kind != weirv1.FindingKind_FINDING_KIND_VERIFIED || last.FirstStep != 1 {
		t.Errorf("the last verdict is %v, want it verified from step 1", last)
	}
	if killed.result == "" || killed.result != undisturbed.result || killed.trace != undisturbed.trace || killed.step.NotExact != nil {
		t.Errorf("the result is %q with the mark %v, want %q", killed.result, killed.step.NotExact, undisturbed.result)
	}
}

// A save is due both where one rank hangs, and where another evaluates for longer than the script's timeout.
func TestPythonScriptKeepsItsOwnTimeout(t *testing.T) {
	soak.Only(t)
	c := newScriptCluster(t)
	evaluated := c.run("gaps", nil, "--set", "gaps.restarts=0", "--set", "gaps.retries=0", "--", "evaluation")
	c.checkSame(c.run("gaps", nil, "--", "hang"), evaluated, 6)
}

func TestPythonSpawnedRanksResumeByTheirOwnCode(t *testing.T) {
	soak.Only(t)
	c := newScriptCluster(t)
	c.checkSame(c.run("spawned", []string{"0@8"}, "--processes", "1"), c.run("spawned", nil, "--processes", "1"), 6)
}

func TestPythonScriptSpansReleases(t *testing.T) {
	soak.Only(t)
	c := newEmptyScriptCluster(t)
	current := c.binary
	c.binary = release.Build(t, release.Latest())
	c.addScriptNode()
	c.binary = current
	c.addScriptNode()
	c.awaitReady()
	c.checkSame(c.run("gan", []string{"1@13", "2@28"}), c.run("gan", nil), 11, 26)
}

// TestPythonAuditSpeed logs the time of one walk, and the peak memory relative to that of the job.
func TestPythonAuditSpeed(t *testing.T) {
	soak.Only(t)
	c := newScriptCluster(t)
	c.run("audited", nil, "--processes", "1", "--set", "audited.resources.memory=6GiB")
	if !strings.Contains(c.laptop.mustRun("run", "logs"), "measured: audit") {
		t.Error("the script has logged no measurement")
	}
}
