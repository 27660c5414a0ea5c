package state_test

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// An upstream step supplies the settings of a training job, and may supply different ones when it is retried.
func TestChangedSettingsDiscardCheckpoint(t *testing.T) {
	const before = `{"replicas": 4, "partitions": 6, "batch": 1, "workers": 2, "checkpoint_every": 100}`
	tests := map[string]struct {
		now         string
		fromScratch bool
	}{
		"the same":                   {before, false},
		"processes and checkpoints":  {`{"replicas": 4, "partitions": 6, "batch": 1, "workers": 4, "checkpoint_every": 7}`, false},
		"copies":                     {`{"replicas": 4, "partitions": 6, "batch": 1, "workers": 2, "checkpoint_every": 100, "copies": 1}`, false},
		"another batch":              {`{"replicas": 4, "partitions": 6, "batch": 2, "workers": 2, "checkpoint_every": 100}`, true},
		"setting added by a release": {`{"replicas": 4, "partitions": 6, "batch": 1, "workers": 2, "checkpoint_every": 100, "new": 1}`, false},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			l := newLog()
			l.mustApply(t, nodeJoined("n1"))
			choose, train := commandStep("choose"), trainStep(0)
			train.Needs = []string{"choose"}
			train.Config = `"${steps.choose.x}"`
			submitted := submit("A", choose, train)
			steps := []*weirv1.Step{proto.CloneOf(choose), proto.CloneOf(train)}
			l.mustApply(t, submitted)
			finish := func(attempt, settings string) {
				l.place(t)
				l.mustApply(t, taskStatus("A/choose/"+attempt+"/command/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, map[string]string{"x": settings}))
				l.start(t)
			}
			finish("1", before)
			commit := func(version uint64) {
				l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{Training: "A/train", Lineage: 1, Version: version, Manifest: "m"}}})
			}
			commit(50)
			l.mustApply(t, outputs("A/train/1/worker/0/1", nil))
			for _, id := range []string{"A/train/1/worker/0/1", "A/train/1/worker/1/1", "A/train/1/ps/0/1", "A/train/1/ps/1/1"} {
				l.mustApply(t, taskStatus(id, weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
			}
			l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Retry{Retry: &weirv1.RunRetry{RunId: "A", Step: "choose", Steps: steps}}})
			commit(60) // a late commit, before the new settings are known
			finish("2", test.now)
			commit(70)

			run := l.run(t, "A")
			got := run.Steps[1]
			if got.Assignment.GetLineage() != 3 || got.Checkpoint.GetVersion() > 50 || (got.Assignment.Restore == nil) != test.fromScratch || (got.Checkpoint == nil) != test.fromScratch {
				t.Errorf("checkpoint %v, assignment %v", got.Checkpoint, got.Assignment)
			}
			if kept := len(l.Checkpoints("A")) == 1; kept == test.fromScratch || got.CheckpointConfig != "" {
				t.Errorf("left over: %v, %q", l.Checkpoints("A"), got.CheckpointConfig)
			}
			reported := false
			for _, event := range run.Events {
				reported = reported || wording.Display(event.Message) == "train restarts from scratch because these settings changed: batch"
			}
			if reported != test.fromScratch {
				t.Errorf("event for discarding the checkpoint: %v", reported)
			}
		})
	}
}
