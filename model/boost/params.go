package boost

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/model/forest"
)

// Limits of Params and Config.
const (
	MaxRounds   = 100_000
	MaxLeaves   = 1024
	MaxBins     = 255
	MaxClasses  = 256
	MaxFeatures = 10_000
	// maxHistograms bounds classes × leaves × sampled features. A replica retains that many histograms of 4 KiB.
	maxHistograms = 1 << 19
)

// The values of Config.Loss.
const (
	CrossEntropy = "cross_entropy"
	MSE          = "mse"
	Poisson      = "poisson"
	Quantile     = "quantile"
	Tweedie      = "tweedie"
)

// Params is the trees setting of a model. A zero field means the default; see WithDefaults.
type Params struct {
	// Rounds is the maximum number of boosting rounds. A round adds one tree, or one per class if there are more than two.
	Rounds int `json:"rounds,omitempty"`
	// LearningRate scales the values of each tree. It is in (0, 1].
	LearningRate float64 `json:"learning_rate,omitempty"`
	// Leaves is the maximum number of leaves of a tree.
	Leaves int `json:"leaves,omitempty"`
	// MaxDepth is the maximum number of splits from the root to a leaf. The default is no limit.
	MaxDepth int `json:"max_depth,omitempty"`
	// MinLeafRows is the minimum number of rows of a leaf. As in LightGBM, the rows of a child are estimated from its
	// share of the parent's Hessian.
	MinLeafRows int `json:"min_leaf_rows,omitempty"`
	// FeatureFraction and RowFraction are the shares of the features and rows that each round samples, in (0, 1].
	FeatureFraction float64 `json:"feature_fraction,omitempty"`
	RowFraction     float64 `json:"row_fraction,omitempty"`
	// L2 is the L2 penalty on the values of leaves.
	L2 float64 `json:"l2,omitempty"`
	// Bins is the maximum number of bins of a feature, not counting the bin of missing values.
	Bins int `json:"bins,omitempty"`
	// Quantile is the quantile that the quantile loss estimates, in (0, 1). The default is the median.
	Quantile float64 `json:"quantile,omitempty"`
	// VariancePower is the exponent p of the Tweedie loss, in (1, 2). The loss assumes that the variance is proportional
	// to mean^p.
	VariancePower float64 `json:"variance_power,omitempty"`
}

// WithDefaults returns p with the defaults in place of zero fields. Settings that apply to only one loss stay zero.
func (p Params) WithDefaults() Params {
	p.Rounds = cmp.Or(p.Rounds, 2000)
	p.LearningRate = cmp.Or(p.LearningRate, 0.05)
	p.Leaves = cmp.Or(p.Leaves, 16)
	p.MinLeafRows = cmp.Or(p.MinLeafRows, 5)
	p.FeatureFraction = cmp.Or(p.FeatureFraction, 0.5)
	p.RowFraction = cmp.Or(p.RowFraction, 0.8)
	p.Bins = cmp.Or(p.Bins, MaxBins)
	return p
}

// Validate returns an error that names the first setting outside its range.
func (p Params) Validate() error {
	p = p.WithDefaults()
	for _, c := range []struct {
		ok         bool
		name, want string
		got        any
	}{
		{p.Rounds >= 1 && p.Rounds <= MaxRounds, "rounds", fmt.Sprint("between 1 and ", MaxRounds), p.Rounds},
		{p.LearningRate > 0 && p.LearningRate <= 1, "learning_rate", "above 0 and at most 1", p.LearningRate},
		{p.Leaves >= 2 && p.Leaves <= MaxLeaves, "leaves", fmt.Sprint("between 2 and ", MaxLeaves), p.Leaves},
		{p.MaxDepth >= 0, "max_depth", "at least 1", p.MaxDepth},
		{p.MinLeafRows >= 1, "min_leaf_rows", "at least 1", p.MinLeafRows},
		{p.FeatureFraction > 0 && p.FeatureFraction <= 1, "feature_fraction", "above 0 and at most 1", p.FeatureFraction},
		{p.RowFraction > 0 && p.RowFraction <= 1, "row_fraction", "above 0 and at most 1", p.RowFraction},
		{p.L2 >= 0 && p.L2 <= 1e30, "l2", "finite and at least 0", p.L2},
		{p.Bins >= 2 && p.Bins <= MaxBins, "bins", fmt.Sprint("between 2 and ", MaxBins), p.Bins},
		{p.Quantile >= 0 && p.Quantile < 1, "quantile", "above 0 and below 1", p.Quantile},
		{p.VariancePower == 0 || (p.VariancePower > 1 && p.VariancePower < 2), "variance_power", "above 1 and below 2", p.VariancePower},
	} {
		if !c.ok {
			return fmt.Errorf("trees: %s must be %s, got %v", c.name, c.want, c.got)
		}
	}
	return nil
}

