package runs

import (
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestStepLinesOmitOnlyAnErrorThatIsExplained(t *testing.T) {
	const reason = "command 0 exited with code 7: no such table"
	for name, c := range map[string]struct {
		state   weirv1.RunState
		signal  string
		isShown bool
	}{
		"the explanation quotes it":      {weirv1.RunState_RUN_STATE_FAILED, "", false},
		"the explanation names a signal": {weirv1.RunState_RUN_STATE_FAILED, "SIGABRT", true},
		"there is no explanation yet":    {weirv1.RunState_RUN_STATE_RUNNING, "", true},
	} {
		task := &weirv1.Task{Exit: &weirv1.Exit{Code: 7, Signal: c.signal, Message: "no such table"}}
		run := &weirv1.Run{
			State: c.state, Failure: &weirv1.Failure{Step: "load", Message: reason, Task: task},
			Steps: []*weirv1.Step{{Name: "load", State: weirv1.StepState_STEP_STATE_FAILED, Reason: reason}},
		}
		line := DescribeRun(withoutError(run), nil, time.Now())[1]
		if strings.Contains(line, "no such table") != c.isShown || !strings.Contains(line, "code 7") || run.Steps[0].Reason != reason {
			t.Errorf("%s: the line is %q, and the original reason %q", name, line, run.Steps[0].Reason)
		}
	}
}
