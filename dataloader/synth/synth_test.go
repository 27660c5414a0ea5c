package synth_test

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/synth"
)

func TestClicks(t *testing.T) {
	var first, second strings.Builder
	c := synth.Clicks{Records: 20_000, Users: 1000, Items: 100, Seed: 3}
	truth, err := c.WriteCSV(&first)
	if err != nil {
		t.Fatal(err)
	}
	if truth.Clicked < 0.05 || truth.Clicked > 0.3 || truth.AUC < 0.75 || truth.AUC > 0.95 || truth.LogLoss > 0.4 {
		t.Errorf("implausible scores for click data: %+v", truth)
	}
	if _, err := c.WriteCSV(&second); err != nil || first.String() != second.String() {
		t.Errorf("the same settings produced a different file (%v)", err)
	}
	lines := strings.Split(strings.TrimSpace(first.String()), "\n")
	if len(lines) != c.Records+1 {
		t.Errorf("%d lines", len(lines))
	}
	counts := map[string]int{}
	for _, line := range lines[1:] {
		user, _, _ := strings.Cut(line, ",")
		counts[user]++
	}
	if counts["u0"] < 5*counts["u9"] || len(counts) < 900 {
		t.Errorf("the first of %d users is seen %d times, the tenth %d times", len(counts), counts["u0"], counts["u9"])
	}
	if _, err := (synth.Clicks{Records: 1}).WriteCSV(&second); err == nil {
		t.Error("no error without users")
	}
}
