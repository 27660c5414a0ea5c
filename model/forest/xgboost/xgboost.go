// Package xgboost loads the JSON and UBJSON formats that XGBoost's save_model writes, from version 1.0. The forest
// predicts what XGBoost predicts after loading the same file. Start with Load.
package xgboost

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/text/textfile"
	"github.com/weir-ml/weir/model/forest"
)

// DetectUBJSON reports whether a file that begins with prefix is a model in UBJSON.
func DetectUBJSON(prefix []byte) bool {
	p := &parser{data: prefix}
	return p.accept('{') && p.binaryString() == "learner"
}

// DetectJSON reports whether a file that begins with prefix is a model in JSON: an object whose first key is "learner"
// or, if another tool has reordered the keys, "version".
func DetectJSON(prefix []byte) bool {
	p := &parser{data: textfile.TrimMark(prefix)}
	if !p.acceptToken('{') || !p.acceptToken('"') {
		return false
	}
	key := p.textString()
	return key == "learner" || (key == "version" && bytes.Contains(prefix, []byte(`"learner"`)))
}

// damaged returns the error for a file that XGBoost's save_model cannot have written.
func damaged(err error) error {
	return fmt.Errorf("the XGBoost model is damaged or truncated: %w; save it again with save_model", err)
}

// Load parses and validates a model file.
func Load(content []byte) (*forest.Imported, error) {
	document, err := parseDocument(content)
	if err != nil {
		return nil, damaged(err)
	}
	var malformed error
	fields, _ := document.(map[string]any) // Anything else has no learner.
	m := new(forest.Imported)
	unsupported := readLearner(m, object{fields, &malformed}.object("learner"), writerVersion(fields))
	switch {
	case malformed != nil:
		return nil, damaged(malformed)
	case unsupported != nil:
		return nil, unsupported
	}
	if err := m.Validate(); err != nil {
		return nil, damaged(err)
	}
	m.UnknownKeys = unknownKeys(fields["learner"])
	return m, nil
}

// version is the major, minor and patch number of an XGBoost release.
type version []float64

// writerVersion returns the release that saved a model, or nil if the file does not name it.
func writerVersion(document map[string]any) version {
	numbers, _ := document["version"].([]float64)
	return numbers
}

func (v version) isAtLeast(major, minor float64) bool {
	return slices.Compare(v, version{major, minor}) >= 0
}

// readLearner fills in m. Like the functions that it calls, it returns an error for an unsupported model, and reports a
// malformed one with object.fail.
func readLearner(m *forest.Imported, learner object, writer version) error {
	booster := learner.object("gradient_booster")
	name, treeBooster := booster.string("name"), booster
	switch name {
	case "gbtree":
	case "dart":
		treeBooster = booster.object("gbtree")
	default:
		return fmt.Errorf("the XGBoost booster %.40q is not supported; use gbtree or dart, or convert the model to ONNX", name)
	}
	parameters := learner.object("learner_model_param")
	ensemble := treeBooster.object("model")
	if err := readObjective(m, learner.object("objective").string("name"), parameters, writer); err != nil {
		return err
	}
	if err := readFeatures(m, learner, ensemble, parameters.parameter("num_feature", forest.MaxFeatures)); err != nil {
		return err
	}
	trees := ensemble.objects("trees")
	if count := ensemble.object("gbtree_model_param").parameter("num_trees", forest.MaxNodes); count != len(trees) {
		ensemble.fail("it has %d trees instead of %d", len(trees), count)
	}
	outputs := ensemble.ints("tree_info", len(trees))
	weights := slices.Repeat([]float64{1}, len(trees))
	if ensemble.has("weight_drop") { // XGBoost 3.4 keeps the weights of dropout there.
		weights = ensemble.floats("weight_drop", len(trees))
	} else if booster.has("weight_drop") || name == "dart" {
		weights = booster.floats("weight_drop", len(trees))
	}
	for i, tree := range trees[:countUsedTrees(m, learner, ensemble, len(trees))] {
		if tree.object("tree_param").parameter("size_leaf_vector", math.MaxInt32) > 1 {
			return errors.New("XGBoost's multi_output_tree is not supported; train with multi_strategy one_output_per_tree")
		}
		if *learner.err != nil {
			return nil
		}
		nodes := readNodes(tree, m.Features, weights[i])
		if *learner.err != nil {
			*learner.err = fmt.Errorf("tree %d: %w", i, *learner.err)
			return nil
		}
		m.Trees = append(m.Trees, forest.Tree{Nodes: nodes, Output: int(outputs[i])})
	}
	m.MayBeSparse = len(learner.strings("feature_types")) == 0 && slices.ContainsFunc(m.Trees, separatesZero) // A data frame has types.
	return nil
}

// separatesZero reports whether a tree has a split that sends zero and a missing value different ways.
func separatesZero(t forest.Tree) bool {
	return slices.ContainsFunc(t.Nodes, func(n forest.Node) bool { return !n.IsLeaf() && n.GoesLeft(0) != n.MissingLeft })
}

