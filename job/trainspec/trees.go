package trainspec

import (
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/training/treelog"
	"github.com/weir-ml/weir/workflow"
)

// maxTotalLeaves bounds the leaves of all trees of a job, so that the model fits in the push of the last step.
const maxTotalLeaves = 1 << 22

// Trees holds the decoded settings of a job that trains gradient-boosted trees.
type Trees struct {
	boost.Config
	// Schema encodes the rows. Unlike the model's schema, it accepts a missing offset, so that package boost can report
	// its more specific error.
	Schema     model.Schema
	partitions int
}

// NewTrees validates the settings of a job whose model has trees. It also makes the job's schema unscaled: trees split
// raw numbers, and learn where missing values belong.
func NewTrees(c *workflow.TrainConfig, seed uint64) (*Trees, error) {
	c.Data.Schema = c.Data.Schema.Unscaled()
	schema := &c.Data.Schema
	monotone, offset, err := treeConstraints(c.Model, *schema)
	if err != nil {
		return nil, err
	}
	t := &Trees{Schema: *schema, partitions: c.Partitions, Config: boost.Config{
		Params: c.Model.Trees.WithDefaults(), Loss: c.Model.Loss, Classes: len(schema.Classes), Monotone: monotone, Offset: offset,
		Numbers: len(schema.Features), Categories: len(schema.Categories), Patience: c.Patience, Seed: seed,
		EncodesCategories: schema.Edition.Has(encoding.EncodedCategories),
	}}
	if offset != nil { // No prediction is possible without the offset.
		schema.Features = slices.Clone(schema.Features)
		schema.Features[offset.Feature].KeepMissing = false
	}
	if leaves := t.Leaves * t.PerRound(); t.Rounds*leaves > maxTotalLeaves {
		return nil, fmt.Errorf("trees: %d rounds with %d leaves each exceed the limit of %d leaves in total; lower rounds or leaves",
			t.Rounds, leaves, maxTotalLeaves)
	}
	return t, t.Validate()
}

// PerRound returns the number of trees in a round.
func (t *Trees) PerRound() int {
	if t.Classes > 2 {
		return t.Classes
	}
	return 1
}

// stride returns the length of a partition, which holds its candidates. It is a whole number of cache lines, so that
// shard.Range gives every partition exactly this many values.
func (t *Trees) stride() int { return (boost.CandidatesLen(t.Classes) + 15) &^ 15 }

// DenseLen returns the length of the dense vector.
func (t *Trees) DenseLen() int { return t.partitions * t.stride() }

// AppendCandidates appends the argument of boost.Replica.Apply, given the dense vector.
func (t *Trees) AppendCandidates(dst, dense []float32) []float32 {
	for p := range t.partitions {
		dst = append(dst, dense[p*t.stride():][:boost.CandidatesLen(t.Classes)]...)
	}
	return dst
}

// search is the shard.Reducer of the job.
func (t *Trees) search(dst []float32, histograms [][]int64) error {
	clear(dst)
	return boost.Search(dst[:boost.CandidatesLen(t.Classes)], histograms)
}

// useTrees completes the spec of a job that trains trees. Its rows are replaced rather than optimized.
func (s *Spec) useTrees() (err error) {
	s.PointEvery = 0 // The records hold the losses.
	s.Optimizer, err = optim.New(optim.Spec{Name: "replace", Rate: 1})
	s.Tables = []shard.Table{{Name: "trees", Dimension: treelog.Width, Optimizer: s.Optimizer, Initialize: treelog.Initialize}}
	return err
}
