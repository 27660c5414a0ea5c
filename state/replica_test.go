package state

import (
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/deploy"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestPoolProcessHasShorterBackoff(t *testing.T) {
	ended := time.Unix(1000, 0)
	for failed, want := range []struct{ dedicated, shared time.Duration }{
		{0, 0}, {time.Second, 0}, {2 * time.Second, time.Second}, {4 * time.Second, 2 * time.Second}, {8 * time.Second, 2 * time.Second},
	} {
		task := &weirv1.Task{EndedAt: timestamppb.New(ended), FailedStarts: uint32(failed)}
		dedicated := deploy.ReplacementTime(task).Sub(ended)
		task.Frames = true
		if shared := deploy.ReplacementTime(task).Sub(ended); dedicated != want.dedicated || shared != want.shared {
			t.Errorf("after %d failed starts, the backoff is %v for a single model and %v for many, want %v", failed, dedicated, shared, want)
		}
	}
}
