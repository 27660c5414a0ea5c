package model

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/datetime"
	"github.com/weir-ml/weir/internal/drift"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel/random"
)

// Bounds of a Spec. They are far beyond what trains in one process and keep a wrong number from taking the memory.
const (
	maxLayers = 1000
	maxUnits  = 1 << 20
	// maxSide bounds height and width of an image, and maxChannels its values in each place.
	maxSide     = 1 << 14
	maxChannels = 1 << 10
	// maxFactors keeps a row of a table within a few KiB.
	maxFactors = 1024
)

// The losses of a Spec.
const (
	crossEntropy = "cross_entropy"
	squaredError = "mse"
	ranking      = "ranking"
)

// Spec declares a model. The input is the feature vector of the data set's schema; the last layer follows from the label: it
// has one output per class, or a single one for a number. So softmax and linear regression have no layers at all.
type Spec struct {
	// Layers between the input and the output, first to last.
	Layers []Layer `json:"layers,omitempty"`
	// Image is the shape of a record, for layers that look at images: height, width and, unless it is 1, the number of channels.
	Image []int `json:"image,omitempty"`
	// Factors is the number of factors that each category of a record has besides its weight, which the layers see after the
	// numeric features. For data with categories only.
	Factors int `json:"factors,omitempty"`
	// Pairs adds the products of the factors of all pairs of categories to the output: a factorization machine, or DeepFM if
	// there are layers. With false that leaves weights and layers, which is wide & deep. The default is true where there is one
	// output, for two classes or a number; it cannot be true for more classes.
	Pairs *bool `json:"pairs,omitempty"`
	// Loss names what training minimises: "cross_entropy" (softmax over the classes), "mse" (the mean squared error of a
	// number) or "ranking" (records of the second class shall have higher outputs than those of the first). The default is the
	// one of the first two that fits the label.
	Loss string `json:"loss,omitempty"`
	// Group is a category of the data, for two classes: "ranking" compares records only if it has the same value in both, and the
	// metric group_auc does so for any loss.
	Group string `json:"group,omitempty"`
	// Program computes the model in place of layers, unless it is nil. Its settings stand beside the others.
	*Program
}

// The types of a Layer.
const (
	typeDense       = "dense"
	typeConvolution = "conv2d"
	typeMaxPool     = "max_pool"
	typeDropout     = "dropout"
	typeLayerNorm   = "layer_norm"
	typeBatchNorm   = "batch_norm"
	typeCross       = "cross"
)

var layerTypes = []string{typeDense, typeConvolution, typeMaxPool, typeDropout, typeLayerNorm, typeBatchNorm, typeCross}

// Layer is one layer of a model.
type Layer struct {
	// Type is "dense", "conv2d", "max_pool", "dropout", "layer_norm", "batch_norm" or "cross".
	Type string `json:"type"`
	// Units is the number of outputs of a dense layer, or of a conv2d in every place, at least 1.
	Units int `json:"units,omitempty"`
	// Activation is applied to every output of these two: "relu" (the default), "tanh", "sigmoid" or "none".
	Activation string `json:"activation,omitempty"`
	// Rate is the share of values that dropout sets to 0 in training, in (0, 1).
	Rate float32 `json:"rate,omitempty"`
	// Size is the side of the squares that conv2d and max_pool see of an image, at least 1.
	Size int `json:"size,omitempty"`
	// Rank makes the square weight of cross the product of two matrices with so many columns and rows: fewer parameters for many
	// inputs. 0 leaves it whole.
	Rank int `json:"rank,omitempty"`
}

// validate reports the first setting that is unknown, out of range, or of another type of layer.
func (l Layer) validate() error {
	_, known := activations[l.Activation]
	hasUnits := l.Type == typeDense || l.Type == typeConvolution
	hasSize := l.Type == typeConvolution || l.Type == typeMaxPool
	switch {
	case !slices.Contains(layerTypes, l.Type):
		return fmt.Errorf("unknown type %q (available: %s)", l.Type, strings.Join(layerTypes, ", "))
	case hasUnits && (l.Units < 1 || l.Units > maxUnits):
		return fmt.Errorf("'units' must be between 1 and %d, got %d", maxUnits, l.Units)
	case !known:
		return fmt.Errorf("unknown activation %q (available: relu, tanh, sigmoid, none)", l.Activation)
	case !hasUnits && (l.Units != 0 || l.Activation != ""):
		return fmt.Errorf("%s does not accept 'units' or 'activation'", l.Type)
	case l.Type == typeDropout && !(l.Rate > 0 && l.Rate < 1):
		return fmt.Errorf("dropout needs a rate between 0 and 1, got %g", l.Rate)
	case l.Type != typeDropout && l.Rate != 0:
		return fmt.Errorf("'rate' applies only to dropout, not to %s", l.Type)
	case hasSize && (l.Size < 1 || l.Size > maxSide):
		return fmt.Errorf("'size' of %s must be between 1 and %d, got %d", l.Type, maxSide, l.Size)
	case l.Rank < 0 || l.Rank > maxUnits:
		return fmt.Errorf("'rank' must be between 0 and %d, got %d", maxUnits, l.Rank)
	case l.Type != typeCross && l.Rank != 0:
		return fmt.Errorf("'rank' applies only to cross layers, not to %s", l.Type)
	case !hasSize && l.Size != 0:
		return fmt.Errorf("'size' applies only to conv2d and max_pool, not to %s", l.Type)
	}
	return nil
}

