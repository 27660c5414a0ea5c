package state_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow/notify"
)

// auditedGang drives a reproducible gang of two processes.
type auditedGang struct {
	*log
	t *testing.T
}

// resumeAuditedGang returns a gang in its second start, which resumes from checkpoint 1 and has used one restart.
func resumeAuditedGang(t *testing.T, change func(*weirv1.Run)) auditedGang {
	g := auditedGang{newLog(), t}
	node := nodeJoined("n1")
	node.GetNodeJoined().Edition = uint32(edition.LostState)
	g.mustApply(t, node)
	g.mustApply(t, putDestination("chat"))
	submission := submit("A", scriptStep("{}"))
	run := submission.GetSubmit()
	run.LogFormat, run.Edition = uint32(rules.Audits), uint32(edition.Released)
	run.Steps[0].MaxRestarts = 5
	change(run)
	g.mustApply(t, submission)
	g.start()
	g.exit(0, 137, scriptCheckpoint(1, 10))
	g.exit(1, 1, nil)
	g.start()
	return g
}

func (g auditedGang) step() *weirv1.Step { return g.run(g.t, "A").Steps[0] }

// start places and starts the next round, and returns the spec of rank 0.
func (g auditedGang) start() *weirv1.TaskSpec {
	g.t.Helper()
	g.now = g.now.Add(time.Minute)
	g.place(g.t)
	g.report(0)
	g.report(1)
	task, err := stateview.TaskOf(g.Machine, g.step().Tasks[0].Id)
	if err != nil {
		g.t.Fatal(err)
	}
	return task.Spec
}

func (g auditedGang) report(rank int, list ...*weirv1.JournalFinding) {
	g.mustApply(g.t, findings(g.step().Tasks[rank].Id, list...))
}

func (g auditedGang) exit(rank int, code int32, saved *weirv1.Checkpoint, list ...*weirv1.JournalFinding) {
	entry := taskStatus(g.step().Tasks[rank].Id, ended, &weirv1.Exit{Code: code}, nil)
	status := entry.GetTaskStatus()
	if code != 0 {
		status.State = lost
	}
	status.Saved, status.Findings = saved, list
	g.mustApply(g.t, entry)
}

func scriptCheckpoint(version, step uint64) *weirv1.Checkpoint {
	return &weirv1.Checkpoint{Version: version, File: "checkpoints", Shared: true, CommittedStep: &step}
}

func incompleteRestore() *weirv1.JournalFinding {
	return &weirv1.JournalFinding{
		Kind: weirv1.FindingKind_FINDING_KIND_INCOMPLETE, FirstStep: 10, LastStep: 10, Message: "incomplete",
		Restore: &weirv1.RestoreAudit{Step: 10, Seconds: 500, Lost: []string{"saver.best"}},
	}
}

func auditedMatch() *weirv1.JournalFinding {
	return &weirv1.JournalFinding{Kind: weirv1.FindingKind_FINDING_KIND_VERIFIED, FirstStep: 1, LastStep: 3, Message: "verified", Audited: true}
}

func TestScriptStartsOverOnceInAnyOrderOfReports(t *testing.T) {
	late := scriptCheckpoint(2, 20)
	for name, report := range map[string]func(auditedGang){
		"while it runs": func(g auditedGang) {
			g.report(1, incompleteRestore())
			g.exit(0, 0, late, incompleteRestore(), differsAt(11))
			g.exit(1, 1, nil)
		},
		"with the last success": func(g auditedGang) {
			g.exit(0, 0, late, auditedMatch())
			g.exit(1, 0, nil, incompleteRestore())
		},
		"with a failure": func(g auditedGang) {
			g.exit(1, 1, nil, incompleteRestore())
			g.exit(0, 1, late)
		},
		"after the failure of a peer": func(g auditedGang) {
			g.exit(1, 1, nil)
			g.exit(0, 1, late, incompleteRestore())
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := resumeAuditedGang(t, func(*weirv1.Run) {})
			report(g)
			spec := g.start()
			step := g.step()
			if len(spec.Saved) > 0 || spec.Replay.StartOver.GetLastCheckpoint() != 2 || spec.Replay.NotExact || step.Restarts != 1 || len(step.Verdicts) != 2 {
				t.Fatalf("the spec is %v, and the step %v", spec, step)
			}
			g.exit(0, 137, scriptCheckpoint(3, 5))
			g.exit(1, 1, nil)
			if spec := g.start(); len(spec.Saved) != 1 || g.step().Restarts != 1 {
				t.Fatalf("a new checkpoint of an early step is no progress: %v", g.step())
			}
			g.report(0, incompleteRestore())
			if got := g.run(t, "A").NotExact; !strings.HasSuffix(got, "it has already started over once") {
				t.Errorf("the second gap gives the mark %q", got)
			}
		})
	}
}

