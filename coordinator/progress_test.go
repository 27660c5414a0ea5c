package coordinator_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/progress"
)

func TestReachedReportsCurrentAttempt(t *testing.T) {
	p := progress.NewTracker(func(string) {})
	for _, version := range []uint64{100, 140} {
		p.Record("A/train/2/worker/0/1", &weirv1.Progress{Version: version})
	}
	want := &weirv1.Reached{Training: "A/train", Version: 140, Doubt: 40}
	if got := p.Reached("A/train/2/ps/1/3"); !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	for _, id := range []string{"A/train/3/ps/1/1", "A/split/2/worker/0/1", "B/train/2/worker/0/1", "x"} {
		if got := p.Reached(id); got != nil {
			t.Errorf("Reached(%s) = %v, want nil", id, got)
		}
	}
}
