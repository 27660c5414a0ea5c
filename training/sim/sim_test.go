package sim

import (
	"flag"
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
	all       = flag.Bool("all", false, "continue after a failure")
	minimizes = flag.Bool("minimize", true, "remove the faults that a failure does not need, and print the end of its transcript")
	schedules = flag.Uint64("schedules", 100, "number of schedules with at least five faults to run; others do not count")
	soakTime  = flag.Duration("for", 45*time.Second, "how long TestSoak runs")
)

// lazyGC is the GC percentage for simulations, which allocate much and retain almost nothing.
const lazyGC = 2000

// TestAnySchedule runs random fault schedules, one per seed.
func TestAnySchedule(t *testing.T) {
	if *seed != 0 {
		r := Run(*seed, Options{Kind: -1, Trace: true, Frames: *frames})
		t.Logf("%d events, %v\n%s", r.Events, r.faults, strings.Join(r.Transcript, "\n"))
		if r.Violation != "" {
			t.Error(r.Violation)
		}
		return
	}
	runSeeds(t, *first, func(numHard uint64) bool { return numHard < *schedules })
}

// TestRegressionSeeds replays the seeds with which soak runs found rare bugs.
func TestRegressionSeeds(t *testing.T) {
	for fault, seed := range map[string]uint64{
		"a partition moves away and back between a worker's push and its pull":    1885594529584822,
		"two async copies reach the same position through different updates":      1885603643805588,
		"a backup is briefly promoted in the middle of an update":                 1885603999303090,
		"a copy joins at the final version and is promoted before its checkpoint": 1885606396474716,
	} {
		if r := Run(seed, Options{Kind: -1, noLinks: true}); r.Violation != "" {
			t.Errorf("%s: %s", fault, r.Violation)
		}
	}
}

// TestSoak runs fresh seeds for the time that -for specifies.
func TestSoak(t *testing.T) {
	soak.Only(t)
	start := time.Now()
	runSeeds(t, uint64(start.Unix())<<20, func(uint64) bool { return time.Since(start) < *soakTime })
}

// runSeeds runs the seeds after startAfter on all CPUs while shouldContinue returns true. Its argument counts the
// schedules with at least five faults.
func runSeeds(t *testing.T, startAfter uint64, shouldContinue func(numHard uint64) bool) {
	var next, numHard, events, faults, rollbacks, repeated atomic.Uint64
	next.Store(startAfter)
	defer debug.SetGCPercent(debug.SetGCPercent(lazyGC))
	start := time.Now()
	covered := make(Coverage)
	var mu sync.Mutex // guards covered
	var running sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		running.Go(func() {
			o := Options{Kind: -1, references: newReferences()}
			for (*all || !t.Failed()) && shouldContinue(numHard.Load()) {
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
