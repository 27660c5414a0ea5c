package mutation

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
)

// The simulator's package and test.
const (
	simulatorDir  = "training/sim"
	simulatorTest = "TestAnySchedule"
)

var (
	// noAssertions leaves every bug to the simulator's checkers. An assertion would stop many bugs earlier, and so hide a
	// checker that has stopped working.
	noAssertions = patch{"internal/invariant/invariant.go", `panic("invariant: rule "`, `_ = ("invariant: rule "`}

	// restless makes the coordinators promote a backup in about half of the partitions with every assignment. That is not
	// a bug, since the protocol must tolerate any move. It exercises moves away and back, which are otherwise too rare.
	restless = patch{
		"internal/state/assignment.go",
		"topology.LeaveToSuccessors(copies, current)\n\t}",
		`topology.LeaveToSuccessors(copies, current)
		}
		for i := range copies {
			isChosen := !rollback && procs.Complete && len(staying) == len(servers) && (c.index*2654435761>>7+uint64(i))%2 == 0
			if listed := slices.Clone(copies[i].Listed); isChosen && len(listed) > 1 && slices.Contains(current[i].Listed, listed[1]) {
				listed[0], listed[1] = listed[1], listed[0]
				copies[i].Listed = listed
			}
		}`,
	}

	violation = regexp.MustCompile(`seed (\d+): .*`)
)

func TestProtocolMutantsApply(t *testing.T) {
	checkDeclared(t, simulatorDir, simulatorTest)
	forEachMutant(t, protocolMutants, func(t *testing.T, m protocolMutant) { apply(t, slices.Concat(m.patches, []patch{noAssertions})) })
	apply(t, []patch{restless})
}

// The mutants get as many schedules as 'make test-simulator' runs. The rarest bug needs about 3,000 seeds, but any change
// to the scheduler changes every seed's schedule.
func TestProtocolMutantsAreCaught(t *testing.T) {
	soak.Only(t)
	control := build(t, simulatorDir, t.TempDir(), nil)
	forEachMutant(t, protocolMutants, func(t *testing.T, m protocolMutant) {
		t.Parallel()
		binary := build(t, simulatorDir, t.TempDir(), slices.Concat(m.patches, []patch{noAssertions}))
		output, _ := runTest(t, binary, simulatorDir, simulatorTest, "-test.timeout=5m", "-schedules=10000", "-minimize=false")
		found := violation.FindStringSubmatch(output)
		if found == nil {
			t.Fatalf("the mutant survives the simulator:\n%s", output)
		}
		t.Logf("%.200s", found[0])
		if output, err := runTest(t, control, simulatorDir, simulatorTest, "-seed="+found[1]); err != nil {
			t.Errorf("seed %s fails without the mutant too: %v\n%s", found[1], err, output)
		}
	})
}

func TestRestlessPartitions(t *testing.T) {
	soak.Only(t)
	binary := build(t, simulatorDir, t.TempDir(), []patch{restless})
	output, err := runTest(t, binary, simulatorDir, simulatorTest, "-test.timeout=5m", "-schedules=1500")
	if err != nil || !strings.Contains(output, "--- PASS: "+simulatorTest+" ") {
		t.Errorf("the protocol does not tolerate needless moves: %v\n%s", err, output)
	}
}
