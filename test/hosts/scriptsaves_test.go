//go:build linux

package hosts

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/soak"
)

// savingEvery returns the flags for packed.py.
func savingEvery(interval string, steps int, flags ...string) []string {
	return append(flags, "--set", fmt.Sprintf(`packed.environment={"WEIR_CHECKPOINT_EVERY": %q}`, interval), "--", fmt.Sprint(steps))
}

func TestPythonRanksExchangeTheirShares(t *testing.T) {
	t.Parallel()
	c := newScriptCluster(t)
	killed := c.run("packed", []string{"1@13"}, "--", "14")
	if v := killed.step.Verdicts; len(v) != 1 || !v[0].Audited || v[0].FirstStep != 11 || len(killed.step.Notes) > 0 {
		t.Errorf("the verdicts are %v, and the notes %q; want an audited restart from step 11", v, killed.step.Notes)
	}
	const distinctBytes = 4 * (7*600*600 + 3*3*600*600) // weights, moments and teacher, and a sample on each rank
	if size := killed.step.Checkpoint.GetRawBytes(); size < distinctBytes || size > distinctBytes*6/5 {
		t.Errorf("the checkpoint has %d bytes, want about %d", size, distinctBytes)
	}
}

func TestPythonScriptSurvivesKillsDuringUploads(t *testing.T) {
	soak.Only(t)
	const numKills, steps = 15, 90
	c := newScriptCluster(t)
	undisturbed := c.run("packed", nil, savingEvery("never", steps)...)
	c.submit("packed", nil, savingEvery("1", steps, "--set", "packed.restarts=20")...)
	for start := 1; start <= numKills; start++ {
		run := c.awaitRun(func(run *weirv1.Run) bool {
			return strings.Contains(run.Steps[0].Checkpoint.GetManifest(), fmt.Sprintf("-1-%d/", start))
		})
		if run.EndedAt != nil {
			t.Fatalf("the run has ended before kill %d: %v", start, run.Steps[0])
		}
		victim := run.Steps[0].Tasks[rand.N(3)]
		await(t, "an upload", nil, func() bool {
			requests, _ := filepath.Glob(fmt.Sprintf("/proc/%d/root/var/tmp/*%s*/commits/%d", victim.Pid, run.Id, victim.Index))
			return len(requests) > 0
		})
		if start%3 == 0 {
			c.killAndRestartAgent(victim.Node)
		} else {
			c.must(syscall.Kill(int(victim.Pid), syscall.SIGKILL))
		}
	}
	killed := c.finish()
	// A kill that comes just after the commit leaves no step to repeat.
	killed.step.Verdicts = slices.DeleteFunc(killed.step.Verdicts, func(v *weirv1.JournalFinding) bool {
		return v.Kind == weirv1.FindingKind_FINDING_KIND_UNVERIFIED && strings.HasSuffix(v.Message, "no step was repeated")
	})
	c.checkSame(killed, undisturbed)
	if resumed := strings.Count(c.laptop.mustRun("run", "logs"), "weir: resumed after"); resumed < numKills*2/3 { // An agent takes its log with it.
		t.Errorf("the script has resumed %d times", resumed)
	}
}

func (c *scriptCluster) killAndRestartAgent(node string) {
	i := slices.IndexFunc(c.daemons, func(d *daemon) bool { return d.machine.name == node })
	d := c.daemons[i]
	c.must(d.cmd.Process.Kill())
	<-d.exited
	c.daemons[i] = d.machine.startDaemon(d.cmd.Args[slices.Index(d.cmd.Args, c.binary)+1:]...)
}
