package divergence

import (
	"fmt"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
)

const comparedIndex = 7

// reportsOf parses one word for each of c1, c2 and so on: its digest, "-" if it is silent, or "?" if it has no digest.
// The suffix "'" stands for another version, and "*" for a non-voter.
func reportsOf(words string) (reports []consensus.Report) {
	for i, word := range strings.Fields(words) {
		id := fmt.Sprint("c", i+1)
		status := &weirv1.MemberStatus{Id: id, Version: fmt.Sprint(strings.Count(word, "'")), LastIndex: comparedIndex}
		switch word {
		case "-":
			status = nil
		case "?":
		default:
			status.Digests = []*weirv1.StateDigest{{Index: comparedIndex - 1, Sha256: []byte(id)}, {Index: comparedIndex, Sha256: []byte(word[:1])}}
		}
		reports = append(reports, consensus.Report{Member: &weirv1.Coordinator{Id: id, Voter: !strings.Contains(word, "*")}, Status: status})
	}
	return reports
}

func TestJudge(t *testing.T) {
	for digests, want := range map[string]string{ // the majority, and those that differ
		"a a a":     "[c1 c2 c3] []",
		"b a a":     "[c2 c3] [c1]",
		"a a -":     "[c1 c2] []",
		"a ? -":     "[] []",
		"a b -":     "[] [c1 c2]",
		"a b c":     "[] [c1 c2 c3]",
		"a a b'":    "[c1 c2] []",
		"a b' -":    "[] []",
		"a a b - -": "[] [c1 c2 c3]",
		"a b* b*":   "[c1] [c2 c3]",
	} {
		v := judge(comparedIndex, reportsOf(digests))
		if got := fmt.Sprint(v.majority, v.differing); got != want {
			t.Errorf("%s: got %s, want %s", digests, got, want)
		}
	}
}

func TestAlarmStaysUntilThereIsEvidenceAgainstIt(t *testing.T) {
	known := findings{divergedAt: make(map[string]uint64)}
	for _, step := range []struct{ digests, want string }{
		{"a - b", "hold"}, {"? - ?", "hold"}, {"a a b", "c3"}, {"a a -", "c3"}, {"a a", ""}, {"a a ?", ""},
	} {
		got := ""
		for _, a := range known.update(comparedIndex, reportsOf(step.digests)) {
			got += a.Coordinator
			if a.HoldsDeletions {
				got += "hold"
			}
		}
		if got != step.want {
			t.Errorf("after %s: got %q, want %q", step.digests, got, step.want)
		}
	}
}

func TestWhenAComparisonStarts(t *testing.T) {
	now := time.Now()
	recent, old := round{comparedIndex, now.Add(-minInterval)}, round{comparedIndex, now.Add(-Interval)}
	for name, c := range map[string]struct {
		last    round
		changes uint64
		digests string
		want    bool
	}{
		"new term":           {round{}, 0, "a a -", true},
		"single coordinator": {round{}, 1, "?", false},
		"busy":               {old, 1, "a a a", true},
		"busy, but too soon": {recent, 1, "a a a", false},
		"idle":               {old, 0, "a a a", false},
		"restarted member":   {recent, 0, "a a ?", true},
		"still hashing":      {round{comparedIndex, now}, 0, "a a ?", false},
	} {
		if got := c.last.isOutdated(comparedIndex+c.changes, reportsOf(c.digests), now); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
