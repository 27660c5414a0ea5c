// Package storecheck finds the missing and damaged objects of the blob store, and the models, datasets and runs that need them.
//
// A Check reads every object (scan.go), and then follows the references of every owner (owners.go). It keeps only problems
// and the ids of runs in memory. Watch looks at a sample, to notice a store that is an outdated copy.
package storecheck

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/memo"
	"github.com/weir-ml/weir/internal/blob"
)

const (
	// maxProblems bounds the result, so that it fits into a message.
	maxProblems = 5000
	// concurrency is how many objects are read at once.
	concurrency = 8
)

// The values of weirv1.StoreProblem.State.
const (
	missing    = "missing"
	damaged    = "damaged"
	unreadable = "unreadable"
)

// Cluster provides what refers to the store. Its methods are those of gc.Cluster.
type Cluster interface {
	State(ctx context.Context) (*weirv1.ClusterState, error)
	ScanArchive(ctx context.Context, archive *weirv1.RunArchive, visit func(*weirv1.RunBatch) error) error
}

// Check is one check of a store. It only marks objects for repair, and deletes damaged cache entries and unsynced objects.
type Check struct {
	Store   blob.Store
	Cluster Cluster
	// Retention is how long a finished run keeps its files. If it is negative, they never expire.
	Retention time.Duration
	// KeepsOutputs limits Retention to logs and superseded checkpoints.
	KeepsOutputs bool

	checkedObjects, checkedBytes, uncheckedObjects, checkedOwners atomic.Uint64
	isTruncated                                                   atomic.Bool
	// defects has the state of each object that the scan could not verify, and defectKeys their sorted keys.
	defects    map[string]string
	defectKeys []string
	// complete has the keys of some objects that lack nothing, because many runs share their inputs.
	complete memo.Map[string, bool]
}

// Progress returns the counts so far. It may be called during Run.
func (c *Check) Progress() *weirv1.CheckStoreResponse {
	return &weirv1.CheckStoreResponse{
		CheckedObjects: c.checkedObjects.Load(), CheckedBytes: c.checkedBytes.Load(),
		UncheckedObjects: c.uncheckedObjects.Load(), CheckedOwners: c.checkedOwners.Load(),
	}
}

// Run performs the check.
func (c *Check) Run(ctx context.Context) (*weirv1.CheckStoreResponse, error) {
	if err := c.scan(ctx); err != nil {
		return nil, err
	}
	problems, err := c.inspectOwners(ctx, func(string) bool { c.checkedOwners.Add(1); return true })
	if err == nil && len(problems) > 0 {
		problems, err = c.confirm(ctx, problems)
	}
	if err != nil {
		return nil, err
	}
	result := c.Progress()
	result.Done, result.Truncated = true, c.isTruncated.Load()
	slices.SortFunc(problems, func(a, b *weirv1.StoreProblem) int {
		return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.Key, b.Key))
	})
	result.Problems = append(problems, c.ownerless(problems)...)
	return result, nil
}

// confirm returns the problems that a newer state has too. Files are deleted only after the state has dropped them, so
// this rules out false alarms in a busy cluster.
func (c *Check) confirm(ctx context.Context, suspected []*weirv1.StoreProblem) ([]*weirv1.StoreProblem, error) {
	owners, keys := make(map[string]bool), make(map[string]bool)
	for _, p := range suspected {
		owners[p.Owner], keys[p.Key] = true, true
	}
	problems, err := c.inspectOwners(ctx, func(owner string) bool { return owners[owner] })
	return slices.DeleteFunc(problems, func(p *weirv1.StoreProblem) bool { return !keys[p.Key] }), err
}

// ownerless returns the defects that no problem names.
func (c *Check) ownerless(owned []*weirv1.StoreProblem) (problems []*weirv1.StoreProblem) {
	isNamed := make(map[string]bool)
	for _, p := range owned {
		isNamed[p.Key] = true
	}
	for _, key := range c.defectKeys {
		if !isNamed[key] {
			problems = append(problems, &weirv1.StoreProblem{Key: key, State: c.defects[key], Remedy: blob.Remedy(key)})
		}
	}
	return problems
}

// stateOf classifies the error of a read. It returns "" for nil, and for an error that is unrelated to the object.
func stateOf(ctx context.Context, err error) string {
	switch {
	case err == nil, ctx.Err() != nil, errors.Is(err, blob.ErrUnavailable), errors.Is(err, blob.ErrRefused):
		return ""
	case errors.Is(err, blob.ErrNotFound):
		return missing
	case errors.Is(err, blob.ErrDamaged):
		return damaged
	}
	return unreadable
}
