package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDataBehindALinkIsNotCached(t *testing.T) {
	t.Parallel()
	c, rates := pooledCluster(t), t.TempDir()
	spec := writeSpec(t, "linked", `read: {operator: command, cache: true, with: {command: [sh, -c, 'cp rates/today.json "$WEIR_OUTPUTS"']}}`)
	if err := os.Symlink(rates, filepath.Join(filepath.Dir(spec), "rates")); err != nil {
		t.Fatal(err)
	}
	for _, want := range []int{3, 4} {
		if err := os.WriteFile(filepath.Join(rates, "today.json"), fmt.Appendf(nil, `{"rate": %d}`, want), 0o644); err != nil {
			t.Fatal(err)
		}
		var record runRecord
		var got int
		c.decode(t, &record, "submit", spec, "--watch")
		record.step(t, "read").output(t, "rate", &got)
		if got != want {
			t.Errorf("rate %d, want %d", got, want)
		}
	}
}

func TestRoutingKeyIsCheckedAndLogsEndWithTheDeployment(t *testing.T) {
	t.Parallel()
	c, producer := newCluster(t), &compactingProducer{t: t, dir: t.TempDir()}
	for n := range 40 {
		producer.files = append(producer.files, impression(n))
	}
	producer.put("all.csv", producer.files...)
	c.mustSucceed(t, exportSpec(t, "routed", producer.dir))
	c.weir(t, "deploy", "routed")
	c.mustSucceed(t, exportSpec(t, "routed", producer.dir), "--set", "train.batch=5")
	if r := c.weir(t, "deploy", "routed", "--traffic", "0.5", "--by", "usre"); r.code == 0 || !strings.Contains(r.stderr, `did you mean "user"`) {
		t.Errorf("a misspelled key: %+v", r)
	}
	if r := c.weir(t, "deploy", "routed", "--traffic", "0.5", "--by", "session"); r.code != 0 || !strings.Contains(r.stdout+r.stderr, "routed at random") {
		t.Errorf("a key that is no input: %+v", r)
	}
	const earlierLine = "deployment=routed model=routed version=1"
	if logs := c.weir(t, "deployment", "logs", "routed").stdout; !strings.Contains(logs, earlierLine) {
		t.Errorf("the logs lack the first version:\n%s", logs)
	}
	c.weir(t, "deployment", "rm", "routed")
	c.weir(t, "deploy", "routed@2")
	if r := c.weir(t, "deployment", "logs", "routed"); r.code != 0 || strings.Contains(r.stdout, earlierLine) {
		t.Errorf("the logs of the next deployment with the name: %+v", r)
	}
	c.weir(t, "deployment", "rm", "routed")
}