func TestStartingOverReturnsTheAttemptThatAPeerUsed(t *testing.T) {
	g := resumeAuditedGang(t, func(run *weirv1.Run) { run.Steps[0].MaxRestarts, run.Steps[0].MaxAttempts = 1, 2 })
	g.exit(0, 1, nil)
	g.exit(1, 1, nil, incompleteRestore())
	if spec := g.start(); len(spec.Saved) > 0 || g.step().MaxAttempts != 3 {
		t.Errorf("the step is %v", g.step())
	}
}

func TestScriptThatCannotStartOverIsNeverVerified(t *testing.T) {
	g := resumeAuditedGang(t, func(run *weirv1.Run) {
		run.Steps[0].TimeoutMs = 400_000
		run.Notify = []*weirv1.Subscription{{To: "chat", Events: []string{notify.Success}}}
	})
	g.report(1, incompleteRestore())
	g.exit(0, 137, nil, auditedMatch())
	g.exit(1, 1, nil)
	g.start()
	g.exit(0, 0, nil, auditedMatch())
	g.exit(1, 0, nil)
	const want = "step gang: the restore of step 10 lost saver.best; the script did not start over, because it would exceed its timeout"
	if run := g.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.NotExact != want {
		t.Errorf("the run is %v, with the mark %q", run.State, run.NotExact)
	}
	wantNotifications(t, g.Machine, (*weirv1.Notification).GetCause, want)
	if verdicts := g.step().Verdicts; len(verdicts) != 2 || verdicts[1].Audited || strings.Contains(verdicts[1].Message, "verified") {
		t.Errorf("the verdicts are %v", verdicts)
	}
}

func TestForkStartsOverOnlyAfterAnIncompleteRestore(t *testing.T) {
	makeFork := func(run *weirv1.Run) {
		run.Fork = &weirv1.Fork{Step: "gang", At: 15, Checkpoint: scriptCheckpoint(1, 5), Record: &weirv1.ParentRecord{LastRequiredStep: 15}}
	}
	difference := differsAt(11)
	difference.Restore = &weirv1.RestoreAudit{Step: 10}

	g := resumeAuditedGang(t, makeFork)
	g.exit(0, 0, nil, incompleteRestore(), difference)
	g.exit(1, 0, nil)
	if spec := g.start(); len(spec.Saved) > 0 {
		t.Errorf("the fork resumes from %v", spec.Saved)
	}

	g = resumeAuditedGang(t, makeFork)
	g.report(0, difference)
	if state := g.run(t, "A").State; state != weirv1.RunState_RUN_STATE_FAILED {
		t.Errorf("a fork that differs is %v", state)
	}
}

func TestRestoreIsCautiousAfterTwoFailuresOrInTheLastStart(t *testing.T) {
	for maxRestarts, want := range map[uint32][]bool{5: {false, true, true}, 2: {true}} {
		t.Run(fmt.Sprint(maxRestarts), func(t *testing.T) {
			g := resumeAuditedGang(t, func(run *weirv1.Run) { run.Steps[0].MaxRestarts, run.Steps[0].MaxAttempts = maxRestarts, 1 })
			for i, isCautious := range want {
				g.exit(0, 1, nil)
				g.exit(1, 1, nil)
				if got := g.start().Replay.Cautious; got != isCautious {
					t.Errorf("after %d failures, cautious is %t", i+1, got)
				}
			}
		})
	}
}

func TestDrainWaitsForTheLastCheckpointOfAScript(t *testing.T) {
	g := resumeAuditedGang(t, func(*weirv1.Run) {})
	restarts := g.step().Restarts
	g.mustApply(t, drainEntry("n1", g.now))
	spare := nodeJoined("n2")
	spare.GetNodeJoined().Edition = uint32(edition.Released)
	g.mustApply(t, spare)
	evicted, _ := g.Stranded(g.now.Add(time.Second))
	for _, status := range evicted {
		g.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: status}})
	}
	for _, task := range g.step().Tasks {
		if task.State != weirv1.TaskState_TASK_STATE_RUNNING || !task.Preempted {
			t.Fatalf("after the deadline: %v", task)
		}
	}
	g.exit(1, 0, nil)
	g.exit(0, 0, scriptCheckpoint(2, 17))
	if step := g.start().Saved[0].GetCommittedStep(); step != 17 || g.step().Restarts > restarts {
		t.Errorf("the script resumes after step %d, and has used %d restarts", step, g.step().Restarts)
	}
}

