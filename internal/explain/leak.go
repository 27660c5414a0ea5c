package explain

import (
	"fmt"
	"path"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// leakKills is how many out-of-memory kills in a row, with progress between them, indicate a leak.
const leakKills = 3

// Leak diagnoses a training step whose worker keeps running out of memory, although each new process trains for a while.
// Such a job continues indefinitely, because progress resets its restart budget, but loses time with every restart. A
// worker that needs too much memory from the start makes no progress, and fails the step instead. The result is empty if
// there is no such pattern.
func Leak(run *weirv1.Run, step *weirv1.Step) string {
	for _, task := range step.GetTasks() {
		if task.GetRole() != weirv1.Role_ROLE_WORKER {
			continue
		}
		if versions := lastOOMKills(run, path.Dir(task.GetId())); len(versions) >= leakKills {
			steps := (versions[len(versions)-1] - versions[0]) / uint64(len(versions)-1)
			return fmt.Sprintf("%s ran out of memory %d times, about every %s training steps, so its memory probably grows with each step; "+
				"look for tensors that the model keeps between steps, such as in a list, a cache or a loss summed without "+
				"detach() or item(); raising resources.memory only delays the next restart",
				ProcessName(task.Role, task.Index), len(versions), humanize.Count(steps))
		}
	}
	return ""
}

// lastOOMKills returns the versions at which the latest processes of a slot ran out of memory, as far back as they
// strictly increase. A slot is a task id without its incarnation. Losses with other causes are skipped.
func lastOOMKills(run *weirv1.Run, slot string) (versions []uint64) {
	for _, event := range slices.Backward(run.GetEvents()) {
		if event.GetKind() != weirv1.EventKind_EVENT_KIND_TASK_LOST || !event.GetExit().GetOutOfMemory() || path.Dir(event.GetTaskId()) != slot {
			continue
		}
		if n := len(versions); n > 0 && event.GetVersion() >= versions[n-1] {
			break
		}
		versions = append(versions, event.GetVersion())
	}
	slices.Reverse(versions)
	return versions
}

// leakWarning is Leak for the first step that has one, as the continuation of a sentence.
func (f Facts) leakWarning() string {
	for _, step := range f.Run.GetSteps() {
		if leak := Leak(f.Run, step); leak != "" {
			return ". In " + step.GetName() + ", " + leak
		}
	}
	return ""
}
