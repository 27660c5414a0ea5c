//go:build planted

package sim

import (
	"runtime/debug"
	"testing"

	"github.com/weir-ml/weir/internal/fault/planted"
)

// mostSeeds is far more than the rarest bug needs, which about one seed in 500 finds. Any change of the scheduler gives each seed another schedule.
const mostSeeds = 5000

// TestPlantedBugsAreFound plants one mistake after the other. Each must break an invariant.
func TestPlantedBugsAreFound(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(lazyGC))
	o := Options{Kind: -1, truths: newTruths()}
	for bug := planted.None + 1; bug < planted.NumBugs; bug++ {
		planted.Plant(bug)
		planted.SetRestless(bug == planted.MissesMoves)
		for seed := uint64(1); ; seed++ {
			if r := Run(seed, o); r.Violation != "" {
				t.Logf("bug %d, seed %d: %.160s", bug, seed, r.Violation)
				break
			}
			if seed == mostSeeds {
				t.Errorf("bug %d is not found", bug)
				break
			}
		}
	}
	planted.Plant(planted.None)
	planted.SetRestless(false)
}

// TestRestlessPartitions is TestAnySchedule, with the same flags, under coordinators that move partitions all the time.
func TestRestlessPartitions(t *testing.T) {
	planted.SetRestless(true)
	defer planted.SetRestless(false)
	TestAnySchedule(t)
}
