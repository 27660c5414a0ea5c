package storecheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/state/retain"
)

// archiveOwner is the owner of the batches of finished runs. Each names its predecessor, so a lost one ends the check.
const archiveOwner = "the records of finished runs (older runs were not checked)"

// owner is a model version, a named version or a run.
type owner struct {
	name string
	// remedy replaces that of each object, unless it is empty.
	remedy  string
	inspect func(*inspection) error
}

// inspectOwners returns the problems of the selected owners in the current state.
func (c *Check) inspectOwners(ctx context.Context, selects func(name string) bool) (problems []*weirv1.StoreProblem, err error) {
	var mu sync.Mutex // guards problems
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrency)
	err = c.eachOwner(ctx, func(o owner) {
		if !selects(o.name) {
			return
		}
		group.Go(func() error {
			i := &inspection{Check: c, ctx: ctx, found: make(map[string]string), visited: make(map[string]bool)}
			err := o.inspect(i)
			mu.Lock()
			defer mu.Unlock()
			for key, state := range i.found {
				if len(problems) == maxProblems {
					c.isTruncated.Store(true)
					break
				}
				problems = append(problems, &weirv1.StoreProblem{Owner: o.name, Key: key, State: state, Remedy: cmp.Or(o.remedy, blob.Remedy(key))})
			}
			return err
		})
	})
	err = cmp.Or(group.Wait(), err)
	return problems, err
}

func (c *Check) eachOwner(ctx context.Context, visit func(owner)) error {
	s, err := c.Cluster.State(ctx)
	if err != nil {
		return err
	}
	for _, v := range s.Models {
		visit(owner{fmt.Sprintf("model %s@%d", v.Model, v.Version), blob.Remedy(v.Prefix), func(i *inspection) error { return i.model(v) }})
	}
	for _, v := range s.Versions {
		visit(owner{fmt.Sprintf("%s %s@%d", v.Kind, v.Name, v.Version), "add the same files again", func(i *inspection) error { return i.value(v.Value) }})
	}
	err = c.eachRun(ctx, s, func(record *weirv1.RunRecord) {
		if c.isPastRetention(record.Run) || endedBefore(record.Run, s.Archive.GetThinned().GetUntil().AsTime()) {
			record.Checkpoints = retain.Final(record.Checkpoints)
		}
		hasExpired := endedBefore(record.Run, s.Archive.GetSweptUntil().AsTime()) || (!c.KeepsOutputs && c.isPastRetention(record.Run))
		visit(owner{name: fmt.Sprintf("run %d", record.Run.GetNumber()), inspect: func(i *inspection) error { return i.run(record, hasExpired) }})
	})
	if lost, ok := errors.AsType[*blob.LostError](err); ok {
		visit(owner{name: archiveOwner, inspect: func(i *inspection) error { return i.note(lost.Key, lost) }})
		return nil
	}
	return err
}

// eachRun visits the newest record of every run that has not been removed.
func (c *Check) eachRun(ctx context.Context, s *weirv1.ClusterState, visit func(*weirv1.RunRecord)) error {
	checkpoints := make(map[string][]*weirv1.Checkpoint)
	for _, saved := range s.Checkpoints {
		run, _, _ := strings.Cut(saved.Training, "/")
		checkpoints[run] = append(checkpoints[run], saved)
	}
	seen := make(map[string]bool)
	for _, run := range s.Runs {
		seen[run.Id] = true
		visit(&weirv1.RunRecord{Run: run, Checkpoints: checkpoints[run.Id]})
	}
	return c.Cluster.ScanArchive(ctx, s.Archive, func(batch *weirv1.RunBatch) error {
		for _, removed := range batch.Removed {
			seen[removed.Id] = true
		}
		for _, record := range batch.Records {
			if id := record.Run.GetId(); !seen[id] {
				seen[id] = true
				visit(record)
			}
		}
		return nil
	})
}

// isPastRetention reports whether the leader may be deleting a run's files.
func (c *Check) isPastRetention(run *weirv1.Run) bool {
	return c.Retention >= 0 && endedBefore(run, time.Now().Add(-c.Retention))
}

func endedBefore(run *weirv1.Run, limit time.Time) bool {
	return run.GetEndedAt() != nil && run.EndedAt.AsTime().Before(limit)
}