// ValidateParams is like Params.Validate, but also rejects settings that do not apply to the given loss.
func ValidateParams(p Params, loss string) error {
	switch {
	case loss != Quantile && p.Quantile != 0:
		return errors.New("trees: quantile applies only to the quantile loss; remove it, or set 'loss: quantile'")
	case loss != Tweedie && p.VariancePower != 0:
		return errors.New("trees: variance_power applies only to the tweedie loss; remove it, or set 'loss: tweedie'")
	}
	return p.Validate()
}

// Config holds everything that determines the trees, apart from the rows.
type Config struct {
	Params
	// Loss defaults to CrossEntropy if there are classes, and otherwise to MSE.
	Loss string
	// Classes is the number of classes, or 0 for a numeric label.
	Classes int
	// Numbers and Categories count the features of each kind. The numbers come first in the order of features.
	Numbers, Categories int
	// EncodesCategories bins a category with more values than Bins by their mean labels. Otherwise only its most frequent
	// values are distinguished.
	EncodesCategories bool
	// Monotone holds the constraints of the first len(Monotone) numeric features. The other features are unconstrained.
	Monotone []Direction
	// Offset, if not nil, names a number that is added to the score instead of being split.
	Offset *forest.Offset
	// Patience stops training after that many rounds without a better validation loss. With 0, all rounds run.
	Patience int
	Seed     uint64
}

func (c Config) withDefaults() Config {
	c.Params = c.WithDefaults()
	if c.Classes > 0 {
		c.Loss = cmp.Or(c.Loss, CrossEntropy)
	}
	c.Loss = cmp.Or(c.Loss, MSE)
	return c
}

// Validate returns an error if trees cannot be trained with c.
func (c Config) Validate() error {
	if err := ValidateParams(c.Params, c.Loss); err != nil {
		return err
	}
	c = c.withDefaults()
	switch {
	case c.Loss != CrossEntropy && c.Loss != MSE && c.Loss != Quantile && !c.isLogLinear():
		return fmt.Errorf("trees: the loss %q is not supported; use cross_entropy, mse, poisson, tweedie or quantile", c.Loss)
	case c.Loss == CrossEntropy && (c.Classes < 2 || c.Classes > MaxClasses):
		return fmt.Errorf("trees: cross_entropy needs a label with 2 to %d classes, got %d", MaxClasses, c.Classes)
	case c.Loss != CrossEntropy && c.Classes != 0:
		return fmt.Errorf("trees: %s needs a numeric label; set 'predict: number' in the split step, or use cross_entropy for classes", c.Loss)
	case len(c.Monotone) > 0 && (c.Loss == Quantile || c.Classes > 2 || len(c.Monotone) > c.Numbers):
		return errors.New("trees: monotone constraints apply only to numbers, and neither to the quantile loss nor to more than two classes")
	case c.Offset != nil && (!c.isLogLinear() || c.Offset.Feature < 0 || c.Offset.Feature >= c.Numbers):
		return errors.New("trees: an offset must be a number, and applies only to the poisson and tweedie losses")
	case c.Offset != nil && c.Numbers+c.Categories == 1:
		return errors.New("trees: the offset is the only feature; add a column that the trees can split")
	case c.Numbers < 0 || c.Categories < 0 || c.features() < 1 || c.features() > MaxFeatures:
		return fmt.Errorf("trees: the data must have 1 to %d features, got %d", MaxFeatures, c.features())
	case c.outputs()*c.Leaves*c.sampledFeatures() > maxHistograms:
		return fmt.Errorf("trees: %d trees per round with %d leaves and %d sampled features need over 2 GiB of histograms; "+
			"lower leaves or feature_fraction", c.outputs(), c.Leaves, c.sampledFeatures())
	case c.Patience < 0:
		return fmt.Errorf("trees: patience must be at least 0, got %d", c.Patience)
	}
	return nil
}

// isLogLinear reports whether a score is the logarithm of the label's mean.
func (c Config) isLogLinear() bool { return c.Loss == Poisson || c.Loss == Tweedie }

func (c Config) features() int { return c.Numbers + c.Categories }

func (c Config) sampledFeatures() int {
	return max(1, int(float64(c.FeatureFraction*float64(c.features()))+0.5))
}

func (c Config) outputs() int { return outputs(c.Classes) }

// outputs returns the number of scores per row, which is also the number of trees per round.
func outputs(classes int) int {
	if classes > 2 {
		return classes
	}
	return 1
}
