package state_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
)

func scriptStep(config string) *weirv1.Step {
	step := gangStep(2, 0)
	step.Reproducible, step.Config, step.MaxRestarts = true, config, 0
	return step
}

func findings(task string, list ...*weirv1.JournalFinding) *weirv1.Entry {
	entry := taskStatus(task, running, nil, nil)
	entry.GetTaskStatus().Findings = list
	return entry
}

func differsAt(step uint64) *weirv1.JournalFinding {
	return &weirv1.JournalFinding{Kind: weirv1.FindingKind_FINDING_KIND_DIFFERS, FirstStep: step, LastStep: step, Message: fmt.Sprint("differs at ", step)}
}

func TestDifferenceOfAnyRankDecidesTheVerdictUntilTheScriptChanges(t *testing.T) {
	const config = `{"command":["train"]}`
	verified := &weirv1.JournalFinding{Kind: weirv1.FindingKind_FINDING_KIND_VERIFIED, FirstStep: 6, LastStep: 9, Message: "verified"}
	warning := &weirv1.JournalFinding{Kind: weirv1.FindingKind_FINDING_KIND_WARNING, Message: "persistent workers"}
	for retried, firstAttempt := range map[string]uint32{config: 0, `{"command":["train"],"environment":{"RATE":"1"}}`: 2} {
		l := newLog()
		l.mustApply(t, nodeJoined("n1"))
		submission := submit("A", scriptStep(config))
		submission.GetSubmit().LogFormat = uint32(rules.Journals)
		l.mustApply(t, submission)
		l.place(t)
		for range 2 { // An agent repeats its statuses for a new leader.
			l.mustApply(t, findings("A/gang/1/command/0/1", warning, verified))
			l.mustApply(t, findings("A/gang/1/command/1/1", warning, differsAt(8)))
		}
		step := l.run(t, "A").Steps[0]
		if len(step.Verdicts) != 1 || step.Verdicts[0].FirstStep != 8 || step.Replay.Difference.GetStep() != 8 || len(step.Notes) != 1 {
			t.Fatalf("the verdicts are %v, and the notes %q", step.Verdicts, step.Notes)
		}
		l.mustApply(t, taskStatus("A/gang/1/command/1/1", lost, &weirv1.Exit{Code: 1, Permanent: true}, nil))
		l.mustApply(t, taskStatus("A/gang/1/command/0/1", ended, nil, nil))
		steps := submit("A", scriptStep(retried)).GetSubmit().Steps
		l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Retry{Retry: &weirv1.RunRetry{RunId: "A", Steps: steps}}})
		if replay := l.run(t, "A").Steps[0].Replay; replay.GetFirstLineage() != firstAttempt || (replay.GetDifference() == nil) != (firstAttempt > 0) {
			t.Errorf("after a retry with %s, the replay is %v", retried, replay)
		}
	}
}

func TestForkOfAScriptKeepsItsCheckpointAndFailsIfItDiffers(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, nodeJoined("n2"))
	l.mustApply(t, submit("A", scriptStep("{}")))
	l.place(t)
	save := func(first, last uint64) (kept []uint64) {
		for version := first; version <= last; version++ {
			entry := findings("A/gang/1/command/0/1")
			entry.GetTaskStatus().Saved = &weirv1.Checkpoint{Version: version, File: "checkpoints", Shared: true, CommittedStep: new(10 * version)}
			l.mustApply(t, entry)
		}
		for _, c := range l.CheckpointsFor("A/gang") {
			kept = append(kept, c.Version)
		}
		return kept
	}
	save(1, 2)
	fork := submit("B", scriptStep("{}"))
	fork.GetSubmit().Fork = &weirv1.Fork{
		Run: "A", Number: 1, Step: "gang", At: 25, Checkpoint: l.run(t, "A").Steps[0].Checkpoint, Record: &weirv1.ParentRecord{LastRequiredStep: 25},
	}
	l.mustApply(t, fork)
	l.place(t)
	if kept := save(3, 64); !slices.Contains(kept, 2) || len(kept) < 5 || len(kept) > 9 {
		t.Errorf("the parent keeps the checkpoints %v; want a spaced history, and number 2 for the fork", kept)
	}
	task, err := stateview.TaskOf(l.Machine, "B/gang/1/command/1/1")
	if err != nil || len(task.Spec.Saved) != 1 || task.Spec.Saved[0].Training != "A/gang" {
		t.Fatalf("the fork resumes from %v: %v", task.Spec.GetSaved(), err)
	}
	l.mustApply(t, findings("B/gang/1/command/0/1", differsAt(25)))
	if run := l.run(t, "B"); run.State != weirv1.RunState_RUN_STATE_FAILED || !strings.Contains(run.String(), "cannot reach step 25") {
		t.Errorf("the fork has not failed: %v", run)
	}
	if kept := save(65, 70); slices.Contains(kept, 2) {
		t.Errorf("the parent keeps the checkpoints %v after the end of its fork", kept)
	}
}
