package explain

import (
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestLeakIsDiagnosed(t *testing.T) {
	for name, test := range map[string]struct {
		versions []uint64
		exit     *weirv1.Exit
		want     string
	}{
		"progress between kills": {[]uint64{140, 280, 420, 560}, &weirv1.Exit{OutOfMemory: true}, "worker 0 ran out of memory 4 times, about every 140 training steps"},
		"too few kills":          {[]uint64{140, 280}, &weirv1.Exit{OutOfMemory: true}, ""},
		"no progress":            {[]uint64{7, 7, 7}, &weirv1.Exit{OutOfMemory: true}, ""},
		"another cause":          {[]uint64{140, 280, 420}, &weirv1.Exit{Signal: "SIGKILL"}, ""},
	} {
		for _, state := range []weirv1.RunState{weirv1.RunState_RUN_STATE_RUNNING, weirv1.RunState_RUN_STATE_SUCCEEDED} {
			run := &weirv1.Run{State: state, Steps: []*weirv1.Step{{
				Name: "train", State: weirv1.StepState_STEP_STATE_RUNNING,
				Tasks: []*weirv1.Task{{Id: "A/train/1/worker/0/9", Role: weirv1.Role_ROLE_WORKER}},
			}}}
			for i, version := range test.versions {
				run.Events = append(run.Events, &weirv1.Event{
					Kind: weirv1.EventKind_EVENT_KIND_TASK_LOST, TaskId: fmt.Sprint("A/train/1/worker/0/", i+1), Version: version, Exit: test.exit,
				})
			}
			got := Explain(Facts{Run: run}).Sentence
			if !strings.Contains(got, test.want) || strings.Contains(got, "grows with each step") != (test.want != "") {
				t.Errorf("%s, %v: %q", name, state, got)
			}
		}
	}
}

func TestRejectedRecordIsBlamedBeforeTheCode(t *testing.T) {
	for message, want := range map[string]string{
		"/d/chat noir/1.jpg: inet:Net: prepare failed: OSError: truncated": "Fix or remove /d/chat noir/1.jpg, or handle it in prepare, and resubmit",
		"t.csv, record 7: inet:Net: prepare failed: ValueError: too long":  "Fix or remove t.csv, record 7, or handle it in prepare, and resubmit",
		"inet:Net: ValueError: wrong shape":                                "Fix inet.py and resubmit",
	} {
		run := new(weirv1.Run)
		advice := Facts{Run: run, Failed: run}.adviseFailed(&weirv1.Cause{Kind: kindExit, Message: message, Place: "inet.py:10"})
		if advice[0].Text != want {
			t.Errorf("%s: got %q", message, advice[0].Text)
		}
	}
}
