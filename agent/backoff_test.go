package agent

import (
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestRejectedSubmissionsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &Dispatcher{engine: new(fakeEngine), logger: slog.New(slog.DiscardHandler), onWait: func(string, string) {}}
		gang := []*charge{{spec: &weirv1.TaskSpec{TaskId: "r/train/1/worker/0/1"}}}
		var pauses []int
		for attempt := range 8 {
			if attempt == 2 {
				gang = append(gang, &charge{spec: &weirv1.TaskSpec{TaskId: "r/train/1/worker/1/1"}})
			}
			d.finishSubmit(t.Context(), gang, errors.New("QOSMaxSubmitJobPerUserLimit"))
			if first, last := gang[0].due, gang[len(gang)-1].due; !first.Equal(last) {
				t.Fatalf("the tasks of one gang are due at %v and %v", first, last)
			}
			pauses = append(pauses, int(time.Until(gang[0].due).Seconds()))
		}
		if want := []int{5, 10, 20, 40, 80, 120, 120, 120}; !slices.Equal(pauses, want) {
			t.Errorf("got pauses of %v s, want %v", pauses, want)
		}
	})
}
