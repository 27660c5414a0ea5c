//go:build planted

package sim

import (
	"runtime/debug"
	"testing"

	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/test/soak"
)

// maxSeeds is far more than needed for the rarest bug, which about one seed in 3,000 finds. The margin is needed because
// any change to the scheduler changes every seed's schedule.
const maxSeeds = 20_000

// TestPlantedBugsAreFound enables each planted bug in turn. Each must violate an invariant.
func TestPlantedBugsAreFound(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(lazyGC))
	o := Options{Kind: -1, references: newReferences()}
	for bug := planted.None + 1; bug < planted.NumBugs; bug++ {
		planted.Plant(bug)
		planted.SetRestless(bug == planted.MissesMoves)
		for seed := uint64(1); ; seed++ {
			if r := Run(seed, o); r.Violation != "" {
				t.Logf("bug %d, seed %d: %.160s", bug, seed, r.Violation)
				break
			}
			if seed == maxSeeds {
				t.Errorf("bug %d is not found", bug)
				break
			}
		}
	}
	planted.Plant(planted.None)
	planted.SetRestless(false)
}

// TestRestlessPartitions runs TestAnySchedule, with the same flags, under coordinators that move partitions constantly.
func TestRestlessPartitions(t *testing.T) {
	planted.SetRestless(true)
	defer planted.SetRestless(false)
	*schedules = max(*schedules, soak.Size[uint64](0, 1500))
	TestAnySchedule(t)
}
