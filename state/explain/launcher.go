package explain

import (
	"regexp"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// launcherError is the exception with which torchrun, and the launchers that are built on it, report a failed rank. A
// summary follows it, between two lines that start with summaryRule.
const (
	launcherError = "torch.distributed.elastic.multiprocessing.errors.ChildFailedError:"
	summaryRule   = "====="
)

var (
	// rankTraceback matches the start of an uncaught exception in a process group, and captures the rank's prefix.
	rankTraceback = lazyregexp.New(`^(\[rank\d+\]:) ?` + regexp.QuoteMeta(tracebackHeader))
	// summaryRank and summaryExit match the fields of a failure in the summary. The root cause is the last failure.
	summaryRank = lazyregexp.New(`^  rank +: (\d+)`)
	summaryExit = lazyregexp.New(`^  exitcode +: (-?)\d+`)
)

// rankError finds the error of the rank that made a launcher fail, if the launcher's report is the last error in
// stream. The report itself only locates the launcher.
func rankError(lines []Line, stream []int, limit int) (e Excerpt, found bool) {
	report := len(stream) - 1
	for report >= 0 && !strings.HasPrefix(lines[stream[report]].Text, launcherError) {
		report--
	}
	if report < 0 {
		return Excerpt{}, false
	}
	rootPrefix, exitLine, killed, rules := "", stream[report], false, 0
	for _, i := range stream[report+1:] {
		text := lines[i].Text
		if rules >= 2 && IsErrorLine(text) {
			return Excerpt{}, false
		} else if strings.HasPrefix(text, summaryRule) {
			rules++
		} else if m := summaryRank().FindStringSubmatch(text); m != nil {
			rootPrefix = "[rank" + m[1] + "]:"
		} else if m := summaryExit().FindStringSubmatch(text); m != nil {
			exitLine, killed = i, m[1] != ""
		}
	}
	for report > 0 && lines[stream[report]].Text != tracebackHeader {
		report--
	}
	// The first exception is the cause of the others, unless they all follow from a rank that a signal killed.
	candidates := stream[:report]
	prefix := ""
	for _, i := range candidates {
		if m := rankTraceback().FindStringSubmatch(lines[i].Text); m != nil {
			prefix = m[1]
			break
		}
	}
	if killed {
		prefix = rootPrefix
	}
	candidates = slices.DeleteFunc(slices.Clone(candidates), func(i int) bool { return !strings.HasPrefix(lines[i].Text, prefix) })
	if e, found := lastError(lines, candidates, limit); found {
		return e, true
	}
	return Excerpt{Lines: upTo(lines, exitLine, limit).Lines}, true
}

// describeErrorLine returns an error line as a message. A field of a launcher's summary means little on its own.
func describeErrorLine(text string) string {
	if summaryExit().MatchString(text) {
		_, status, _ := strings.Cut(text, ":")
		return "a rank exited with code " + strings.Join(strings.Fields(status), " ")
	}
	return strings.TrimSpace(text)
}
