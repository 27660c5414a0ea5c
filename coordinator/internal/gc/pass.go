package gc

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
)

// pass is one scan of the store.
type pass struct {
	store   blob.Store
	mode    Mode
	catalog *catalog
	graph   *graph
	tally   *reportBuilder
	// Unreferenced data is garbage if it was last written before cutoff, or before removedCutoff if it belonged to a
	// removed run.
	cutoff, removedCutoff time.Time
	// fullCutoff replaces both for unreferenced objects, if it is later. It is zero unless the store is full.
	fullCutoff time.Time
	// isUnneeded reports whether the checkpoints of a retained run can be deleted. It is nil in a measurement.
	isUnneeded func(run string) bool
	// bases maps the directories whose row files a kept model shares to its team. unregistered waits for that to be complete.
	bases        map[string]string
	unregistered []unit
	// blocks has the files of the block cache, which wait for the usage of their teams.
	blocks []unit
	// doomed has the garbage that waits for flush.
	doomed []unit
	// ahead is the store of the graph.
	ahead *aheadStore
}

func (c *Collector) runPass(ctx context.Context, mode Mode) (*Report, error) {
	started := time.Now()
	blocks := &blockPolicy{now: started, isRequested: mode != periodic}
	if mode == periodic {
		mode = Prune
	}
	now, err := c.cluster.DeletionTime(ctx)
	if err != nil {
		return nil, err
	}
	p := &pass{store: c.store, mode: mode, tally: newReportBuilder(), removedCutoff: now.Add(-MinAge), bases: make(map[string]string)}
	if c.retention >= 0 {
		p.cutoff = now.Add(-max(c.retention, MinAge))
	}
	p.ahead = &aheadStore{Store: c.store}
	p.graph = newGraph(p.ahead, c.graph.Load(), mode)
	state, err := c.cluster.State(ctx)
	if err != nil {
		return nil, err
	}
	if p.catalog, err = readCatalog(ctx, c.cluster, state, p.graph, now); err != nil {
		return nil, err
	}
	if p.catalog.archiveErr != nil {
		p.mode = Measure
	}
	if p.mode != Measure {
		if c.cluster.IsStoreFull() {
			p.fullCutoff = fullStoreCutoff(state, now)
			blocks.isFull = true
		}
		if p.isUnneeded, err = c.findUnneeded(ctx, p.catalog, state); err != nil {
			return nil, err
		}
	}
	if p.mode == Prune {
		if err := c.cluster.AwaitDurable(ctx); err != nil {
			return nil, err
		}
	}
	if err := p.walkKeys(ctx); err != nil {
		return nil, err
	}
	if p.mode != Measure {
		// The walk may have taken long, and a retry or a copy of a run references objects without touching them.
		if state, err = c.cluster.State(ctx); err != nil {
			return nil, err
		}
		if err := p.graph.addMessage(state, label{strength: live}); err != nil {
			return nil, err
		}
	}
	if err := p.collectObjects(ctx); err != nil {
		return nil, fmt.Errorf("collect objects: %w", err)
	}
	if p.mode != Measure {
		blocks.cutoff = p.cutoff
		blocks.readTeams(state)
		if err := p.collectBlocks(ctx, blocks, c.cluster.Quotas()); err != nil {
			return nil, err
		}
	}
	p.catalog.sizes.addTo(p.tally, p.graph)
	p.graph.previous = nil
	c.graph.Store(p.graph)
	report := p.tally.report()
	report.Started, report.Took, report.Incomplete = started, time.Since(started), p.catalog.archiveErr
	return report, nil
}

// fullStoreCutoff returns the time before which an unreferenced object cannot be about to get a reference. Uploads to a
// full store fail at once, but an active run waits with the outputs that it has stored so far.
func fullStoreCutoff(s *weirv1.ClusterState, now time.Time) time.Time {
	for _, run := range s.Runs {
		if submitted := run.GetSubmittedAt().AsTime(); run.EndedAt == nil && submitted.Before(now) {
			now = submitted
		}
	}
	return now.Add(-time.Minute)
}

