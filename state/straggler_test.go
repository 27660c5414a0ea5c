package state_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func stragglerEntry(task string, s *weirv1.Straggler) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Straggler{Straggler: &weirv1.StragglerChange{TaskId: task, Straggler: s, Reason: "it is slow"}}}
}

func (l *log) wantReplicas(t *testing.T, want string) {
	t.Helper()
	var got []string
	for _, w := range l.assignment(t).Workers {
		got = append(got, fmt.Sprint(w.TaskId[len("A/train/1/worker/"):], w.Indices))
	}
	if fmt.Sprint(got) != want {
		t.Errorf("the workers have the replicas %v, want %s", got, want)
	}
}

func TestStragglerGivesUpReplicasAndGetsThemBack(t *testing.T) {
	const first, second = "A/train/1/worker/0/1", "A/train/1/worker/1/1"
	l := replicatedJob(t, 1, trainStep(5))
	l.mustApply(t, stragglerEntry(first, &weirv1.Straggler{}))
	l.wantReplicas(t, "[0/1[0 1] 1/1[2 3]]")
	l.mustApply(t, stragglerEntry(first, &weirv1.Straggler{ReplicaLimit: new(uint32(0))}))
	l.wantReplicas(t, "[0/1[] 1/1[0 1 2 3]]")
	l.mustApply(t, lateEntry(second, "has not answered")) // A slow worker is better than none.
	l.wantReplicas(t, "[0/1[0 1 2 3]]")
	l.mustApply(t, lateEntry(second, ""))
	l.mustApply(t, stragglerEntry(first, nil))
	l.wantReplicas(t, "[0/1[0 1] 1/1[2 3]]")
}

func TestStragglerMovesToAnIdleNode(t *testing.T) {
	const slow, successor = "A/train/1/worker/1/1", "A/train/1/worker/1/2"
	l := crowdedJob(t, 2, 1)
	l.mustApply(t, stragglerEntry(slow, &weirv1.Straggler{ReplicaLimit: new(uint32(1)), Moves: true}))
	if moved := l.replace(t); len(moved) > 0 {
		t.Fatalf("%v moved within its node", moved)
	}
	l.mustApply(t, nodeJoined("n1"))
	l.now = l.now.Add(time.Minute)
	if moved := l.replace(t); !slices.Equal(moved, []string{successor}) {
		t.Fatalf("moved: %v", moved)
	}
	l.wantReplicas(t, "[0/1[0 1 3] 1/1[2]]")
	l.mustApply(t, taskJoined(successor, "host:1"))
	l.wantReplicas(t, "[0/1[0 1] 1/2[2 3]]")
	l.mustApply(t, taskStatus(slow, weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	if moved, step := l.replace(t), l.run(t, "A").Steps[0]; len(moved) > 0 || step.Restarts > 0 {
		t.Errorf("moved again: %v; %d restarts", moved, step.Restarts)
	}
}
