package main

import (
	"cmp"
	"fmt"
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
	maxAge     = maxAgeDays * 24 * time.Hour
	// maxClockSkew is how far the clock of a machine that runs jobs may be ahead of the one that commits their results.
	maxClockSkew = time.Hour

	dirtySuffix   = "-dirty"
	unknownCommit = "unknown"
)

// notProduct lists the files that do not ship as code, as patterns of git. Any other file counts as the product.
var notProduct = []string{
	"*.md", "docs/", "mkdocs.yml", "*_test.go", "*/testdata/*", "test/", "internal/test/", "python/tests/", "web/test/", ".ci/", ".github/",
}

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

// formatTrailers returns a commit trailer for each result, ordered by job and start.
func formatTrailers(results []result) string {
	var lines strings.Builder
	byJobAndStart := func(a, b result) int { return cmp.Or(strings.Compare(a.Job, b.Job), a.Start.Compare(b.Start)) }
	for _, r := range slices.SortedFunc(slices.Values(results), byJobAndStart) {
		fmt.Fprintf(&lines, "Soak: %s %s %s %s %ds\n", r.Job, r.Outcome, r.Commit, r.Start.UTC().Format(time.RFC3339), r.Seconds)
	}
	return lines.String()
}

// trailer matches a line of formatTrailers anywhere in a message and after any prefix. Squashing commits moves and indents
// their trailers, and a CI log adds timestamps.
var trailer = regexp.MustCompile(`\bSoak: (\S+) (passed|skipped|unfinished|failed) (\w\S*) (\S+) (\d{1,9})s\b`)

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

// committedResults returns the results in the history of HEAD.
func committedResults() (results []result, err error) {
	if commit() == unknownCommit { // Most jobs also run in a copy of the source that has no history.
		return nil, nil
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
		results = append(results, parseTrailers(message, committed)...)
	}
	return results, nil
}

// distance describes how far an ancestor is behind HEAD.
type distance struct {
	numCommits        int
	age               time.Duration
	hasProductChanges bool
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
	if err != nil {
		return distance{}, err
	}
	hasChanges, err := hasProductChanges(ancestor)
	return distance{numCommits, time.Duration(headSeconds-ancestorSeconds) * time.Second, hasChanges}, err
}

// hasProductChanges reports whether the product's code differs between a commit and HEAD.
func hasProductChanges(id string) (bool, error) {
	arguments := []string{"diff", "--name-only", id, "HEAD", "--", "."}
	for _, pattern := range notProduct {
		arguments = append(arguments, ":(exclude)"+pattern)
	}
	changed, err := git(arguments...)
	return changed != "", err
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
