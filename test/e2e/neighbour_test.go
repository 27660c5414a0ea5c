package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"
)

// TestNoisyNeighbour measures how much longer a training step takes while another run grabs what it can. It prints a table and
// asserts nothing, since the machine may have other work.
func TestNoisyNeighbour(t *testing.T) {
	onlyInSoak(t)
	c := pooledCluster(t)
	neighbours := []struct{ name, script string }{
		{"none", ""},
		{"none, once more", ""}, // shows what the rest of the machine does to the figures
		{"takes all CPU", "for i in 1 2 3 4; do while :; do :; done & done; wait"},
		{"fills its memory again and again", "while :; do head -c 200m /dev/zero | tail > /dev/null; done"},
	}
	const repeats = 21
	times := make([][]time.Duration, len(neighbours))
	for range repeats { // interleaved, so that other work on the machine hits all alike
		for i, n := range neighbours {
			times[i] = append(times[i], c.stepTimeBeside(t, n.script))
		}
	}

	var text strings.Builder
	rows := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(rows, "NEIGHBOUR\tTRAINING STEP\tSLOWER BY")
	for i, n := range neighbours {
		slower := make([]float64, repeats)
		for j, alone := range times[0] {
			slower[j] = 100 * (float64(times[i][j])/float64(alone) - 1)
		}
		slices.Sort(slower)
		fmt.Fprintf(rows, "%s\t%v\t%.1f %% (%.1f to %.1f)\n", n.name, slices.Sorted(slices.Values(times[i]))[repeats/2].Round(10*time.Microsecond),
			slower[repeats/2], slower[0], slower[repeats-1])
	}
	rows.Flush() // a string takes everything
	load, _ := os.ReadFile("/proc/loadavg")
	t.Logf("medians of %d rounds, load average of the machine %s\n%s", repeats, strings.TrimSpace(string(load)), &text)
}

// stepTimeBeside trains while a script runs, if there is one, and returns how long a training step took.
func (c *cluster) stepTimeBeside(t *testing.T, script string) time.Duration {
	t.Helper()
	if script != "" {
		started := c.weir(t, "submit", "testdata/hog.yaml", "-p", "script="+script, "-o", "json")
		var hog runRecord
		if err := json.Unmarshal([]byte(started.stdout), &hog); err != nil || started.code != 0 {
			t.Fatalf("submit hog.yaml: %v\n%+v", err, started)
		}
		c.await(t, hog.Number, "command 0 runs", 1)
		defer c.weir(t, "run", "cancel", strconv.FormatUint(hog.Number, 10))
	}
	r := c.weir(t, "submit", "testdata/neighbour.yaml", "--fresh", "--watch", "-o", "json")
	var record struct {
		Steps []struct {
			Name      string
			StartedAt time.Time `json:"started_at"`
			EndedAt   time.Time `json:"ended_at"`
			Outputs   struct{ Versions int }
		}
	}
	if err := json.Unmarshal([]byte(r.stdout), &record); err != nil || r.code != 0 {
		t.Fatalf("submit neighbour.yaml: %v\n%+v", err, r)
	}
	for _, step := range record.Steps {
		if step.Name == "train" && step.Outputs.Versions > 0 {
			return step.EndedAt.Sub(step.StartedAt) / time.Duration(step.Outputs.Versions)
		}
	}
	t.Fatalf("the run has not trained:\n%s", r.stdout)
	return 0
}
