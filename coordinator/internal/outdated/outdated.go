// Package outdated finds the scheduled runs whose datasets have changed in a way that may affect their interval. It
// derives this on request and writes nothing to the replicated state (V15). Start with Checker.
//
// The rule is pure: a step has selections of a dataset (selection.go, query.go), and each file that differs between two
// versions is a change with the times of its differing records (times.go). files.go reads the versions.
package outdated

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/memo"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/runnames"
)

// maxReasons limits the cached results. It exceeds the intervals of the longest backfill.
const maxReasons = 250_000

// Checker decides which runs are outdated. Run does the comparisons, one batch at a time, so that they continue after a
// request has stopped waiting. Check is safe for concurrent use.
type Checker struct {
	batches chan batch
	reasons memo.Map[string, string] // by job.key
}

// New returns the checker for a term.
func New() *Checker { return &Checker{batches: make(chan batch)} }

// job is a run to check: at least one of its datasets now has a different version.
type job struct {
	run *weirv1.RunSummary
	// current has the new versions, by the name as it was written.
	current map[string]*weirv1.NameUse
	// key identifies the attempt of the run and the versions in current.
	key string
}

type batch struct {
	jobs []job
	done chan struct{}
}

// Check returns why runs are outdated, by run number. t is the view of their team. The patience argument limits the wait
// for comparisons. Check also returns the number of runs whose result is not known yet.
func (c *Checker) Check(ctx context.Context, t *leader.Term, runs []*weirv1.RunSummary, patience time.Duration) (reasons map[uint64]string, unknown int) {
	jobs, reasons := jobsOf(t, runs), make(map[uint64]string)
	isKnown := func(j job) bool {
		reason, ok := c.reasons.Get(j.key)
		if reason != "" {
			reasons[j.run.Number] = reason
		}
		return ok
	}
	jobs = slices.DeleteFunc(jobs, isKnown)
	if len(jobs) == 0 {
		return reasons, 0
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	b := batch{slices.Clone(jobs), make(chan struct{})}
	select {
	case c.batches <- b:
		wait.Until(ctx, b.done, time.Time{})
	case <-ctx.Done():
	}
	return reasons, len(slices.DeleteFunc(jobs, isKnown))
}

func jobsOf(t *leader.Term, runs []*weirv1.RunSummary) (jobs []job) {
	resolved := make(map[string]*weirv1.NameUse)
	for _, run := range runs {
		j := job{run: run, current: make(map[string]*weirv1.NameUse), key: fmt.Sprint(run.Id, run.EndedAt.AsTime().UnixNano())}
		for _, use := range run.Datasets {
			now, ok := resolved[use.Written]
			if !ok {
				t.View(func(m *state.Machine) { now = runnames.Current(m, use) })
				resolved[use.Written] = now
			}
			if now != nil && now.Version != use.Version {
				j.current[use.Written], j.key = now, fmt.Sprintf("%s %s=%d", j.key, use.Written, now.Version)
			}
		}
		if len(j.current) > 0 && run.EndedAt != nil {
			jobs = append(jobs, j)
		}
	}
	return jobs
}

// Run compares datasets until ctx is canceled.
func (c *Checker) Run(ctx context.Context, t *leader.Term, finder *lookup.Finder) {
	for {
		select {
		case <-ctx.Done():
			return
		case b := <-c.batches:
			versions := &comparer{store: t.Blobs()}
			for _, j := range b.jobs {
				if _, ok := c.reasons.Get(j.key); ok {
					continue
				}
				run, err := finder.For(t).Load(ctx, j.run.Id)
				var reason string
				if err == nil {
					reason, err = explain(ctx, versions, run, j.current)
				}
				if err != nil {
					t.Logger().Info("cannot check whether a run is outdated", "run", j.run.Number, "error", err)
					break // The store is probably unavailable. The next request tries again.
				}
				c.reasons.Put(j.key, reason, maxReasons)
			}
			close(b.done)
		}
	}
}

// explain returns why a run is outdated, or "".
func explain(ctx context.Context, versions *comparer, run *weirv1.Run, current map[string]*weirv1.NameUse) (string, error) {
	var reasons []string
	for _, use := range run.Names {
		now := current[use.Written]
		if now == nil || now.Kind != use.Kind || now.Value == use.Value {
			continue
		}
		var before, after cas.File
		isStored := json.Unmarshal([]byte(use.Value), &before) == nil && json.Unmarshal([]byte(now.Value), &after) == nil &&
			cas.CheckDigest(after.Digest) == nil && (cas.CheckDigest(before.Digest) == nil || use.Version == 0)
		selections := selectionsOf(run, use, before.Digest)
		if len(selections) == 0 {
			continue
		}
		changes, err := []change(nil), cas.ErrNotPlain
		if isStored {
			changes, err = versions.compare(ctx, before, after)
		}
		if errors.Is(err, cas.ErrNotPlain) || errors.Is(err, blob.ErrNotFound) || errors.Is(err, cas.ErrDamaged) {
			reasons = append(reasons, subjectOf(use, now)+"their files cannot be compared")
		} else if err != nil {
			return "", err
		} else if reason := reasonOf(use, now, selections, changes); reason != "" {
			reasons = append(reasons, reason)
		}
	}
	return strings.Join(reasons, "; "), nil
}
