package worker

import (
	"context"
	"fmt"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/job/trainspec"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/worker/internal/operator"
)

const (
	// treeBlockRows is the number of rows that are read from a table at once.
	treeBlockRows = 4096
	// minParallelValues is the minimum size, in rows times features, at which a range of rows is worth its own CPU. Each
	// range costs a set of histograms in every step.
	minParallelValues = 1 << 20
)

// treeData holds the rows of a job that trains trees. A replica owns a fixed range of the training rows and a fixed range
// of the validation rows (GB1).
type treeData struct {
	config               *trainspec.Trees
	replicas             int
	training, validation *dataloader.Table // validation may be nil
	problem              *boost.Problem
}

// openTreeData loads the datasets and derives the bins, which are the same in every worker. The caller must call release.
func (t *trainer) openTreeData(ctx context.Context, config *trainspec.Trees) (d *treeData, release func(), err error) {
	d = &treeData{config: config, replicas: t.config.Replicas}
	if err := operator.RequireMemory(t.step.Spec, t.treeMemory(config)); err != nil {
		return nil, nil, err
	}
	data := t.config.Data.WithSchema(config.Schema)
	if d.training, release, err = operator.OpenTable(ctx, t.step, data); err != nil {
		return nil, nil, err
	}
	releaseTraining := release
	if d.problem, err = d.survey(ctx); err == nil && t.config.Validation != nil {
		data = t.config.Validation.WithSchema(config.Schema) // The records must be encoded as in training.
		var releaseValidation func()
		if d.validation, releaseValidation, err = operator.OpenTable(ctx, t.step, data); err != nil {
			err = fmt.Errorf("validation: %w", err)
		}
		release = func() {
			releaseValidation()
			releaseTraining()
		}
	}
	if err != nil {
		releaseTraining()
		return nil, nil, err
	}
	return d, release, nil
}

// treeMemory estimates the bytes that a worker needs while it also runs the replicas of one lost peer.
func (t *trainer) treeMemory(c *trainspec.Trees) int64 {
	const overhead, perRow, perOutput, histogram = 128 << 20, 32, 32, 4 << 10
	rows, features, outputs := int64(t.config.Data.Records), int64(c.Numbers+c.Categories), int64(c.PerRound())
	if v := t.config.Validation; v != nil {
		rows += int64(v.Records)
	}
	rows = min(rows, 2*rows/int64(max(t.config.Workers, 1)))
	histograms := outputs * int64(c.Leaves) * (int64(c.FeatureFraction*float64(features)) + 4) * histogram
	return overhead + rows*(perRow+3*features+perOutput*outputs) + 3*histograms
}

func (d *treeData) survey(ctx context.Context) (*boost.Problem, error) {
	survey, err := boost.NewSurvey(d.config.Config, d.training.Records())
	if err != nil {
		return nil, Permanent(err)
	}
	if err := feed(ctx, d.training, 0, d.training.Records(), survey.Add); err != nil {
		return nil, err
	}
	problem, err := survey.Finish()
	if err != nil {
		return nil, Permanent(err)
	}
	return problem, nil
}

// feed passes the rows [first, end) of a table to add.
func feed(ctx context.Context, table *dataloader.Table, first, end int, add func(boost.Rows) error) error {
	var keys []uint64
	var labels []float32
	for ; first < end; first += treeBlockRows {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		b := table.Block(first, min(first+treeBlockRows, end))
		keys, labels = keys[:0], append(labels[:0], b.Targets...)
		for _, index := range b.Categories {
			keys = append(keys, table.Keys()[index])
		}
		for _, class := range b.Labels {
			labels = append(labels, float32(class))
		}
		if err := add(boost.Rows{Numbers: b.Features, Keys: keys, Labels: labels, Weights: b.Weights}); err != nil {
			return Permanent(err)
		}
	}
	return nil
}

// rangeOf returns the rows of a table that belong to a subtree of replicas.
func (d *treeData) rangeOf(table *dataloader.Table, s shard.Subtree) (first, end int) {
	return table.Records() * s.Lo / d.replicas, table.Records() * s.Hi / d.replicas
}

// rowRange trains on the rows of a subtree of replicas, and makes one contribution for all of them. Histograms are
// integers, so the grouping does not affect their sum.
type rowRange struct {
	shard.Subtree
	*boost.Replica
	rows int
	// applied is the last version whose candidates the replica has applied, and records is what they yielded.
	applied  uint64
	records  []float32
	payloads [][]int64 // by partition
	// recomputed is the number of rounds whose scores had to be recomputed to restore the range.
	recomputed int
}

// restore returns a range in the state after the given records. scores may be nil.
func (d *treeData) restore(ctx context.Context, s shard.Subtree, records []float32, scores []byte) (*rowRange, error) {
	first, end := d.rangeOf(d.training, s)
	r := &rowRange{Subtree: s, Replica: d.problem.NewReplica(first), rows: end - first}
	validationFirst, validationEnd := 0, 0
	if d.validation != nil {
		validationFirst, validationEnd = d.rangeOf(d.validation, s)
	}
	r.Grow(r.rows + validationEnd - validationFirst)
	if err := feed(ctx, d.training, first, end, r.AddTraining); err != nil {
		return nil, err
	}
	if err := feed(ctx, d.validation, validationFirst, validationEnd, r.AddValidation); err != nil {
		return nil, fmt.Errorf("validation: %w", err)
	}
	return r, r.Restore(records, scores, func(int) error {
		r.recomputed++
		return context.Cause(ctx)
	})
}

// divide returns subtrees that cover the given replicas: the fewest possible, or up to one per CPU if they are large.
func (d *treeData) divide(owned func(replica int) bool) []shard.Subtree {
	cover := shard.Cover(d.replicas, owned)
	for len(cover) > 0 && len(cover) < runtime.GOMAXPROCS(0) {
		widest := slices.MaxFunc(cover, func(a, b shard.Subtree) int { return (a.Hi - a.Lo) - (b.Hi - b.Lo) })
		first, end := d.rangeOf(d.training, widest)
		if widest.Hi-widest.Lo == 1 || (end-first)*(d.config.Numbers+d.config.Categories) < 2*minParallelValues {
			break
		}
		left, right := widest.Split()
		i := slices.Index(cover, widest)
		cover = slices.Replace(cover, i, i+1, left, right)
	}
	return cover
}

// inParallel calls do for each index below n, on all CPUs.
func inParallel(n int, do func(i int) error) error {
	if n == 1 {
		return do(0)
	}
	var running errgroup.Group
	running.SetLimit(runtime.GOMAXPROCS(0))
	for i := range n {
		running.Go(func() error { return do(i) })
	}
	return running.Wait()
}
