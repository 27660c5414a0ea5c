package state_test

import (
	"errors"
	"math"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/state/topology"
)

// The workers of trainStep have 256 MiB, and two replicas each.
const firstWorker, secondWorker = "A/train/1/worker/0/1", "A/train/1/worker/1/1"

func footprintEntry(task string, f *weirv1.Footprint) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Footprint{Footprint: &weirv1.FootprintChange{TaskId: task, Footprint: f}}}
}

func TestReplicasMoveOnlyToWhereTheyFit(t *testing.T) {
	for _, c := range []struct {
		name      string
		footprint *weirv1.Footprint
		fits      bool
	}{
		{"four fit exactly", &weirv1.Footprint{BaseBytes: 56 << 20, ReplicaBytes: 50 << 20}, true},
		{"three fit", &weirv1.Footprint{BaseBytes: 57 << 20, ReplicaBytes: 50 << 20}, false},
		{"the usual share is always allowed", &weirv1.Footprint{BaseBytes: math.MaxUint64, ReplicaBytes: math.MaxUint64}, false},
		{"the memory is unknown", &weirv1.Footprint{ModelBytes: 1 << 30}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := replicatedJob(t, 1, trainStep(5))
			l.mustApply(t, footprintEntry(firstWorker, c.footprint))
			status, _ := stateview.TrainingStatusOf(l.Machine, "A/train")
			for _, task := range status.Tasks {
				if task.Role == weirv1.Role_ROLE_WORKER && task.Redundant != c.fits {
					t.Errorf("%s is redundant: %v", task.ID, task.Redundant)
				}
			}
			if c.fits {
				l.lose(t, secondWorker, 60, 1, &weirv1.Exit{Signal: "SIGKILL"})
				l.wantReplicas(t, "[0/1[0 1 2 3]]")
				return
			}
			const unchanged = "[0/1[0 1] 1/1[2 3]]"
			if err := l.apply(lateEntry(secondWorker, "has not responded")).Err; !errors.Is(err, rules.ErrStale) {
				t.Errorf("setting the worker aside: got %v, want it rejected", err)
			}
			l.mustApply(t, stragglerEntry(secondWorker, &weirv1.Straggler{ReplicaLimit: new(uint32(0))}))
			l.wantReplicas(t, unchanged)
			step := l.lose(t, secondWorker, 60, 1, &weirv1.Exit{Signal: "SIGKILL"})
			l.wantReplicas(t, unchanged)
			if n := gangplan.MinToProgress(step, proc.IsLive)[weirv1.Role_ROLE_WORKER]; n != 1 {
				t.Errorf("the scheduler is told that the job lacks %d workers to progress, want 1", n)
			}
			if status, _ = stateview.TrainingStatusOf(l.Machine, "A/train"); len(status.Missing) != 1 || status.Missing[0].ID != secondWorker {
				t.Errorf("missing: %v", status.Missing)
			}
			l.start(t)
			l.wantReplicas(t, "[0/1[0 1] 1/2[2 3]]")
		})
	}
}

func TestSlowScriptWaitsForReplacement(t *testing.T) {
	loseWorker := func(f *weirv1.Footprint) *log {
		l := replicatedJob(t, 1, trainStep(5))
		l.mustApply(t, footprintEntry(firstWorker, f))
		l.lose(t, secondWorker, 60, 1, &weirv1.Exit{Signal: "SIGKILL"})
		return l
	}
	const waiting, adopted = "[0/1[0 1] 1/1[2 3]]", "[0/1[0 1 2 3]]"
	loseWorker(&weirv1.Footprint{StartupMs: 1900, RestartsReplicas: true}).wantReplicas(t, adopted)
	loseWorker(&weirv1.Footprint{StartupMs: 20_000}).wantReplicas(t, adopted) // A module is running already.

	slow := &weirv1.Footprint{StartupMs: 20_000, RestartsReplicas: true}
	l := loseWorker(slow)
	l.wantReplicas(t, waiting)
	l.start(t)
	l.wantReplicas(t, "[0/1[0 1] 1/2[2 3]]")

	l = loseWorker(slow) // No replacement arrives.
	status, _ := stateview.TrainingStatusOf(l.Machine, "A/train")
	if wait := status.AwaitsUntil.Sub(l.now); wait != 5*time.Second {
		t.Fatalf("the job waits for %v, want a quarter of the start-up", wait)
	}
	l.mustApply(t, footprintEntry(firstWorker, nil))
	l.wantReplicas(t, waiting)
	l.now = status.AwaitsUntil
	l.mustApply(t, footprintEntry(firstWorker, nil))
	l.wantReplicas(t, adopted)
	if status, _ = stateview.TrainingStatusOf(l.Machine, "A/train"); !status.AwaitsUntil.IsZero() {
		t.Error("the wait has not ended")
	}
}

func TestOnlyLargerFootprintsAreCommitted(t *testing.T) {
	l := replicatedJob(t, 1, trainStep(5))
	l.mustApply(t, footprintEntry(firstWorker, &weirv1.Footprint{StartupMs: 1000}))
	for ms, want := range map[uint64]bool{0: false, 500: false, 1100: false, 1101: true} {
		if got := stateview.IsNewFootprint(l.Machine, secondWorker, &weirv1.Footprint{StartupMs: ms}); got != want {
			t.Errorf("a start-up of %d ms is new: %v", ms, got)
		}
	}
}

func TestReplicasMoveOnlyToGPUsOnWhichTheyAreKnownToFit(t *testing.T) {
	for _, c := range []struct {
		gpus    uint32
		percent uint64
		want    int // workers for the four replicas
	}{{1, 0, 2}, {1, 25, 1}, {1, 26, 2}, {2, 50, 1}, {3, 51, 2}, {4, 0, 1}, {4, math.MaxUint64, 1}} {
		l := replicatedJob(t, 1, trainStep(5))
		l.mustApply(t, footprintEntry(firstWorker, &weirv1.Footprint{OccupiesGpu: true}))
		l.mustApply(t, footprintEntry(firstWorker, &weirv1.Footprint{GpuPercent: c.percent}))
		o, err := l.FindTask(firstWorker)
		if err != nil {
			t.Fatal(err)
		}
		step := proto.CloneOf(o.Step)
		proc.GroupOf(step, weirv1.Role_ROLE_WORKER).Resources.Gpus = c.gpus
		if got := topology.MinWorkers(step); got != c.want {
			t.Errorf("%d GPUs, of which a replica needs %d%%: got %d workers, want %d", c.gpus, c.percent, got, c.want)
		}
	}
}
