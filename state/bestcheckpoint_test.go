package state_test

import (
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
)

func TestBestCheckpointIsRetained(t *testing.T) {
	for format, want := range map[uint32][]uint64{2: {7, 8}, state.Format: {5, 7, 8}} {
		l := newLog()
		l.format = format
		training := trainStep(1)
		training.Config = `{"checkpoint_keep": 2}`
		l.mustApply(t, submit("A", training))
		for version := range uint64(8) {
			l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{
				Training: "A/train", Version: version + 1, Base: version, Best: version+1 == 2 || version+1 == 5,
			}}})
		}
		var kept []uint64
		for _, c := range l.Checkpoints("A") {
			kept = append(kept, c.Version)
		}
		if !slices.Equal(kept, want) {
			t.Errorf("format %d keeps versions %v, want %v", format, kept, want)
		}
	}
}
