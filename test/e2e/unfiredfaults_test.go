package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestFaultsOfTrainingAreReportedAndMarked(t *testing.T) {
	t.Parallel()
	c := startCluster(t, weirBinary(t), t.TempDir())
	defer func() { c.close(t) }()
	digits := absPath(t, "..", "..", "examples", "digits", "digits.yaml")
	if r := c.weir(t, "submit", digits, "--fault", "train/worker/9@20"); r.code == 0 || !strings.Contains(r.stderr, "has no worker 9") {
		t.Errorf("want a refusal of worker 9:\n%s", r.stderr)
	}
	c.mustExit(t, false, "submit "+digits+" --fault split/worker/0@20", "step split is no training job")
	r := c.weir(t, "submit", digits, "--watch", "-p", "epochs=10", "--set", "train.checkpoint_every=50",
		"--fault", "train/ps/0@90", "--fault", "train/ps/0@900000")
	if r.code != 1 || strings.Count(r.stderr, "--fault:") != 1 || !strings.Contains(r.stderr, "training step 900000 never fired") {
		t.Errorf("want a failure for the second fault: %+v", r)
	}
	c.mustPrint(t, "model show digits")
	awaitSuccess(t, func() error {
		shown := strings.Join(strings.Fields(c.outputOrFail(t, "run", "show")), " ")
		if strings.Count(shown, "never fired") != 1 || strings.Contains(shown, "step 90 never fired") {
			return fmt.Errorf("want a warning of the second fault: %s", shown)
		}
		return nil
	})
	var curves struct {
		Runs []struct {
			Marks []struct {
				Kind string
				Step int
			}
		}
	}
	if err := json.Unmarshal([]byte(c.outputOrFail(t, "api", "/curves?runs=1")), &curves); err != nil {
		t.Fatal(err)
	}
	if marks := fmt.Sprint(curves.Runs[0].Marks); !strings.Contains(marks, "{lost 90}") {
		t.Errorf("the marks are %s, want the loss at step 90", marks)
	}
}
