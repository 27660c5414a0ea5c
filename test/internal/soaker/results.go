package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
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
	outcomeFailed  outcome = "failed"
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

// readResults returns the latest result of each job that has one.
func readResults(path string) (map[string]result, error) {
	content, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	latest, number := make(map[string]result), 0
	for line := range bytes.Lines(content) {
		number++
		var r result
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, fmt.Errorf("%s:%d: %w; delete the line", path, number, err)
		}
		latest[r.Job] = r
	}
	return latest, nil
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
	// latest has the latest result of each job. uncommitted is the part of it that only the local file has.
	latest, uncommitted map[string]result
	// ancestors has the tested commits that are in the history of HEAD.
	ancestors map[string]distance
}

func readStatus() (status, error) {
	local, err := readResults(resultsFile)
	if err != nil {
		return status{}, err
	}
	latest, err := committedResults()
	if err != nil {
		return status{}, err
	}
	maps.DeleteFunc(local, func(name string, r result) bool { return !r.isLaterThan(latest[name]) })
	maps.Copy(latest, local)
	ancestors, err := findAncestors(latest)
	return status{latest: latest, uncommitted: local, ancestors: ancestors}, err
}

// verdict describes the latest result of a job, and reports whether it counts as a pass for a release of HEAD.
func (s status) verdict(name string) (description string, counts bool) {
	r, hasRun := s.latest[name]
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
	case d.age > maxAgeDays*24*time.Hour:
		return fmt.Sprintf("over %d days behind HEAD", maxAgeDays), false
	}
	return string(outcomePassed), true
}

// resultsOf returns the results of the selected jobs. This also drops those of jobs that no longer exist.
func resultsOf(selected []job, results map[string]result) map[string]result {
	kept := make(map[string]result)
	for _, j := range selected {
		if r, ok := results[j.name]; ok {
			kept[j.name] = r
		}
	}
	return kept
}
