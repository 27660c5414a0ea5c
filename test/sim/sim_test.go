package sim

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/soak"
)

var (
	seed      = flag.Uint64("seed", 0, "run only the simulation with this seed, and print its transcript")
	frames    = flag.Bool("frames", false, "include every frame in the transcript")
	first     = flag.Uint64("first", 0, "start after this seed")
	hosted    = flag.Bool("hosted", false, "start the jobs of TestAnySchedule as one process")
	all       = flag.Bool("all", false, "continue after a failure")
	minimizes = flag.Bool("minimize", true, "remove the faults that a failure does not need, and print the end of its transcript")
	schedules = flag.Uint64("schedules", 100, "number of schedules with at least five faults to run; others do not count")
)

// lazyGC is the GC percentage for simulations, which allocate much and retain almost nothing.
const lazyGC = 2000

// TestAnySchedule runs random fault schedules, one per seed.
func TestAnySchedule(t *testing.T) {
	if *seed != 0 {
		r := Run(*seed, Options{Kind: -1, Hosted: *hosted, Trace: true, Frames: *frames})
		t.Logf("fingerprint %q, %v\n%s", fingerprint(r), r.faults, strings.Join(r.Transcript, "\n"))
		if r.Violation != "" {
			t.Error(r.Violation)
		}
		return
	}
	runSeeds(t, *first, *schedules, *hosted)
}

// TestHostedSchedules runs random fault schedules for jobs that start as one process, and that scaling moves to separate
// ones.
func TestHostedSchedules(t *testing.T) {
	if r := Run(1, Options{Kind: -1, Hosted: true, faults: []fault{}}); r.Violation != "" || r.DirectSteps == 0 {
		t.Fatalf("without faults, %d steps were direct: %s", r.DirectSteps, r.Violation)
	}
	runSeeds(t, *first, *schedules, true)
}

// fingerprint identifies the schedule that a seed produced. All delays are random numbers of nanoseconds from one
// source, so any other sequence of events ends at another time.
func fingerprint(r Result) string { return fmt.Sprintf("%d events in %v", r.Events, r.Elapsed) }

// TestRegressionSeeds replays, for each protocol bug in test/mutation, a schedule that exposes it. A change to the
// simulator or the protocol can give a seed another schedule, which would pass with the bug too. The test then fails
// until the seeds are found again.
func TestRegressionSeeds(t *testing.T) {
	content, err := os.ReadFile("testdata/seeds.json")
	if err != nil {
		t.Fatal(err)
	}
	var byBug map[string]struct {
		Seed        uint64
		Fingerprint string
	}
	if err := json.Unmarshal(content, &byBug); err != nil {
		t.Fatal(err)
	}
	o := Options{Kind: -1, references: newReferences()}
	for _, bug := range slices.Sorted(maps.Keys(byBug)) {
		t.Run(bug, func(t *testing.T) {
			recorded := byBug[bug]
			r := Run(recorded.Seed, o)
			if r.Violation != "" {
				t.Fatalf("seed %d: %s", r.Seed, r.Violation)
			}
			if got := fingerprint(r); got != recorded.Fingerprint {
				t.Errorf("seeds.json: seed %d now has %s instead of %s; find the seeds again with "+
					"'%s=1 go test ./test/mutation -run TestProtocolMutantsAreCaught -rewrite'", r.Seed, got, recorded.Fingerprint, soak.Variable)
			}
		})
	}
}

// TestSoak runs fresh seeds. It misses a bug that one schedule in 3,000 exposes about once in 800 runs.
func TestSoak(t *testing.T) {
	soak.Only(t)
	const numSchedules = 20_000
	startAfter := uint64(time.Now().Unix()) << 20
	// This comes first, because a hang or a fatal error would not report its seed.
	t.Logf("to repeat this run: go test ./test/sim -run Any -v -first %d -schedules %d", startAfter, numSchedules)
	runSeeds(t, startAfter, numSchedules, false)
	runSeeds(t, startAfter, numSchedules/4, true)
}

// runSeeds runs the seeds after startAfter on all CPUs, until numSchedules of them have had at least five faults.
func runSeeds(t *testing.T, startAfter, numSchedules uint64, isHosted bool) {
	var next, numHard, events, faults, rollbacks, repeated atomic.Uint64
	next.Store(startAfter)
	defer debug.SetGCPercent(debug.SetGCPercent(lazyGC))
	start := time.Now()
	covered := make(Coverage)
	var mu sync.Mutex // guards covered
	var running sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		running.Go(func() {
			o := Options{Kind: -1, Hosted: isHosted, references: newReferences()}
			for (*all || !t.Failed()) && numHard.Load() < numSchedules {
				seed := next.Add(1)
				r := Run(seed, o)
				if r.Faults >= 5 {
					numHard.Add(1)
				}
				events.Add(uint64(r.Events))
				faults.Add(uint64(r.Faults))
				rollbacks.Add(uint64(r.Rollbacks))
				repeated.Add(uint64(r.Repeated))
				mu.Lock()
				covered.Add(r.covered)
				mu.Unlock()
				switch {
				case r.Violation == "":
				case !*minimizes:
					t.Errorf("seed %d: %s", seed, r.Violation)
				default:
					minimized := minimize(r, o)
					t.Errorf("seed %d: %s\nwith %v alone: %s\n%s", seed, r.Violation, minimized.faults, minimized.Violation, tail(minimized.Transcript, 30))
					t.Logf("to reproduce: go test ./test/sim -run Any -v -hosted=%t -seed %d", isHosted, seed)
				}
			}
		})
	}
	running.Wait()
	t.Logf("%d schedules from seed %d in %v, %d with at least five faults: %d events, %d faults, %d rollbacks, %d training steps repeated\n%v",
		next.Load()-startAfter, startAfter+1, time.Since(start).Round(time.Millisecond), numHard.Load(), events.Load(), faults.Load(), rollbacks.Load(), repeated.Load(), covered)
}

func tail(lines []string, n int) string { return strings.Join(lines[max(len(lines)-n, 0):], "\n") }

// minimize shrinks a failing schedule by removing the faults that the failure does not need. It returns the result with
// its transcript, whose violation may differ from the original.
func minimize(r Result, o Options) Result {
	smallest := r
	for i := 0; i < len(smallest.faults); {
		o.faults = slices.Delete(slices.Clone(smallest.faults), i, i+1)
		for k := range o.faults {
			o.faults[k].fired = false
		}
		if result := Run(r.Seed, o); result.Violation != "" {
			smallest = result
		} else {
			i++
		}
	}
	o.faults, o.Trace = slices.Clone(smallest.faults), true
	for k := range o.faults {
		o.faults[k].fired = false
	}
	return Run(r.Seed, o)
}
