package startgc

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"runtime/metrics"
	"strings"
	"testing"
	"time"
)

func readMetric(name string) uint64 {
	samples := []metrics.Sample{{Name: name}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}

// reportCollector prints whether the first collection is postponed, and the settings that apply after it.
func reportCollector() {
	const percent = "/gc/gogc:percent"
	isPostponed := readMetric("/gc/heap/goal:bytes") > 12<<20
	runtime.GC()
	for deadline := time.Now().Add(10 * time.Second); readMetric(percent) == startPercent && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond) // Cleanups run in their own goroutine.
	}
	fmt.Printf("postponed %t, then %d, GOGC=%s\n", isPostponed, readMetric(percent), os.Getenv("GOGC"))
}

// The test executes itself, because the package acts once per process.
func TestOnlyTheFirstCollectionIsPostponed(t *testing.T) {
	if os.Getenv("WEIR_TEST_COLLECTOR") != "" {
		reportCollector()
		return
	}
	for variable, want := range map[string]string{
		"GOGC=":            "postponed true, then 100, GOGC=\n",
		"GOGC=150":         "postponed false, then 150, GOGC=150\n",
		"GOMEMLIMIT=12MiB": "postponed false, then 100, GOGC=\n",
	} {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "WEIR_TEST_COLLECTOR=1", "GOGC=", "GOMEMLIMIT=", variable)
		if output, err := child.Output(); err != nil || !strings.HasPrefix(string(output), want) {
			t.Errorf("%s: got %q, %v; want %q", variable, output, err, want)
		}
	}
}
