package main

import (
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// maxAgeDays is how much older than HEAD a commit may be for its passes to count. Comparing two commits, instead of
	// reading the clock, gives the same verdict on any day.
	maxAgeDays = 14
	// maxClockSkew is how far the clock of a machine that runs jobs may be ahead of the one that commits their results.
	maxClockSkew = time.Hour

	dirtySuffix   = "-dirty"
	unknownCommit = "unknown"
)

// git runs git in the working directory, and returns its output without surrounding white space.
func git(arguments ...string) (string, error) {
	var stderr strings.Builder
	command := exec.Command("git", arguments...)
	command.Stderr = &stderr
	output, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", arguments[0], err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(output)), nil
}

// commit identifies the source under test. It ends in dirtySuffix if there are uncommitted changes. Untracked files count,
// because Go compiles and embeds them too.
func commit() string {
	head, err := git("rev-parse", "--short=10", "HEAD")
	if err != nil {
		return unknownCommit
	}
	changes, err := git("status", "--porcelain", "--untracked-files=normal")
	if err != nil || changes != "" {
		return head + dirtySuffix
	}
	return head
}

// formatTrailers returns a commit trailer for each result, ordered by job.
func formatTrailers(results map[string]result) string {
	var lines strings.Builder
	for _, name := range slices.Sorted(maps.Keys(results)) {
		r := results[name]
		fmt.Fprintf(&lines, "Soak: %s %s %s %s %ds\n", r.Job, r.Outcome, r.Commit, r.Start.UTC().Format(time.RFC3339), r.Seconds)
	}
	return lines.String()
}

// trailer matches a line of formatTrailers anywhere in a message and after any prefix. Squashing commits moves and indents
// their trailers, and a CI log adds timestamps.
var trailer = regexp.MustCompile(`\bSoak: (\S+) (passed|skipped|failed) (\w\S*) (\S+) (\d{1,9})s\b`)

// parseTrailers returns the results in a commit message. A published message cannot be corrected, so it ignores malformed
// lines, and results from after the commit, which would hide every later run.
func parseTrailers(message string, committed time.Time) (results []result) {
	for _, match := range trailer.FindAllStringSubmatch(message, -1) {
		start, err := time.Parse(time.RFC3339, match[4])
		if err != nil || start.Sub(committed) > maxClockSkew {
			continue
		}
		seconds, _ := strconv.Atoi(match[5]) // The pattern admits only a short number.
		results = append(results, result{Job: match[1], Outcome: outcome(match[2]), Commit: match[3], Start: start, Seconds: seconds})
	}
	return results
}

// committedResults returns the latest result of each job in the history of HEAD.
func committedResults() (map[string]result, error) {
	latest := make(map[string]result)
	if commit() == unknownCommit { // Most jobs also run in a copy of the source that has no history.
		return latest, nil
	}
	log, err := git("log", "--no-show-signature", "--format=%x00%cI %B", "--grep=Soak: ", "HEAD", "--")
	if err != nil {
		return nil, err
	}
	for _, entry := range strings.Split(log, "\x00")[1:] {
		date, message, _ := strings.Cut(entry, " ")
		committed, err := time.Parse(time.RFC3339, date)
		if err != nil {
			return nil, fmt.Errorf("git log: %w", err)
		}
		for _, r := range parseTrailers(message, committed) {
			if r.isLaterThan(latest[r.Job]) {
				latest[r.Job] = r
			}
		}
	}
	return latest, nil
}

// distance describes how far an ancestor is behind HEAD.
type distance struct {
	numCommits int
	age        time.Duration
}

// findAncestors returns the distances of the tested commits that are HEAD or its ancestors.
func findAncestors(results map[string]result) (map[string]distance, error) {
	tested := make(map[string]bool)
	for _, r := range results {
		tested[r.Commit] = true
	}
	ancestors := make(map[string]distance)
	for id := range tested {
		if _, err := git("merge-base", "--is-ancestor", id, "HEAD"); err != nil {
			continue // It is dirty, on another branch, or absent from this clone.
		}
		d, err := distanceOf(id)
		if err != nil {
			return nil, err
		}
		ancestors[id] = d
	}
	return ancestors, nil
}

func distanceOf(ancestor string) (distance, error) {
	numCommits, err := gitNumber("rev-list", "--count", ancestor+"..HEAD")
	if err != nil {
		return distance{}, err
	}
	ancestorSeconds, err := commitSeconds(ancestor)
	if err != nil {
		return distance{}, err
	}
	headSeconds, err := commitSeconds("HEAD")
	return distance{numCommits, time.Duration(headSeconds-ancestorSeconds) * time.Second}, err
}

// commitSeconds returns the Unix time of a commit.
func commitSeconds(id string) (int, error) {
	return gitNumber("log", "-1", "--no-show-signature", "--format=%ct", id, "--")
}

func gitNumber(arguments ...string) (int, error) {
	output, err := git(arguments...)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(output)
}
