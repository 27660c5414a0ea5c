package explain

import (
	"cmp"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// Fork describes where a run leaves its parent, and what it replays to get there.
func Fork(f *weirv1.Fork) string {
	text := describeFork(f)
	if record := f.GetRecord(); record != nil && max(record.LastStep, f.GetCheckpoint().GetVersion()) < f.GetAt() {
		text += fmt.Sprintf("; run %d has recorded no losses after step %d, so the later steps are not verified", record.Number, record.LastStep)
	}
	return text
}

func describeFork(f *weirv1.Fork) string {
	text := fmt.Sprintf("forks %s of run %d at step %d", f.GetStep(), f.GetNumber(), f.GetAt())
	if f.GetInspects() {
		text = fmt.Sprintf("examines step %d of %s in run %d", f.GetAt()+1, f.GetStep(), f.GetNumber())
	}
	restored := cmp.Or(f.GetCheckpoint().GetCommittedStep(), f.GetCheckpoint().GetVersion()) // The version of a command counts its saves.
	replayed := humanize.Plural(int(f.GetAt()-restored), "step", "steps")
	switch {
	case f.GetAt() == 0:
		return text
	case restored == f.GetAt() && f.GetInspects():
		return fmt.Sprintf("%s, from the checkpoint of step %d", text, restored)
	case restored == f.GetAt():
		return text + ", from its checkpoint"
	case restored == 0:
		return text + ", and first replays " + replayed + " from the start"
	}
	return fmt.Sprintf("%s, and first replays %s from the checkpoint of step %d", text, replayed, restored)
}
