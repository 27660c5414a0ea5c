package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"
)

// resultsFile has one result per line, as JSON, oldest first.
const resultsFile = resultsDir + "/results.jsonl"

type outcome string

const (
	outcomePassed outcome = "passed"
	// outcomeSkipped means that nothing failed, but a test lacked a program or a privilege.
	outcomeSkipped outcome = "skipped"
	// outcomeUnfinished means that no failure had been reported at the time limit. A hang looks the same, so it is no pass.
	outcomeUnfinished outcome = "unfinished"
	outcomeFailed     outcome = "failed"
)

// result describes one run of a job.
type result struct {
	Job     string    `json:"job"`
	Commit  string    `json:"commit"`
	Start   time.Time `json:"start"`
	Seconds int       `json:"seconds"`
	Outcome outcome   `json:"outcome"`
	// Reason explains an outcome other than outcomePassed.
	Reason string `json:"reason,omitempty"`
}

func (r result) elapsed() time.Duration { return time.Duration(r.Seconds) * time.Second }

// isLaterThan compares whole seconds, so that a result is not later than its own trailer.
func (r result) isLaterThan(other result) bool { return r.Start.Unix() > other.Start.Unix() }

// isSameRun reports whether two results describe one run, as a local result and its trailer do.
func (r result) isSameRun(other result) bool {
	return r.Job == other.Job && r.Outcome == other.Outcome && r.Start.Unix() == other.Start.Unix()
}

func readResults(path string) (results []result, err error) {
	content, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for line := range bytes.Lines(content) {
		var r result
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, fmt.Errorf("%s:%d: %w; delete the line", path, len(results)+1, err)
		}
		results = append(results, r)
	}
	return results, nil
}

func latestByJob(results []result) map[string]result {
	latest := make(map[string]result)
	for _, r := range results {
		if r.isLaterThan(latest[r.Job]) {
			latest[r.Job] = r
		}
	}
	return latest
}

func appendResult(path string, r result) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(file).Encode(r), file.Close())
}

// status is the state of the soak at HEAD, from the local file and the commit messages.
type status struct {
	// latest has the latest result of each job.
	latest map[string]result
	// failures has every failed run.
	failures []result
	// uncommitted has those of the latest results and the failures that only the local file has.
	uncommitted []result
	// ancestors has the tested commits that are in the history of HEAD.
	ancestors map[string]distance
}

func readStatus() (status, error) {
	local, err := readResults(resultsFile)
	if err != nil {
		return status{}, err
	}
	committed, err := committedResults()
	if err != nil {
		return status{}, err
	}
	local = slices.DeleteFunc(local, func(r result) bool { return slices.ContainsFunc(committed, r.isSameRun) })
	all := slices.Concat(committed, local)
	s := status{latest: latestByJob(all)}
	for _, r := range all {
		if r.Outcome == outcomeFailed && !slices.ContainsFunc(s.failures, r.isSameRun) {
			s.failures = append(s.failures, r)
		}
	}
	for _, r := range local {
		if r.Outcome == outcomeFailed || r.isSameRun(s.latest[r.Job]) {
			s.uncommitted = append(s.uncommitted, r)
		}
	}
	s.ancestors, err = findAncestors(s.latest)
	return s, err
}

// verdict describes the latest result of a job, and reports whether it counts as a pass for a release of HEAD.
func (s status) verdict(j job) (description string, counts bool) {
	r, hasRun := s.latest[j.name]
	d, isAncestor := s.ancestors[r.Commit]
	switch {
	case !hasRun:
		return "never ran", false
	case r.Outcome != outcomePassed:
		return string(r.Outcome), false
	case strings.HasSuffix(r.Commit, dirtySuffix):
		return "ran with uncommitted changes", false
	case !isAncestor:
		return "ran outside HEAD's history", false
	case d.age > maxAge:
		return fmt.Sprintf("over %d days behind HEAD", maxAgeDays), false
	case j.isCore() && d.hasProductChanges:
		return "ran before the product changed", false
	}
	return string(outcomePassed), true
}

// replacedFailures returns the failures that a later pass has replaced, unless they started before a time.
func (s status) replacedFailures(since time.Time) (replaced []result) {
	for _, r := range s.failures {
		if s.latest[r.Job].Outcome == outcomePassed && !r.Start.Before(since) {
			replaced = append(replaced, r)
		}
	}
	return replaced
}

// resultsOf returns the results of the selected jobs. This also drops those of jobs that no longer exist.
func resultsOf(selected []job, results []result) (kept []result) {
	for _, r := range results {
		if slices.ContainsFunc(selected, func(j job) bool { return j.name == r.Job }) {
			kept = append(kept, r)
		}
	}
	return kept
}
