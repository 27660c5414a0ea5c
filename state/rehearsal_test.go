package state_test

import (
	"bytes"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/workflow"
)

func TestRehearsalEndsAllRuns(t *testing.T) {
	const samples = 15
	for _, file := range []string{"testdata/format-9.history.gz", "testdata/format-9-cluster.history.gz"} {
		original, history := state.New(), readHistory(t, file)
		for i, r := range history {
			original.Apply(uint64(i+1), r.entry)
			if i%(len(history)/samples+1) != 0 {
				continue
			}
			content, err := original.Snapshot()
			if err != nil {
				t.Fatal(err)
			}
			m := state.New()
			if err := m.Restore(bytes.NewReader(content)); err != nil {
				t.Fatal(err)
			}
			entry := recovery(&weirv1.Recovery{Coordinator: member("c1", "host", true), Rehearsal: true})
			entry.Format, entry.Time = state.Format, r.entry.Time
			if err := m.Apply(m.Index()+1, entry).Err; err != nil {
				t.Fatalf("%s, after entry %d: %v", file, i+1, err)
			}
			for _, id := range m.RunIDs() {
				if run, _ := m.FindRun(id); !workflow.RunEnded(run.GetState()) {
					t.Fatalf("%s, after entry %d: still active: %v", file, i+1, run)
				}
			}
		}
	}
}
