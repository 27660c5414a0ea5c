package sim

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var (
	seed      = flag.Uint64("seed", 0, "run only the simulation with this seed, and tell what happens")
	frames    = flag.Bool("frames", false, "tell of all frames, too")
	first     = flag.Uint64("first", 0, "the seed before the first")
	all       = flag.Bool("all", false, "go on after a failure")
	schedules = flag.Uint64("schedules", 250, "how many schedules with at least five faults to try; others come on top")
)

// lazyGC suits simulations: they leave much garbage, and keep next to nothing.
const lazyGC = 2000

// TestAnySchedule tries trainings against faults that each seed plans.
func TestAnySchedule(t *testing.T) {
	if *seed != 0 {
		r := Run(*seed, Options{Kind: -1, Tell: true, Frames: *frames})
		t.Logf("%d events, %v\n%s", r.Events, r.faults, strings.Join(r.Transcript, "\n"))
		if r.Violation != "" {
			t.Error(r.Violation)
		}
		return
	}
	want := *schedules
	if os.Getenv("WEIR_SOAK") != "" {
		want = max(want, 1000)
	}
	try(t, *first, func(hard uint64) bool { return hard < want })
}

// TestSeedsThatFailed runs the seeds by which long runs have found faults that few schedules show.
func TestSeedsThatFailed(t *testing.T) {
	for fault, seed := range map[string]uint64{
		"a partition moves away and back between a worker's push and its pull": 1885594529584822,
		"two copies in async reach the same position by other updates":         1885603643805588,
		"a backup leads for a moment in the middle of an update":               1885603999303090,
		"a copy joins with the last version, and leads before its checkpoint":  1885606396474716,
	} {
		if r := Run(seed, Options{Kind: -1, noLinks: true}); r.Violation != "" {
			t.Errorf("%s: %s", fault, r.Violation)
		}
	}
}

// TestSoak tries new seeds for as long as it is told to.
func TestSoak(t *testing.T) {
	if os.Getenv("WEIR_SOAK") == "" {
		t.Skip("it takes long: set WEIR_SOAK=1, and WEIR_SOAK_FOR=30m for a time other than a minute")
	}
	span := time.Minute
	if text := os.Getenv("WEIR_SOAK_FOR"); text != "" {
		var err error
		if span, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	began := time.Now()
	try(t, uint64(began.Unix())<<20, func(uint64) bool { return time.Since(began) < span })
}

// try runs the seeds behind one on all processors, for as long as goOn says so. It is told how many schedules had five faults or more.
func try(t *testing.T, before uint64, goOn func(hard uint64) bool) {
	var next, hard, events, faults, rollbacks, repeated atomic.Uint64
	next.Store(before)
	defer debug.SetGCPercent(debug.SetGCPercent(lazyGC))
	began := time.Now()
	covered := make(Coverage)
	var mu sync.Mutex // guards covered
	var running sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		running.Go(func() {
			o := Options{Kind: -1, truths: newTruths()}
			for (*all || !t.Failed()) && goOn(hard.Load()) {
				seed := next.Add(1)
				r := Run(seed, o)
				if r.Faults >= 5 {
					hard.Add(1)
				}
				events.Add(uint64(r.Events))
				faults.Add(uint64(r.Faults))
				rollbacks.Add(uint64(r.Rollbacks))
				repeated.Add(uint64(r.Repeated))
				mu.Lock()
				covered.Add(r.covered)
				mu.Unlock()
				if r.Violation != "" {
					small := Shrink(r, o)
					t.Errorf("seed %d: %s\nwith %v alone: %s\n%s", seed, r.Violation, small.faults, small.Violation, tail(small.Transcript, 30))
				}
			}
		})
	}
	running.Wait()
	t.Logf("%d schedules from seed %d on in %v, %d with five faults or more: %d events, %d faults, %d returns to a checkpoint, %d training steps repeated\n%v",
		next.Load()-before, before+1, time.Since(began).Round(time.Millisecond), hard.Load(), events.Load(), faults.Load(), rollbacks.Load(), repeated.Load(), covered)
}

func tail(lines []string, n int) string { return strings.Join(lines[max(len(lines)-n, 0):], "\n") }