var errUnusedFactors = errors.New("model: 'factors' has no effect unless 'pairs' or 'layers' is set; add 'layers', or remove 'factors'")

// Validate reports the first setting that is unknown or out of range. Whether the model fits the data is known to New.
func (s Spec) Validate() error {
	if !slices.Contains([]string{"", crossEntropy, squaredError, ranking}, s.Loss) {
		return fmt.Errorf("model: unknown loss %q (available: %s, %s, %s)", s.Loss, crossEntropy, squaredError, ranking)
	}
	if s.Program != nil {
		return s.Program.validate(s)
	}
	if s.Factors < 0 || s.Factors > maxFactors {
		return fmt.Errorf("model: 'factors' must be between 0 and %d, got %d", maxFactors, s.Factors)
	}
	if s.Pairs != nil && s.Factors == 0 {
		return errors.New("model: 'pairs' requires 'factors'; set 'factors' (for example to 8), or remove 'pairs'")
	}
	if len(s.Layers) > maxLayers {
		return fmt.Errorf("model: too many layers: got %d, the limit is %d", len(s.Layers), maxLayers)
	}
	if n := len(s.Image); n == 1 || n > 3 {
		return fmt.Errorf("model: image must be [height, width] or [height, width, channels], got %d numbers", n)
	}
	for i, n := range s.Image {
		if limit := []int{maxSide, maxSide, maxChannels}[i]; n < 1 || n > limit {
			return fmt.Errorf("model: image[%d] must be between 1 and %d, got %d", i, limit, n)
		}
	}
	if s.Factors > 0 && s.Pairs != nil && !*s.Pairs && len(s.Layers) == 0 {
		return errUnusedFactors
	}
	shape := shapeOf(s.Image)
	for i, l := range s.Layers {
		err := l.validate()
		if err == nil {
			shape, err = l.shape(shape)
		}
		if err != nil {
			return fmt.Errorf("model: layers[%d]: %w", i, err)
		}
	}
	return nil
}

// Schema says how a record becomes a feature vector and what its label means. It is computed from the training data
// and travels with the model, so that training, evaluation and serving see the same numbers.
type Schema struct {
	// Edition says by which rules fields become features, and how a model of them begins.
	Edition edition.Edition `json:"edition,omitempty"`
	// Zone is the time zone in which instants are seen, such as Europe/Berlin; see moment.Zone.
	Zone     string    `json:"zone,omitempty"`
	Features []Feature `json:"features"`
	// Threshold makes classes of a label that is a number, see ThresholdClasses.
	Threshold *float32 `json:"threshold,omitempty"`
	// Categories are the features without an order, as ParseCategory reads them.
	Categories []string `json:"categories,omitempty"`
	// MissingValues are the texts that stand for a missing value, in place of the usual ones unless it is nil; see Markers.
	MissingValues []string `json:"missing_values,omitzero"`
	// Quantities are the columns of categories that hold nothing but numbers or times. More texts stand for a missing value there.
	Quantities []string `json:"quantities,omitempty"`
	// Vocabulary has the texts of columns of names that categories read, for programs that cannot hash them. Columns with more than
	// MaxVocabulary values are not in it.
	Vocabulary map[string][]string `json:"vocabulary,omitempty"`
	// Label is the column that a model predicts. It holds either classes or numbers.
	Label string `json:"label"`
	// Classes are the values of the label in the order of the model's outputs.
	Classes []string `json:"classes,omitempty"`
	// ClassRecords is the number of records of each class in the training half; unknown in the first edition.
	ClassRecords []int `json:"class_records,omitempty"`
	// Target is there if the label is a number: a model's output means (label - Offset) * Scale.
	Target *Feature `json:"target,omitempty"`
	// Baseline has the distributions of the training data, for drift detection. It is nil before edition 3.
	Baseline *drift.Baseline `json:"baseline,omitempty"`
}

// IsNumber reports whether the label is a number, so that a model does regression and not classification.
func (s Schema) IsNumber() bool { return s.Target != nil }

