package agent

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

// A framework writes under final names, keeps its best checkpoint beside the last one, and loads the best one in the end.
func TestUncommittedCheckpointsAreKeptAndPartialRestoreWarns(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		save    string
		partial bool
	}{
		"in place":           {`echo 2 > last`, true},
		"moved from outside": {`echo 2 > ../new && mv ../new last`, true},
		"committed":          {`echo 2 > .new && mv .new last`, true},
		"committed alone":    {`rm best; echo 2 > .new && mv .new last`, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _ := startWithStore(t).accept(t)
			// It reports on SIGTERM whether the older entry still exists.
			first := commandTask("r/train/1/command/0/1", "sh", "-c", `cd "$WEIR_CHECKPOINTS"; trap 'test -e best; exit $((10 + $?))' TERM
				echo 1 > best; `+test.save+`; while :; do sleep 0.05; done`)
			first.Edition, first.GraceMs = uint32(edition.Newest), 60_000
			s.sendOrder(t, nil, first)
			s.awaitReport(t, "the checkpoint", func(r *weirv1.NodeReport) bool { return r.GetStatus().GetSaved().GetFile() == "last" })
			s.sendOrder(t, nil)
			exit := s.exit(t, first.TaskId)
			if wasKept := exit.GetExit().GetCode() == 10; test.partial && !wasKept {
				t.Errorf("the older entry was deleted: %v", exit)
			}

			next := commandTask("r/train/1/command/0/2", "true")
			next.Edition, next.Saved = first.Edition, []*weirv1.Checkpoint{exit.Saved}
			s.sendOrder(t, nil, next)
			if notes := s.exit(t, next.TaskId).GetOutputs()["notes"]; strings.Contains(notes, "only last was restored") != test.partial {
				t.Errorf("notes: %s", notes)
			}
		})
	}
}
