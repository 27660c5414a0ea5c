package mutation

import (
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
)

var rewrite = flag.Bool("rewrite", false, "search for a seed that exposes each protocol mutant, and record it")

const (
	// seedsFile has a recordedSeed for each protocol mutant, by name. The simulator's tests replay them in CI.
	seedsFile      = simulatorDir + "/testdata/seeds.json"
	rewriteCommand = soak.Variable + "=1 go test ./test/mutation -run TestProtocolMutantsAreCaught -rewrite"
)

// recordedSeed is a seed whose schedule exposes a mutant.
type recordedSeed struct {
	Seed int `json:"seed"`
	// Fingerprint identifies the schedule that the seed produces without the mutant.
	Fingerprint string `json:"fingerprint"`
}

var fingerprint = regexp.MustCompile(`fingerprint "(.*?)"`)

// findSeed returns the lowest seed that fails in a mutated test binary of the simulator. It must pass in control.
func findSeed(t *testing.T, mutated, control string) recordedSeed {
	t.Helper()
	output, _ := runTest(t, mutated, simulatorDir, simulatorTest, "-test.timeout=8m", "-schedules=20000", "-minimize=false")
	var failed []int // Seeds run in parallel, so several can fail, in any order.
	for _, match := range violation.FindAllStringSubmatch(output, -1) {
		seed, err := strconv.Atoi(match[1])
		if err != nil {
			t.Fatal(err)
		}
		failed = append(failed, seed)
	}
	if len(failed) == 0 {
		t.Fatalf("the mutant survives the simulator:\n%s", output)
	}
	seed := slices.Min(failed)
	output, err := runTest(t, control, simulatorDir, simulatorTest, "-seed="+strconv.Itoa(seed))
	match := fingerprint.FindStringSubmatch(output)
	if err != nil || match == nil {
		t.Fatalf("seed %d does not pass without the mutant: %v\n%s", seed, err, output)
	}
	return recordedSeed{Seed: seed, Fingerprint: match[1]}
}

func readSeeds(t *testing.T) (seeds map[string]recordedSeed) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(root, seedsFile))
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(content, &seeds); err != nil {
		t.Fatalf("%s: %v", seedsFile, err)
	}
	return seeds
}

// recordSeed replaces the seed of one mutant, and drops those of mutants that no longer exist.
func recordSeed(t *testing.T, m protocolMutant, found recordedSeed) {
	t.Helper()
	previous := readSeeds(t)
	seeds := make(map[string]recordedSeed)
	for _, area := range protocolMutants {
		for _, other := range area {
			if seed, ok := previous[other.name]; ok {
				seeds[other.name] = seed
			}
		}
	}
	seeds[m.name] = found
	content, err := json.MarshalIndent(seeds, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(root, seedsFile), append(content, '\n'), 0o600); err != nil {
		t.Fatal(err)
	}
}
