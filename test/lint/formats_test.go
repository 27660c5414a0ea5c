package lint

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// releasedRules lists how many rules each released log format and edition has. Append to it at a release.
var releasedRules = []struct {
	kind, dir string
	counts    []int // by number, from 1
}{
	{"Rule", "state/rules/", []int{1, 6, 13, 7, 6, 26, 14, 12, 8, 12, 10}},
	{"Edition", "internal/edition/", []int{1, 25, 52, 16, 13, 33, 11, 15}},
}

// TestReleasedFormatsAreFinal fails if a released log format or edition gains or loses a rule. Processes of that
// release announce support for the number, so they would be given entries or steps whose rules they do not know.
func TestReleasedFormatsAreFinal(t *testing.T) {
	files := textFiles(t, ".go")
	for _, released := range releasedRules {
		declaration := regexp.MustCompile(`(?m)^(?:const |\t)(\w+) +` + released.kind + ` += (\w+)`)
		counts := make(map[int]int)
		for name, text := range files {
			if !strings.HasPrefix(name, released.dir) || strings.HasSuffix(name, "_test.go") {
				continue
			}
			for _, match := range declaration.FindAllStringSubmatch(text, -1) {
				if number, err := strconv.Atoi(match[2]); err != nil {
					t.Errorf("%s: the value of %s must be a number", name, match[1])
				} else if match[1] != "Newest" {
					counts[number]++
				}
			}
		}
		for i, want := range released.counts {
			if got := counts[i+1]; got != want {
				t.Errorf("%s has %d constants of type %s with the released number %d, want %d; give new rules the number %d",
					released.dir, got, released.kind, i+1, want, len(released.counts)+1)
			}
		}
	}
}
