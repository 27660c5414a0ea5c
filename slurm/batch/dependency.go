package batch

import (
	"fmt"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Kinds of dependencies.
const (
	After      = "after"
	AfterOK    = "afterok"
	AfterNotOK = "afternotok"
	AfterAny   = "afterany"
	AfterCorr  = "aftercorr"
	Singleton  = "singleton"
)

const (
	// MaxDependencies limits the dependencies of a job.
	MaxDependencies = 10_000
	// MaxAfterCorr limits a job's aftercorr dependencies, because the state stores a set of indices for each.
	MaxAfterCorr = 16
)

// ParseDependency parses a list such as "afterok:12:13_4,after:9+30,singleton". If the separator is "?" instead of a
// comma, any one dependency suffices. A bare id means afterany. Duplicates are removed.
func ParseDependency(text string) (list []*weirv1.JobDependency, anyOf bool, err error) {
	if text == "" || text == "0" {
		return nil, false, nil
	}
	separator := ","
	anyOf = strings.Contains(text, "?")
	if anyOf {
		separator = "?"
		if strings.Contains(text, ",") {
			return nil, false, reject(BadDependency, `a dependency list cannot mix "," (all) and "?" (any)`)
		}
	}
	found := dependencySet{seen: make(map[string]bool)}
	for part := range strings.SplitSeq(text, separator) {
		kind, ids, hasIDs := strings.Cut(part, ":")
		kind = strings.ToLower(kind)
		switch {
		case kind == Singleton && !hasIDs:
			if err := found.add(&weirv1.JobDependency{Kind: Singleton}); err != nil {
				return nil, false, err
			}
			continue
		case !hasIDs:
			kind, ids = AfterAny, part
		case kind != After && kind != AfterOK && kind != AfterNotOK && kind != AfterAny && kind != AfterCorr:
			return nil, false, reject(BadDependency, "unknown dependency type %.40q; use after, afterok, afternotok, afterany, aftercorr or singleton", kind)
		}
		for id := range strings.SplitSeq(ids, ":") {
			d := parseTarget(kind, id)
			if d == nil {
				return nil, false, reject(BadDependency, "invalid dependency %.60q; use a form such as afterok:17, afterany:17_3:18 or after:17+30", part)
			}
			if err := found.add(d); err != nil {
				return nil, false, err
			}
		}
	}
	return found.list, anyOf, nil
}

// dependencySet collects distinct dependencies and enforces the limits.
type dependencySet struct {
	list      []*weirv1.JobDependency
	seen      map[string]bool
	afterCorr int
}

func (s *dependencySet) add(d *weirv1.JobDependency) error {
	key := FormatDependency([]*weirv1.JobDependency{d}, false)
	if s.seen[key] {
		return nil
	}
	s.list, s.seen[key] = append(s.list, d), true
	if d.Kind == AfterCorr {
		s.afterCorr++
	}
	switch {
	case len(s.list) > MaxDependencies:
		return reject(BadDependency, "a job can depend on at most %d jobs; submit them as an array", MaxDependencies)
	case s.afterCorr > MaxAfterCorr:
		return reject(BadDependency, "aftercorr accepts at most %d jobs; use afterok for the others", MaxAfterCorr)
	}
	return nil
}

// parseTarget parses ID[_INDEX][+MINUTES]. It returns nil if text is invalid.
func parseTarget(kind, text string) *weirv1.JobDependency {
	text, delay, hasDelay := strings.Cut(text, "+")
	text, task, ofTask := strings.Cut(text, "_")
	job, err := strconv.ParseUint(text, 10, 63)
	if err != nil || job == 0 {
		return nil
	}
	d := &weirv1.JobDependency{Kind: kind, Job: job}
	if ofTask && task != "*" {
		index, err := strconv.ParseUint(task, 10, 32)
		if err != nil {
			return nil
		}
		d.Index = new(uint32(index))
	}
	if hasDelay {
		minutes, err := strconv.ParseUint(delay, 10, 24)
		if err != nil || kind != After {
			return nil
		}
		d.Minutes = uint32(minutes)
	}
	return d
}

// FormatDependency formats a job's unmet dependencies as squeue and scontrol do.
func FormatDependency(list []*weirv1.JobDependency, anyOf bool) string {
	parts := make([]string, len(list))
	for i, d := range list {
		parts[i] = d.Kind
		if d.Kind != Singleton {
			parts[i] += fmt.Sprintf(":%d", d.Job)
		}
		if d.Index != nil {
			parts[i] += fmt.Sprintf("_%d", d.GetIndex())
		}
		if d.Minutes > 0 {
			parts[i] += fmt.Sprintf("+%d", d.Minutes)
		}
		parts[i] += map[bool]string{false: "(unfulfilled)", true: "(failed)"}[d.Failed]
	}
	return strings.Join(parts, map[bool]string{false: ",", true: "?"}[anyOf])
}
