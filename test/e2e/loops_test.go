package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// largeLoopSpec sums the outputs of a loop over a list that a step makes. Every 1000th item fails.
const largeLoopSpec = `apiVersion: weir/v1
kind: Workflow
name: large-loop
inputs: {items: {type: integer}}
steps:
  list:
    operator: command
    with: {code: none, command: [sh, -c, '(echo "{\"items\": ["; seq -s, 1 ${inputs.items}; echo "]}") > $WEIR_OUTPUTS']}
  work:
    each: ${steps.list.items}
    max_failures: 0.1%
    operator: command
    with: {code: none, command: [sh, -c, 'test $((${each} % 1000)) != 0 && echo "{\"n\": ${each}}" > $WEIR_OUTPUTS']}
outputs: {n: "${steps.work.n}", failed: "${steps.work.failures.count}"}
`

func TestLargeLoopNeedsLittleMemory(t *testing.T) {
	if !soak {
		t.Skip("SKIPPED: runs 100,000 commands, which takes about 10 minutes; 'make soak' runs it")
	}
	spec := filepath.Join(t.TempDir(), "loop.yaml")
	if err := os.WriteFile(spec, []byte(largeLoopSpec), 0o600); err != nil {
		t.Fatal(err)
	}
	peakKiB := func(items int) (peak int) {
		c := startCluster(t, weirBinary(t), t.TempDir(), "GOGC=100")
		defer c.close(t)
		started := time.Now()
		if r := runWithin(t, time.Hour, c.binary, c.environment, "submit", spec, "-p", fmt.Sprint("items=", items), "--watch"); r.code != 0 {
			t.Fatalf("%d items: %s%s", items, r.stdout, r.stderr)
		}
		elapsed := time.Since(started)
		for pid, command := range c.processes() {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // A process that has exited counts as 0.
			_, rest, _ := strings.Cut(string(status), "VmHWM:")
			var kib int
			if _, err := fmt.Sscan(rest, &kib); err == nil && strings.Contains(command, " coordinator ") {
				peak = max(peak, kib)
			}
		}
		if peak == 0 {
			t.Skip("SKIPPED: needs /proc")
		}
		t.Logf("%d items in %v; the largest coordinator peaked at %d MiB", items, elapsed.Round(time.Second), peak>>10)
		for state, want := range map[string]int{" succeeded ": items - items/1000, " failed ": items / 1000} {
			if got := strings.Count(c.weir(t, "run", "items", "1", "--limit", "0").stdout, state); got != want {
				t.Errorf("%d of %d items%s, want %d", got, items, state, want)
			}
		}
		return peak
	}
	if small, large := peakKiB(1000), peakKiB(100_000); large > 2*small {
		t.Errorf("a coordinator needs %d KiB for 100,000 items, and %d KiB for 1000", large, small)
	}
}
