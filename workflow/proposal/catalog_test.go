package proposal

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
)

func TestPositivesOnlyDataGetsACatalog(t *testing.T) {
	user, item := integerColumn("user_id", 900), textColumn("movie", 1600, 1)
	clicks := table(100_000, user, item, dataloader.Column{Name: "at", Type: dataloader.TypeTime, Distinct: 5000})
	_, text := propose(t, clicks)
	for _, want := range []string{"group: user_id", `catalog: {by: "movie"}`, "ignore:\n        - at", "factors: 64", "l2: 0.0003}", "batch: 512", "epochs: 8"} {
		if !strings.Contains(text, want) {
			t.Errorf("missing %q in\n%s", want, text)
		}
	}
	if _, text := propose(t, table(5000, user, item)); !strings.Contains(text, "l2: 0.0003}") || !strings.Contains(text, "epochs: 40") {
		t.Errorf("a small, sparse table needs the same penalty and more epochs:\n%s", text)
	}
	if p, err := New("clicks.csv", clicks, "movie"); err != nil || p.Retrieval != nil {
		t.Errorf("with a label: got %+v, %v", p, err)
	}
	if p, _ := propose(t, table(100_000, user, item, binaryLabel(90_000, 10_000))); p.Retrieval != nil {
		t.Error("a table with an outcome is treated as positives only")
	}
}
