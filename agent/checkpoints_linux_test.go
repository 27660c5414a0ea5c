package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

// A framework writes under final names, keeps its best checkpoint beside the last one, and loads the best one in the end.
func TestAllEntriesAreRestored(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ save, want string }{
		"in place":           {`echo 2 > last`, "best:1 last:2"},
		"moved from outside": {`echo 2 > ../new && mv ../new last`, "best:1 last:2"},
		"numbered parts":     {`echo 2 > part-1; echo 3 > part-2`, "best:1 part-1:2 part-2:3"},
		"committed":          {`echo 2 > .new && mv .new last; echo 3 > .unfinished`, "best:1 last:2"},
		"committed alone":    {`rm best; echo 2 > .new && mv .new last`, "last:2"},
		"superseded": {
			`echo 2 > .new && mv .new step-1; echo 3 > .new && mv .new step-2; while [ -e step-1 ]; do sleep 0.05; done`, "best:1 step-2:3",
		},
		"beside a busy log": {
			`echo 2 > .new && mv .new step-1; echo 3 > .new && mv .new step-2; while [ -e step-1 ]; do echo >> log; sleep 0.05; done; rm log`,
			"best:1 step-2:3",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _ := startWithStore(t).accept(t)
			done := filepath.Join(t.TempDir(), "done")
			// It exits with 0 when asked to stop, which shows that its files are complete.
			first := commandTask("r/train/1/command/0/1", "sh", "-c", `cd "$WEIR_CHECKPOINTS"; trap 'exit 0' TERM
				echo 1 > best; `+test.save+`; touch "$0"; while :; do sleep 0.05; done`, done)
			first.Edition, first.GraceMs = uint32(edition.Newest), 60_000
			s.sendOrder(t, nil, first)
			s.awaitReport(t, "the checkpoint", func(r *weirv1.NodeReport) bool { return r.GetStatus().GetSaved() != nil })
			for _, err := os.Stat(done); err != nil; _, err = os.Stat(done) {
				time.Sleep(10 * time.Millisecond)
			}
			s.sendOrder(t, nil)
			exit := s.exit(t, first.TaskId)

			next := commandTask("r/train/1/command/0/2", "sh", "-c",
				`cd "$WEIR_CHECKPOINTS"; echo "{\"found\": \"$(echo $(grep -H . $(ls -A)))\"}" > "$WEIR_OUTPUTS"`)
			next.Edition, next.Saved = first.Edition, []*weirv1.Checkpoint{exit.Saved}
			s.sendOrder(t, nil, next)
			if outputs := s.exit(t, next.TaskId).GetOutputs(); outputs["found"] != `"`+test.want+`"` || outputs["notes"] != "" {
				t.Errorf("got %v, want %s without notes", outputs, test.want)
			}
		})
	}
}

func TestGangDoesNotResumeWithoutTheFilesOfOtherRanks(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		saves  [2]string
		isLost bool
	}{
		"shards":         {[2]string{"touch .a; mv .a step-10-rank-0", "touch step-20-rank-1"}, true},
		"random states":  {[2]string{"mkdir .a; touch .a/model .a/rng_0; mv .a step-5", "mkdir step-5; touch step-5/rng_1"}, true},
		"the same state": {[2]string{"touch .a; mv .a epoch-0", "touch epoch-0 epoch-1"}, false},
		"only rank 0":    {[2]string{"touch .a; mv .a epoch-0", "true"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _ := startWithStore(t).accept(t)
			run := func(rank, start uint32, script string, saved ...*weirv1.Checkpoint) *weirv1.TaskStatus {
				task := commandTask(fmt.Sprintf("r/train/1/command/%d/%d", rank, start), "sh", "-c", `cd "$WEIR_CHECKPOINTS"; `+script)
				task.Edition, task.Gang, task.Saved = uint32(edition.Newest), &weirv1.GangPlace{Rank: rank, Size: 2}, saved
				s.sendOrder(t, nil, task)
				return s.exit(t, task.TaskId)
			}
			saved := run(0, 1, test.saves[0]+"; exit 1").GetSaved()
			run(1, 1, test.saves[1]+"; exit 1")
			exit := run(0, 2, "true", saved).GetExit()
			if exit.GetPermanent() != test.isLost || strings.Contains(exit.GetMessage(), "rank 1 wrote") != test.isLost {
				t.Errorf("exit = %v", exit)
			}
		})
	}
}