// validate checks what New relies on; a schema may come from a file.
func (s Schema) validate(loss string) error {
	if !s.Edition.Known() {
		return fmt.Errorf("model: the data schema requires Weir edition %d, but this release supports only editions up to %d; upgrade Weir", s.Edition, edition.Newest)
	}
	if _, err := datetime.Zone(s.Zone); err != nil {
		return fmt.Errorf("model: %w", err)
	}
	if len(s.Features) == 0 && len(s.Categories) == 0 {
		return errors.New("model: the data has no features")
	}
	if len(s.Features) > 0 && s.Features[0].Indicator {
		return errors.New("model: the first feature is a missing-value indicator, but no feature precedes it")
	}
	if loss == ranking && len(s.Classes) != 2 {
		return fmt.Errorf("model: the ranking loss needs 2 classes, but label column %q has %d; to binarize a numeric label, set 'threshold' in the split step", s.Label, len(s.Classes))
	}
	if !s.IsNumber() {
		if loss == squaredError {
			return fmt.Errorf("model: the mse loss needs a numeric label, but label column %q has classes; set 'predict: number' in the split step", s.Label)
		}
		if len(s.Classes) < 2 {
			return fmt.Errorf("model: cross_entropy needs at least 2 classes, but label column %q has %d, so there is nothing to learn; "+
				"if that is expected, list all classes in the split step, or set 'from' to warm start from an earlier model", s.Label, len(s.Classes))
		}
		return nil
	}
	if loss == crossEntropy || len(s.Classes) > 0 {
		return fmt.Errorf("model: the cross_entropy loss needs classes, but label column %q is numeric; use mse", s.Label)
	}
	if !(s.Target.Scale > 0 && s.Target.Scale <= math.MaxFloat32) {
		return fmt.Errorf("model: the scale of label column %q must be greater than 0, got %g", s.Label, s.Target.Scale)
	}
	return nil
}

// Batch is a block of records in row-major order. Its slices belong to whoever made it and are read only.
type Batch struct {
	Rows int
	// Features has Rows × len(Schema.Features) values, offset and scale applied.
	Features []float32
	// Labels has Rows indices into Schema.Classes; none if the label is a number.
	Labels []int32
	// Targets has Rows numbers to predict, offset and scale applied; none if the label has classes.
	Targets []float32
	// Categories has places in Table: those of each category of each record. Without Bags that is one for each.
	Categories []uint32
	// Bags says which places belong together if a category may be a list. It has Rows × len(Schema.Categories) + 1 ascending
	// numbers: places Bags[i]-Bags[0] to Bags[i+1]-Bags[0] are those of category i. So a part of a longer list is one too.
	Bags []uint32
	// Table has rows of the model's table, of its dimension each: at least those that Categories names.
	Table []float32
	// Draws names the random numbers that Gradient takes for dropout: others for every training step and replica.
	Draws random.Key
	first int // number of the first record in the replica's batch, of which this may be a part
}

// Trained is what a train step hands on: a model whose parameters are in a committed checkpoint.
type Trained struct {
	// Checkpoint is the key of the manifest in the blob store.
	Checkpoint string `json:"checkpoint"`
	Version    uint64 `json:"version"`
	// Digest identifies the parameters, see Model.Digest.
	Digest string `json:"digest"`
	Spec   Spec   `json:"spec"`
	Schema Schema `json:"schema"`
	// Parallel says how the model was divided, and with it in which order the checkpoint has its parameters.
	Parallel Parallel `json:"parallel,omitzero"`
	// History says what it has learned from, for trainings that go on from it.
	History History `json:"history,omitzero"`
	// Prefix is set if the model was exported: the folder of its files, which have the parameters as well. The checkpoint may be gone.
	Prefix string `json:"prefix,omitempty"`
	// Name is that of an exported model.
	Name string `json:"name,omitempty"`
}

// Exported is what an export step hands on: a registered model version whose files can be served.
type Exported struct {
	Name string `json:"name"`
	// Version counts from 1; the coordinator gives it when the step ends.
	Version uint64 `json:"version,omitempty"`
	// Prefix is the folder of its files in the blob store.
	Prefix string `json:"prefix"`
	Digest string `json:"digest"`
	// Runtime is what runs a model from elsewhere, see package foreign; empty for one of ours.
	Runtime string `json:"runtime,omitempty"`
	// Point is set for the checkpoint of a training, which is no registered version: see there. Version is that of the training then.
	Point string `json:"point,omitempty"`
}

// ThresholdClasses returns the classes of numbers below a threshold, and of those that reach it. That is also their order.
func ThresholdClasses(threshold float32) (below, reaches string) {
	return fmt.Sprintf("< %g", threshold), fmt.Sprintf(">= %g", threshold)
}