// readObjective sets the link function and the base scores.
func readObjective(m *forest.Imported, name string, parameters object, writer version) error {
	numClasses := parameters.parameter("num_class", forest.MaxOutputs)
	numOutputs := max(numClasses, parameters.parameter("num_target", forest.MaxOutputs), 1)
	switch name {
	case "reg:squarederror", "reg:linear", "reg:squaredlogerror", "reg:pseudohubererror", "reg:absoluteerror",
		"binary:logitraw", "rank:pairwise", "rank:ndcg", "rank:map":
	case "reg:quantileerror":
		if numOutputs > 1 && writer.isAtLeast(3, 4) { // Earlier releases let the quantiles cross.
			m.Link = forest.Sorted
		}
	case "reg:logistic":
		m.Link = forest.Sigmoid
	case "binary:logistic": // With several targets, the labels are not exclusive.
		m.Link, m.IsClassifier = forest.Sigmoid, numOutputs == 1
	case "multi:softprob", "multi:softmax":
		m.Link, m.IsClassifier = forest.Softmax, true
		if numClasses < 2 {
			parameters.fail("objective %s does not match num_class %d", name, numClasses)
		}
	case "count:poisson", "reg:gamma", "reg:tweedie", "survival:cox", "survival:aft":
		m.Link = forest.Exp
	default:
		return fmt.Errorf("the XGBoost objective %.40q is not supported; convert the model to ONNX", name)
	}
	// base_score is a number or, from XGBoost 3.1, a list with one per output.
	for word := range strings.SplitSeq(strings.Trim(parameters.string("base_score"), "[]"), ",") {
		x, err := strconv.ParseFloat(strings.TrimSpace(word), 32)
		if err != nil {
			parameters.fail("base_score has the invalid value %.40q", word)
		}
		m.Base = append(m.Base, rawScore(m.Link, float32(x)))
	}
	if len(m.Base) == 1 {
		m.Base = slices.Repeat(m.Base, numOutputs)
	}
	if len(m.Base) != numOutputs {
		parameters.fail("base_score has %d values instead of %d", len(m.Base), numOutputs)
	}
	return nil
}

// rawScore converts a base score, which is stored as a prediction except for softmax.
func rawScore(link forest.Link, base float32) float64 {
	log := func(x float32) float64 {
		y := []float32{x}
		kernel.Log(y, y)
		return float64(y[0])
	}
	switch link {
	case forest.Sigmoid:
		return -log(1/base - 1)
	case forest.Exp:
		return log(base)
	default:
		return float64(base)
	}
}

// countUsedTrees returns the number of leading trees that predictions use. After early stopping, XGBoost's scikit-learn
// estimators stop at the best iteration, while a Booster uses all trees. The file records which of them saved it.
func countUsedTrees(m *forest.Imported, learner, ensemble object, numTrees int) int {
	if !learner.has("attributes") || !learner.object("attributes").has("best_iteration") {
		return numTrees
	}
	attributes := learner.object("attributes")
	rounds := attributes.parameter("best_iteration", forest.MaxNodes) + 1
	var best int
	if ensemble.has("iteration_indptr") {
		starts := ensemble.ints("iteration_indptr", len(ensemble.numbers("iteration_indptr")))
		if rounds >= len(starts) {
			return numTrees
		}
		best = int(starts[rounds])
	} else { // before XGBoost 2.0
		best = rounds * m.Outputs() * max(ensemble.object("gbtree_model_param").parameter("num_parallel_tree", 1<<20), 1)
	}
	switch {
	case best <= 0 || best >= numTrees:
		return numTrees
	case attributes.has("scikit_learn"):
		return best
	}
	m.Notes = append(m.Notes, fmt.Sprintf("the model predicts with all its trees, as Booster.predict does, although its "+
		"best iteration is %d; to stop there, save booster[:%d]", rounds-1, rounds))
	return numTrees
}

// readFeatures sets the names, types and categories of the features, all of which are optional.
func readFeatures(m *forest.Imported, learner, ensemble object, count int) error {
	names := learner.strings("feature_names")
	types := learner.strings("feature_types")
	var encodings []object
	if ensemble.has("cats") {
		encodings = ensemble.object("cats").objects("enc")
	}
	if count == 0 || slices.ContainsFunc([]int{len(names), len(types), len(encodings)}, func(n int) bool { return n != 0 && n != count }) {
		learner.fail("the feature names, types or categories do not match num_feature %d", count)
		return nil
	}
	m.Features = make([]forest.Feature, count)
	for i := range m.Features {
		f := &m.Features[i]
		f.Name = "f" + strconv.Itoa(i)
		if names != nil {
			f.Name = names[i]
		}
		if encodings != nil {
			var err error
			if f.Categories, err = readCategories(encodings[i]); err != nil {
				return fmt.Errorf("column %.40q: %w", f.Name, err)
			}
		}
		f.Categorical = (types != nil && types[i] == "c") || f.Categories != nil
	}
	return nil
}

// readCategories returns the names of a feature's categories, which are integers or an Arrow array of strings.
func readCategories(encoding object) (names []string, err error) {
	values := encoding.numbers("values")
	if !encoding.has("offsets") {
		for _, x := range values {
			if math.Abs(x) >= 1<<53 {
				return nil, errors.New("integer categories from 2^53 are not supported; train with the categories as strings")
			}
			names = append(names, strconv.FormatFloat(x, 'f', -1, 64))
		}
		return names, nil
	}
	text := make([]byte, len(values))
	for i, x := range values {
		if !(x >= 0 && x < 0x80) { // XGBoost's Python package counts characters as bytes, which shifts and cuts the names.
			return nil, errors.New("XGBoost does not store non-ASCII category names correctly; train with ASCII names or integers")
		}
		text[i] = byte(x)
	}
	offsets := encoding.ints("offsets", len(encoding.numbers("offsets")))
	for i := 1; i < len(offsets); i++ {
		if offsets[i-1] < 0 || offsets[i-1] > offsets[i] || int(offsets[i]) > len(text) {
			encoding.fail("the offsets of the category names are out of range")
			return nil, nil
		}
		names = append(names, string(text[offsets[i-1]:offsets[i]]))
	}
	return names, nil
}
