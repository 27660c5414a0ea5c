package mutation

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
)

// The simulator's package and tests.
const (
	simulatorDir  = "test/sim"
	simulatorTest = "TestAnySchedule"
	replayTest    = "TestRegressionSeeds"
)

var (
	// noAssertions leaves every bug to the simulator's checkers. An assertion would stop many bugs earlier, and so hide a
	// checker that has stopped working.
	noAssertions = patch{"internal/invariant/invariant.go", `panic("invariant: rule "`, `_ = ("invariant: rule "`}

	// restless makes the coordinators promote a backup in about half of the partitions with every assignment. That is not
	// a bug, since the protocol must tolerate any move. It exercises moves away and back, which are otherwise too rare.
	restless = patch{
		"state/assignment.go",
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
	checkDeclared(t, simulatorDir, replayTest)
	seeds := readSeeds(t)
	forEachMutant(t, protocolMutants, func(t *testing.T, m protocolMutant) {
		apply(t, slices.Concat(m.patches, []patch{noAssertions}))
		if _, ok := seeds[m.name]; !ok {
			t.Errorf("%s: has no seed for the mutant; run '%s'", seedsFile, rewriteCommand)
		}
	})
	apply(t, []patch{restless})
}

// Each mutant must cause a violation in the schedule that CI replays for it. A changed fingerprint does not count.
func TestProtocolMutantsAreCaught(t *testing.T) {
	soak.Only(t)
	control := build(t, simulatorDir, t.TempDir(), nil)
	var mu sync.Mutex // guards seedsFile
	forEachMutant(t, protocolMutants, func(t *testing.T, m protocolMutant) {
		t.Parallel()
		binary := build(t, simulatorDir, t.TempDir(), slices.Concat(m.patches, []patch{noAssertions}))
		if *rewrite {
			found := findSeed(t, binary, control)
			mu.Lock()
			defer mu.Unlock() // The replays below read the file.
			recordSeed(t, m, found)
		}
		subtest := replayTest + "/" + regexp.QuoteMeta(m.name)
		if output, err := runTest(t, control, simulatorDir, subtest); err != nil {
			t.Fatalf("%s does not pass without the mutant: %v\n%s", replayTest, err, output)
		}
		output, _ := runTest(t, binary, simulatorDir, subtest)
		if !violation.MatchString(output) {
			t.Fatalf("the mutant survives its seed; run '%s'\n%s", rewriteCommand, output)
		}
		t.Logf("%.200s", violation.FindString(output))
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
