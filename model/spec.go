package model

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/model/drift"
	"github.com/weir-ml/weir/model/sparse"
)

// Limits of a Spec. They are far above what one process can train, and keep a typo from exhausting memory.
const (
	maxLayers = 1000
	maxUnits  = 1 << 20
	// maxSide limits the height and width of an image, and maxChannels its channels.
	maxSide     = 1 << 14
	maxChannels = 1 << 10
	// maxFactors keeps an embedding row within a few KiB.
	maxFactors = 1024
)

// Spec declares a model. The input is the feature vector of the dataset's schema. The output layer is implied by the
// label: it has one output per class, or one for a number. Softmax regression and linear regression therefore have no
// layers.
type Spec struct {
	// Layers are the hidden layers, in forward order.
	Layers []Layer `json:"layers,omitempty"`
	// Image is the shape of a record for image layers: height, width and optionally channels, which defaults to 1.
	Image []int `json:"image,omitempty"`
	// Factors is the embedding dimension of each category, in addition to its linear weight. The layers receive the
	// factors after the numeric features. It requires categorical data.
	Factors int `json:"factors,omitempty"`
	// Pairs adds the pairwise products of the categories' factors to the output: a factorization machine, or DeepFM if
	// there are layers. Setting it to false yields a wide & deep model. It defaults to true for two classes or a
	// number, and is not supported for more classes.
	Pairs *bool `json:"pairs,omitempty"`
	// Loss is the name of the training objective; see LossNames. The default is "cross_entropy" for classes and "mse" for
	// a number.
	Loss string `json:"loss,omitempty"`
	// Group is a category within which records are ranked; it requires two classes. The ranking loss compares only
	// records of the same group, and the metric group_auc does so for any loss.
	Group string `json:"group,omitempty"`
	// LabelWeights holds a factor for each label's loss, by name, for a model with several labels. The default is 1.
	LabelWeights map[string]float32 `json:"label_weights,omitempty"`
	// Trees, if non-nil, replaces the layers by gradient-boosted trees, which also accept the losses "poisson",
	// "tweedie" and "quantile". The schema of such a model is Unscaled.
	Trees *Trees `json:"trees,omitempty"`
	// Monotone constrains trees to be "increasing" or "decreasing" in some numeric columns, by name.
	Monotone map[string]string `json:"monotone,omitempty"`
	// Offset is a numeric column, or "log(column)", that trees add to the logarithm of the predicted mean.
	Offset string `json:"offset,omitempty"`
	// Catalog, if non-nil, makes the model a retrieval model with two towers. Factors is then the size of their vectors.
	Catalog *CatalogSpec `json:"catalog,omitempty"`
	vector  int          // number of outputs, if the model is a tower
	// Program, if non-nil, replaces the layers. Its settings are inlined in JSON.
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
	// Units is the number of outputs of a dense layer, or of output channels of a conv2d; at least 1.
	Units int `json:"units,omitempty"`
	// Activation applies to dense and conv2d: "relu" (the default), "tanh", "sigmoid" or "none".
	Activation string `json:"activation,omitempty"`
	// Rate is the fraction of values that dropout zeroes in training, in (0, 1).
	Rate float32 `json:"rate,omitempty"`
	// Size is the side of the square window of conv2d and max_pool, at least 1.
	Size int `json:"size,omitempty"`
	// Rank factorizes the square weight of a cross layer into two low-rank matrices, which saves parameters for wide
	// inputs. 0 means full rank.
	Rank int `json:"rank,omitempty"`
}

// validate returns an error for the first setting that is unknown, out of range, or belongs to another layer type.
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