// A model version keeps the checkpoint that it was exported from, because a warm start reads the optimizer state and
// the state of the table there. When the run expires, Thin deletes its other checkpoints. A pass deletes the rest when
// the last such version has been removed.

// Thin deletes the checkpoints of a run, except those from which the versions were exported.
func (s *Sources) Thin(ctx context.Context, store blob.Store, run string, versions []*weirv1.ModelVersion) error {
	return deleteWithTables(ctx, store, run, func() error { return s.thinCheckpoints(ctx, store, run, versions) })
}

func (s *Sources) thinCheckpoints(ctx context.Context, store blob.Store, run string, versions []*weirv1.ModelVersion) error {
	keep := make(map[string][]string) // manifests by directory
	for _, version := range versions {
		manifest, err := s.manifestOf(ctx, store, version)
		if err != nil {
			return err
		}
		if blob.CheckKey(manifest) != nil || runOfManifest(manifest) != run {
			continue
		}
		if _, err := blob.Stat(ctx, store, manifest); err == nil {
			keep[path.Dir(manifest)] = append(keep[path.Dir(manifest)], manifest)
		} else if !errors.Is(err, blob.ErrNotFound) {
			return err
		}
	}
	if len(keep) == 0 {
		return blob.DeleteAll(ctx, store, "checkpoints/"+run+"/")
	}
	for directory, manifests := range keep {
		if _, err := checkpoint.Sweep(ctx, store, strings.TrimPrefix(directory, "checkpoints/"), manifests); blocksExpiry(err) {
			return err
		}
	}
	return blob.DeleteFunc(ctx, store, "checkpoints/"+run+"/", func(o blob.Object) bool {
		return keep[strings.Join(strings.SplitN(o.Key, "/", 4)[:3], "/")] == nil
	})
}

// blocksExpiry reports whether a sweep must be repeated. An unreadable manifest keeps its directory, and must not block the
// expiry of other runs.
func blocksExpiry(err error) bool {
	return err != nil && !errors.Is(err, checkpoint.ErrDamaged) && !errors.Is(err, checkpoint.ErrNewer) && !errors.Is(err, blob.ErrNotFound)
}

// DeleteSuperseded deletes the checkpoints of a run, except the final ones and those from which the versions were exported.
func (s *Sources) DeleteSuperseded(ctx context.Context, store blob.Store, run string, final []*weirv1.Checkpoint, versions []*weirv1.ModelVersion) error {
	keep := make(map[string][]string) // manifests by training job
	for _, c := range final {
		if c.File == "" && !c.Shared {
			keep[c.Training] = append(keep[c.Training], c.Manifest)
		} else if _, err := command.Sweep(ctx, store, c.Training, []*weirv1.Checkpoint{c}); blocksExpiry(err) {
			return err
		}
	}
	for _, version := range versions {
		manifest, err := s.manifestOf(ctx, store, version)
		if err != nil {
			return err
		}
		if training := strings.TrimPrefix(path.Dir(manifest), "checkpoints/"); keep[training] != nil {
			keep[training] = append(keep[training], manifest)
		}
	}
	return deleteWithTables(ctx, store, run, func() error {
		for training, manifests := range keep {
			if _, err := checkpoint.Sweep(ctx, store, training, manifests); blocksExpiry(err) {
				return err
			}
		}
		return nil
	})
}

// findUnneeded returns a function that reports whether a run is unneeded: it has expired, and none of its team's models
// was exported from it.
func (c *Collector) findUnneeded(ctx context.Context, catalog *catalog, s *weirv1.ClusterState) (func(id string) bool, error) {
	sources, err := c.sources.ByRun(ctx, c.store, s.Models)
	return func(id string) bool {
		r := catalog.runs[id]
		return r.expired && !slices.ContainsFunc(sources[id], func(version *weirv1.ModelVersion) bool {
			return catalog.models[version.Prefix] == r.team.Value()
		})
	}, err
}
