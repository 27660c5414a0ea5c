package lint

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	releases "github.com/weir-ml/weir/test/internal/release"
)

// releasedRules lists how many rules each released log format has, from format 1. Append to it at a release.
var releasedRules = []int{1, 6, 13, 7, 6, 26, 14, 12, 8, 12, 10}

// constants returns the values of the constants of a type that a directory declares.
func constants(t *testing.T, files map[string]string, dir, kind string) map[string]int {
	t.Helper()
	declaration := regexp.MustCompile(`(?m)^(?:const |\t)(\w+) +` + kind + ` += (\w+)`)
	values := make(map[string]int)
	for name, text := range files {
		if path.Dir(name) != dir || strings.HasSuffix(name, "_test.go") {
			continue
		}
		for _, match := range declaration.FindAllStringSubmatch(text, -1) {
			number, err := strconv.Atoi(match[2])
			if err != nil {
				t.Errorf("%s: the value of %s must be a number", name, match[1])
			}
			values[match[1]] = number
		}
	}
	return values
}

// TestReleasedFormatsAreFinal fails if a released log format gains or loses a rule. Coordinators of that release announce
// support for the number, so they would be given entries whose rules they do not know.
func TestReleasedFormatsAreFinal(t *testing.T) {
	counts := make(map[int]int)
	for _, format := range constants(t, textFiles(t, ".go"), "state/rules", "Rule") {
		counts[format]++
	}
	for i, want := range releasedRules {
		if got := counts[i+1]; got != want {
			t.Errorf("the released log format %d has %d rules, want %d; give new rules the number %d", i+1, got, want, len(releasedRules)+1)
		}
	}
}

var (
	// transitions has the packages that replay stored entries.
	transitions = []string{"state", "state/access", "state/outbox", "state/rules"}
	// stateReaders interpret a stored run or cluster by the log format that created it.
	stateReaders = []string{"state/stateview/task.go", "coordinator/internal/ownership/ownership.go", "cmd/weir/internal/cli/runs/faults.go"}
	// dataReaders read stored datasets, models and checkpoints.
	dataReaders = []string{"model", "dataloader", "inference", "job", "training/settings", "worker"}

	ruleUse         = regexp.MustCompile(`(?m)^[^/\n]*?[^.\w]rules\.([A-Z]\w+)`)
	numberedEdition = regexp.MustCompile(`\.Has\(\d|[eE]dition(\(\))?\)? *([<>]=?|[=!]=) *[2-8]\b`)
)

func TestRunningCodeKnowsOneEarlierRelease(t *testing.T) {
	files := textFiles(t, ".go")
	if released := len(releases.All()); int(edition.Released) != released {
		t.Errorf("edition.Released is %d, but the last release has edition %d", edition.Released, released)
	}
	for name, number := range constants(t, files, "internal/edition", "Edition") {
		if name != "First" && name != "Released" && number <= int(edition.Released) {
			t.Errorf("edition.%s is released; delete the gate, or move it to package encoding if stored data depends on it", name)
		}
	}
	rules := constants(t, files, "state/rules", "Rule")
	for name, text := range files {
		if strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, "test/") {
			continue
		}
		isInside := func(dir string) bool { return strings.HasPrefix(name, dir+"/") }
		if strings.Contains(text, module+`internal/edition/encoding"`) && !slices.ContainsFunc(dataReaders, isInside) {
			t.Errorf("%s tests an encoding version, but reads no stored data", name)
		}
		if match := numberedEdition.FindString(text); match != "" {
			t.Errorf("%s tests an edition by its number, in %q", name, match)
		}
		if slices.Contains(transitions, path.Dir(name)) || slices.Contains(stateReaders, name) {
			continue
		}
		for _, use := range ruleUse.FindAllStringSubmatch(text, -1) {
			if format, isRule := rules[use[1]]; isRule && format <= len(releasedRules) {
				t.Errorf("%s tests rules.%s, which is in force in every cluster that serves; delete the test", name, use[1])
			}
		}
	}
}