func TestScriptThatCannotRestoreStartsOverAtAnyCost(t *testing.T) {
	g := resumeAuditedGang(t, func(run *weirv1.Run) { run.Steps[0].StartOverWithinMs = new(uint64(1)) })
	finding := incompleteRestore()
	finding.Restore.Unusable = true
	g.exit(1, 1, nil, finding)
	g.exit(0, 1, nil)
	if spec := g.start(); len(spec.Saved) > 0 || !spec.Replay.StartOver.GetUnusable() || g.step().NotExact != nil {
		t.Fatalf("the spec is %v, and the step %v", spec, g.step())
	}
}

func TestRepeatedExceptionEndsTheDefaultRestarts(t *testing.T) {
	bug := &weirv1.Exit{Code: 1, Exception: "ab", LastStep: 25}
	for name, c := range map[string]struct {
		second               *weirv1.Exit
		isExplicit           bool
		isPeerFirst          bool
		hasNoLaterCheckpoint bool
		wantsFailure         bool
	}{
		"the same exception":          {second: bug, wantsFailure: true},
		"after the failure of a peer": {second: bug, isPeerFirst: true, wantsFailure: true},
		"explicit restarts":           {second: bug, isExplicit: true},
		"another exception":           {second: &weirv1.Exit{Code: 1, Exception: "cd", LastStep: 25}},
		"another step":                {second: &weirv1.Exit{Code: 1, Exception: "ab", LastStep: 26}},
		"an error of the network":     {second: &weirv1.Exit{Code: 1, LastStep: 25}},
		"both after the same restore": {second: bug, hasNoLaterCheckpoint: true},
	} {
		t.Run(name, func(t *testing.T) {
			g := resumeAuditedGang(t, func(run *weirv1.Run) { run.Steps[0].HasDefaultRestarts = !c.isExplicit })
			fail := func(exit *weirv1.Exit, saved *weirv1.Checkpoint) {
				if c.isPeerFirst {
					g.exit(0, 1, saved)
				}
				g.mustApply(t, taskStatus(g.step().Tasks[1].Id, lost, exit, nil))
				if !c.isPeerFirst {
					g.exit(0, 1, saved)
				}
			}
			saved := scriptCheckpoint(2, 20)
			if c.hasNoLaterCheckpoint {
				saved = nil
			}
			fail(bug, saved)
			g.start()
			fail(c.second, nil)
			failure := g.run(t, "A").GetFailure().GetMessage()
			if strings.Contains(failure, "the same exception after step 25") != c.wantsFailure {
				t.Errorf("the failure is %q", failure)
			}
		})
	}
}

func TestLongScriptStopsOnlyAfterALossOfState(t *testing.T) {
	unexplained, nondeterministic := differsAt(11), differsAt(11)
	unexplained.Restore = &weirv1.RestoreAudit{Step: 10, Seconds: 500, Lost: []string{"the data"}}
	nondeterministic.Restore = &weirv1.RestoreAudit{Step: 10, Seconds: 500, Obstacle: "it uses atomics"}
	for name, c := range map[string]struct {
		findings []*weirv1.JournalFinding
		config   string
		stops    bool
	}{
		"an incomplete restore":       {findings: []*weirv1.JournalFinding{incompleteRestore()}, stops: true},
		"an unexplained difference":   {findings: []*weirv1.JournalFinding{unexplained}, stops: true},
		"known nondeterminism":        {findings: []*weirv1.JournalFinding{nondeterministic}},
		"a loss after nondeterminism": {findings: []*weirv1.JournalFinding{nondeterministic, incompleteRestore()}, stops: true},
		"an accepted loss":            {findings: []*weirv1.JournalFinding{incompleteRestore()}, config: `{"accept_lost_state":true}`},
	} {
		t.Run(name, func(t *testing.T) {
			g := resumeAuditedGang(t, func(run *weirv1.Run) {
				step := run.Steps[0]
				run.Edition, step.StartOverWithinMs, step.MaxAttempts = uint32(edition.LostState), new(uint64(1)), 3
				step.Config = cmp.Or(c.config, step.Config)
			})
			g.exit(0, 0, nil, c.findings...)
			g.exit(1, 0, nil)
			run := g.run(t, "A")
			hasStopped := run.State == weirv1.RunState_RUN_STATE_FAILED && strings.Contains(run.Failure.Message, "gang.accept_lost_state=true")
			isMarked := run.State == weirv1.RunState_RUN_STATE_SUCCEEDED && run.NotExact != ""
			if hasStopped != c.stops || isMarked == c.stops || (c.stops && g.step().Checkpoint == nil) {
				t.Errorf("the run is %v", run)
			}
		})
	}
}