// Validate returns an error for the first setting that is unknown or out of range. New also checks the spec against the
// data.
func (s Spec) Validate() error {
	if len(s.Monotone) > 0 && (s.Trees == nil || s.Loss == boost.Quantile) {
		return errors.New("model: 'monotone' applies only to trees, and not to the quantile loss; set 'trees' and another loss, or remove it")
	}
	if s.Offset != "" && (s.Trees == nil || (s.Loss != boost.Poisson && s.Loss != boost.Tweedie)) {
		return errors.New("model: 'offset' applies only to trees with the poisson or tweedie loss; set 'trees' and 'loss', or remove it")
	}
	if s.Catalog != nil {
		return s.validateCatalog()
	}
	if s.Loss == SoftmaxLoss {
		return errors.New("model: loss \"softmax\" requires 'catalog'; for a label with classes, use cross_entropy")
	}
	if s.Trees != nil {
		return s.validateTrees()
	}
	if isTreeLoss(s.Loss) {
		return fmt.Errorf("model: loss %q applies only to trees; add 'trees: {}', or use mse", s.Loss)
	}
	if s.Loss != "" && LossNamed(s.Loss) == nil {
		return fmt.Errorf("model: unknown loss %q (available: %s)", s.Loss, strings.Join(LossNames(), ", "))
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

// Schema defines how a record becomes a feature vector, and what its label means. It is computed from the training data
// and stored with the model, so that training, evaluation and serving encode records identically.
type Schema struct {
	// Edition selects the rules for parsing fields and initializing a model.
	Edition edition.Edition `json:"edition,omitempty"`
	// Zone is the time zone for time features, such as Europe/Berlin; see datetime.Zone.
	Zone string `json:"zone,omitempty"`
	// Instants lists the time columns whose training values had offsets from UTC, if there is no Zone. The model has learned
	// their hours in UTC, and nothing states the zone of a local time, so a local time is an error.
	Instants []string `json:"instants,omitempty"`
	// Durations has the unit, such as ms, of each input and label that was a duration in training. The model reads it as an integer.
	Durations map[string]string `json:"durations,omitempty"`
	Features  []Feature         `json:"features"`
	// Threshold binarizes a numeric label; see ThresholdClasses.
	Threshold *float32 `json:"threshold,omitempty"`
	// Categories are the categorical features, in the syntax of ParseCategory.
	Categories []string `json:"categories,omitempty"`
	// ListGaps makes a missing value keep its position in a list, with a weight of 0 in Batch.ListWeights; see Reading.
	ListGaps bool `json:"list_gaps,omitempty"`
	// Raw are the columns that a program receives unparsed: text, or the content of files.
	Raw []RawColumn `json:"raw,omitempty"`
	// MissingValues, if non-nil, replaces the default missing-value markers; see Markers.
	MissingValues []string `json:"missing_values,omitzero"`
	// Quantities lists the categorical columns that hold only numbers or times, to which additional markers apply.
	Quantities []string `json:"quantities,omitempty"`
	// Vocabulary holds the values of each categorical column, for programs that cannot hash them. It omits columns with
	// more than MaxVocabulary values.
	Vocabulary map[string][]string `json:"vocabulary,omitempty"`
	// Label is the column that a model predicts. It holds either classes or numbers.
	Label string `json:"label"`
	// Positives means that the data has no label, because every record is a positive example for a model with a catalog.
	// Target is then set, and all targets are 1.
	Positives bool `json:"positives,omitempty"`
	// Unlabeled means that the data is for a module that returns its own loss, such as a language model. Positives is then
	// set too, so the records are stored in the same way, and releases that lack this field reject the model.
	Unlabeled bool `json:"unlabeled,omitempty"`
	// Classes are the values of the label in the order of the model's outputs.
	Classes []string `json:"classes,omitempty"`
	// Positive applies to two classes. A warm start and a refit keep that of their earlier model, once it has one.
	Positive Positive `json:"positive,omitempty"`
	// ClassRecords is the number of training records of each class. It is nil in the first edition.
	ClassRecords []int `json:"class_records,omitempty"`
	// ClassWeights is the total weight of the training records of each class. It is nil without Weight.
	ClassWeights []float64 `json:"class_weights,omitempty"`
	// Weight is the column or formula that yields Batch.Weights, and Group the column that yields Batch.Groups. Both are
	// optional. Predictions never depend on them, so requests need neither.
	Weight string `json:"weight,omitempty"`
	Group  string `json:"group,omitempty"`
	// Target is set for a numeric label. The model is trained on (label - Offset) * Scale.
	Target *Feature `json:"target,omitempty"`
	// Tasks lists the labels if there are several, and is nil otherwise. All are then stored as numbers, and Label and
	// Target describe the first.
	Tasks Tasks `json:"tasks,omitempty"`
	// Baseline has the distributions of the training data, for drift detection. It is nil before edition 3.
	Baseline *drift.Baseline `json:"baseline,omitempty"`
	// Read is nil unless the training files were read with explicit settings. It is nil before edition 8.
	Read *ReadSettings `json:"read,omitempty"`
}

// IsNumber reports whether the label is numeric, which means regression rather than classification.
func (s Schema) IsNumber() bool { return s.Target != nil }

// validate checks the invariants that New relies on, since a schema may come from a file.
func (s Schema) validate(loss *Loss) error {
	if !s.Edition.Known() {
		return fmt.Errorf("model: the data schema requires Weir edition %d, but this release supports only editions up to %d; upgrade Weir",
			s.Edition, edition.Newest)
	}
	if _, err := datetime.Zone(s.Zone); err != nil {
		return fmt.Errorf("model: %w", err)
	}
	if len(s.Features) == 0 && len(s.Categories) == 0 && len(s.Raw) == 0 {
		return errors.New("model: the data has no features")
	}
	if len(s.Features) > 0 && s.Features[0].Indicator {
		return errors.New("model: the first feature is a missing-value indicator, but no feature precedes it")
	}
	if err := loss.checkLabel(s); err != nil || !s.IsNumber() {
		return err
	}
	if !(s.Target.Scale > 0 && s.Target.Scale <= math.MaxFloat32) {
		return fmt.Errorf("model: the scale of label column %q must be greater than 0, got %g", s.Label, s.Target.Scale)
	}
	return nil
}

// Batch is a block of records in row-major order. The model never modifies or retains its slices.
type Batch struct {
	Rows int
	// Features has Rows × len(Schema.Features) normalized values.
	Features []float32
	// Raw has Rows × len(Schema.Raw) values.
	Raw []string
	// Labels has Rows indices into Schema.Classes. It is empty for regression.
	Labels []int32
	// Targets has Rows normalized labels. It is empty for classification. With Schema.Tasks, it has one value per
	// record and task, which is NaN if the label is missing.
	Targets []float32
	// Weights has Rows finite, non-negative factors for the records' losses. nil means that all are 1.
	Weights []float32
	// Groups has Rows keys, which are equal for the records of one group. It is nil without Schema.Group.
	Groups []uint64
	// Categories holds the row indices in Table for each category of each record. Without Bags, there is exactly one
	// each.
	Categories []uint32
	// Bags delimits the lists in Categories, if any category is a list. It has Rows × len(Schema.Categories) + 1
	// ascending offsets: list i is Categories[Bags[i]-Bags[0] : Bags[i+1]-Bags[0]]. Since offsets are relative to
	// Bags[0], a subslice is also valid.
	Bags []uint32
	// ListWeights is parallel to Categories: the weight of each value of a weighted list, 0 for a missing value that keeps
	// its position, and 1 for any other. It may be nil if no list is weighted and no value is missing.
	ListWeights []float32
	// Table holds concatenated embedding rows, including all that Categories refers to.
	Table []float32
	// Selection locates the rows in Table if the model has several tables; see Model.Select. Otherwise it is nil.
	Selection *sparse.Selection
	// Draws is the key of the random stream for dropout. It differs for every training step and replica.
	Draws  random.Key
	offset int // offset of a micro-batch in the replica's batch
	// isShared, if not nil, marks the categories whose values are the same in all records.
	isShared []bool
}

// Trained is the output of a train step: a model whose parameters are in a committed checkpoint.
type Trained struct {
	// Checkpoint is the key of the manifest in the blob store.
	Checkpoint string `json:"checkpoint"`
	Version    uint64 `json:"version"`
	// Digest identifies the parameters (see Model.Digest) and the Decision, if there is one.
	Digest   string    `json:"digest"`
	Decision *Decision `json:"decision,omitempty"`
	Spec     Spec      `json:"spec"`
	Schema   Schema    `json:"schema"`
	// Parallel is the model's sharding, which determines the order of the parameters in the checkpoint.
	Parallel Parallel `json:"parallel,omitzero"`
	// History records what the model was trained on, for warm starts.
	History History `json:"history,omitzero"`
	// TrainingData is the dataset of the training job without its schema, from which an export computes
	// Bundle.OutputBaseline. It is nil before edition 4, and for a stream.
	TrainingData json.RawMessage `json:"training_data,omitempty"`
	// Base is the model that a warm start continued. Only the fields that identify its training data are set. It is nil
	// before edition 5.
	Base *Trained `json:"base,omitempty"`
	// Selected is the number of boosting rounds (for trees) or epochs (for other models) that gave the best validation
	// score. It is 0 without a validation set, and before edition 5.
	Selected int `json:"selected,omitempty"`
	// Refit is nil unless the model was trained by repeating another model's training on more data.
	Refit *Refit `json:"refit,omitempty"`
	// Original is the model that a refit repeats, with which an export compares it. Only the fields that load it are set. It
	// is nil before edition 7, and for an exported model.
	Original *Trained `json:"original,omitempty"`
	// Verification is the digest of the object with a module's verification records. It is empty for an exported model,
	// whose records are stored beside Prefix.
	Verification string `json:"verification,omitempty"`
	// Prefix is the directory of an exported model's files. They include the parameters, so the checkpoint may no
	// longer exist.
	Prefix string `json:"prefix,omitempty"`
	// Source is Exported.Source, which takes precedence over the checkpoint in the description of an exported model.
	Source string `json:"source,omitempty"`
	// Name is the name of an exported model.
	Name string `json:"name,omitempty"`
	// Runtime is set for a registered imported model, and File for an imported model that is a file output of a step. Such a
	// model has no checkpoint and no spec.
	Runtime string `json:"runtime,omitempty"`
	File    string `json:"file,omitempty"`
}

// IsImported reports whether the model was trained outside Weir.
func (t *Trained) IsImported() bool { return t.Runtime != "" || t.File != "" }

// Exported is the output of an export step: a registered model version that can be served.
type Exported struct {
	Name string `json:"name"`
	// Version starts at 1. The coordinator assigns it when the step succeeds.
	Version uint64 `json:"version,omitempty"`
	// Prefix is the directory of the model's files in the blob store.
	Prefix string `json:"prefix"`
	Digest string `json:"digest"`
	// Runtime names the runtime of an imported model; see package foreign. It is empty for a model trained by Weir.
	Runtime string `json:"runtime,omitempty"`
	// Point is set if this is a checkpoint rather than a registered version; see type Point. Version is then the
	// training version.
	Point string `json:"point,omitempty"`
	// Source is the manifest of the checkpoint from which the version was exported. Equal models share their directory, whose
	// description therefore may name the checkpoint of another run. It is empty for a version from before log format 12.
	Source string `json:"source,omitempty"`
	// Parent is the directory of the nearest exported model that this one continues. Only the report of an export sets it.
	Parent string `json:"parent,omitempty"`
}

// ThresholdClasses returns the names of the two classes of a binarized label, in class order.
func ThresholdClasses(threshold float32) (negative, positive string) {
	return fmt.Sprintf("< %g", threshold), fmt.Sprintf(">= %g", threshold)
}
