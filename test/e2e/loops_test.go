package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// largeLoopSpec loops over a list that a step makes. Every item is a child run, but only every 100th starts a process,
// which keeps the test short. Every 1000th fails. The output random is not reproducible.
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
    steps:
      item:
        when: each % 100 == 0
        operator: command
        with: {code: none, command: [sh, -c, 'test $((${each} % 1000)) != 0 && echo "{\"n\": ${each}, \"random\": $(od -An -N2 -tu2 /dev/urandom)}" > $WEIR_OUTPUTS']}
outputs: {n: "${steps.work.item.n}", random: "${steps.work.item.random}", failed: "${steps.work.failures.count}"}
`

// runLargeLoop runs largeLoopSpec as run 1 of a new cluster.
func runLargeLoop(t *testing.T, items int) *cluster {
	t.Helper()
	spec := filepath.Join(t.TempDir(), "loop.yaml")
	if err := os.WriteFile(spec, []byte(largeLoopSpec), 0o600); err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, weirBinary(t), t.TempDir(), "GOGC=100")
	t.Cleanup(func() { c.close(t) })
	if r := runWithin(t, 4*hang.Timeout, c.binary, c.environment, "submit", spec, "-p", fmt.Sprint("items=", items), "--watch"); r.code != 0 {
		t.Fatalf("%d items: %s%s", items, r.stdout, r.stderr)
	}
	return c
}

// peakCoordinatorKiB returns the highest resident memory that any coordinator of c has had.
func peakCoordinatorKiB(t *testing.T, c *cluster) (peak int) {
	t.Helper()
	for pid, command := range c.processes() {
		if !strings.Contains(command, " coordinator --id ") {
			continue
		}
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(status), "VmHWM:")
		var kib int
		if _, err := fmt.Sscan(rest, &kib); err != nil {
			t.Fatalf("VmHWM of process %d: %v", pid, err)
		}
		peak = max(peak, kib)
	}
	if peak == 0 {
		t.Fatal("found no coordinator process")
	}
	return peak
}

func TestLargeLoopNeedsLittleMemory(t *testing.T) {
	soak.Only(t)
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: reading process memory requires Linux's /proc")
	}
	var peaks []int
	for _, items := range []int{1000, 20_000} {
		if !t.Run(fmt.Sprint(items), func(t *testing.T) {
			c := runLargeLoop(t, items)
			peak := peakCoordinatorKiB(t, c)
			peaks = append(peaks, peak)
			t.Logf("the largest coordinator peaked at %d MiB", peak>>10)
			listed := c.weir(t, "run", "items", "1", "--limit", "0").stdout
			for state, want := range map[string]int{"succeeded": items - items/1000, "failed": items / 1000} {
				if got := len(regexp.MustCompile(`(?m)^.* `+state+`\b`).FindAllString(listed, -1)); got != want {
					t.Errorf("%d items %s, want %d", got, state, want)
				}
			}
			r := runWithin(t, 2*hang.Timeout, c.binary, c.environment, "run", "rm", "1")
			if want := fmt.Sprintf("removed run 1 and %d child runs", items); !strings.Contains(r.stdout, want) {
				t.Errorf("got %q, want %q", r.stdout+r.stderr, want)
			}
		}) {
			return
		}
	}
	if len(peaks) == 2 && peaks[1] > 2*peaks[0] {
		t.Errorf("a coordinator needs %d KiB for 20,000 items, and %d KiB for 1000", peaks[1], peaks[0])
	}
}

func TestReproduceComparesTheItemsOfALargeLoop(t *testing.T) {
	t.Parallel()
	c := runLargeLoop(t, 2000)
	r := runWithin(t, 2*hang.Timeout, c.binary, c.environment, "run", "reproduce", "1")
	for _, want := range []string{`work\.\*\.item\.n .* same`, `work\.\*\.item\.random .* DIFFERENT`} {
		if r.code != 1 || !regexp.MustCompile(want).MatchString(r.stdout) {
			t.Errorf("exit code %d, want 1 and %s:\n%s%s", r.code, want, r.stdout, r.stderr)
		}
	}
}
