// Package lightgbm loads the text format that LightGBM's save_model writes, versions v2 to v4. The forest predicts what
// LightGBM predicts after loading the same file. Start with Load.
package lightgbm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/text/textfile"
	"github.com/weir-ml/weir/model/forest"
)

// The keys that Load applies or that no prediction depends on. A blank line has the empty key.
var (
	headerKeys = []string{
		"", "tree", "version", "num_class", "num_tree_per_iteration", "label_index", "max_feature_idx", "objective", "average_output",
		"feature_names", "feature_infos", "monotone_constraints", "tree_sizes",
	}
	treeKeys = []string{
		"", "num_leaves", "num_cat", "split_feature", "split_gain", "threshold", "decision_type", "left_child", "right_child", "leaf_value",
		"leaf_weight", "leaf_count", "internal_value", "internal_weight", "internal_count", "cat_boundaries", "cat_threshold", "is_linear", "shrinkage",
	}
)

// Detect reports whether a file that begins with prefix is a LightGBM model.
func Detect(prefix []byte) bool {
	prefix = textfile.TrimMark(prefix)
	return bytes.HasPrefix(prefix, []byte("tree\n")) || bytes.HasPrefix(prefix, []byte("tree\r\n"))
}

// damaged returns the error for a file that LightGBM cannot have written.
func damaged(format string, args ...any) error {
	return fmt.Errorf("the LightGBM model is damaged or truncated: %w; save or copy it again", fmt.Errorf(format, args...))
}

// Load parses and validates a model file.
func Load(content []byte) (*forest.Imported, error) {
	if !Detect(content) {
		return nil, damaged(`its first line is not "tree"`)
	}
	// LightGBM writes LF and counts it in tree_sizes. Git and editors on Windows convert it.
	text := strings.ReplaceAll(string(textfile.TrimMark(content)), "\r\n", "\n")
	body, trailer, complete := strings.Cut(text, "\nend of trees\n")
	if !complete {
		return nil, damaged(`the line "end of trees" is missing`)
	}
	blocks := strings.Split(body, "\nTree=")
	header := parseFields(blocks[0])
	m, err := readHeader(header)
	if err != nil {
		return nil, err
	}
	header.addUnknownKeys(m, headerKeys)
	if err := readTrees(m, header, blocks[1:]); err != nil {
		return nil, err
	}
	if err := readColumns(m, header, trailer); err != nil {
		return nil, err
	}
	if err := m.Validate(); err != nil {
		return nil, damaged("%w", err)
	}
	slices.Sort(m.UnknownKeys)
	m.UnknownKeys = slices.Compact(m.UnknownKeys)
	return m, nil
}

// fields holds the key=value lines of one section. It records the first error, after which the getters return nil or 0.
type fields struct {
	values map[string]string
	err    error
}

func parseFields(section string) *fields {
	f := &fields{values: make(map[string]string)}
	for line := range strings.SplitSeq(section, "\n") {
		key, value, _ := strings.Cut(line, "=")
		f.values[key] = value
	}
	return f
}

func (f *fields) has(key string) bool {
	_, found := f.values[key]
	return found
}

func (f *fields) addUnknownKeys(m *forest.Imported, known []string) {
	for key := range f.values {
		if !slices.Contains(known, key) {
			m.UnknownKeys = append(m.UnknownKeys, key)
		}
	}
}

// list parses a field that must have count values, separated by spaces.
func list[T any](f *fields, key string, count int, parse func(string) (T, error)) []T {
	if f.err != nil {
		return nil
	}
	var values []T
	for word := range strings.FieldsFuncSeq(f.values[key], func(r rune) bool { return r == ' ' }) {
		value, err := parse(word)
		if err != nil {
			f.err = fmt.Errorf("%s has the invalid value %.40q", key, word)
			return nil
		}
		values = append(values, value)
	}
	if len(values) != count {
		f.err = fmt.Errorf("%s has %d values instead of %d", key, len(values), count)
		return nil
	}
	return values
}

func (f *fields) words(key string, count int) []string {
	return list(f, key, count, func(s string) (string, error) { return s, nil })
}

func (f *fields) floats(key string, count int) []float64 {
	return list(f, key, count, func(s string) (float64, error) { return strconv.ParseFloat(s, 64) })
}

func (f *fields) ints(key string, count int) []int32 {
	return list(f, key, count, func(s string) (int32, error) {
		n, err := strconv.ParseInt(s, 10, 32)
		return int32(n), err
	})
}

// int parses a field that is one integer between low and high.
func (f *fields) int(key string, low, high int) int {
	values := f.ints(key, 1)
	if f.err != nil {
		return 0
	}
	if n := int(values[0]); n >= low && n <= high {
		return n
	}
	f.err = fmt.Errorf("%s must be between %d and %d, got %d", key, low, high, values[0])
	return 0
}

func readHeader(header *fields) (*forest.Imported, error) {
	if version := header.values["version"]; !slices.Contains([]string{"v2", "v3", "v4"}, version) {
		return nil, fmt.Errorf("LightGBM model format %.20q is not supported; save the model with LightGBM 2 to 4", version)
	}
	numOutputs := header.int("num_tree_per_iteration", 1, forest.MaxOutputs)
	header.int("num_class", numOutputs, numOutputs)
	names := header.words("feature_names", header.int("max_feature_idx", 0, forest.MaxFeatures-1)+1)
	if header.err != nil {
		return nil, damaged("%w", header.err)
	}
	m := &forest.Imported{Forest: forest.Forest{Base: make([]float64, numOutputs)}}
	for _, name := range names {
		m.Features = append(m.Features, forest.Feature{Name: name})
	}
	return m, readObjective(m, header.values["objective"])
}

// readObjective sets the link function from a line such as "binary sigmoid:1".
func readObjective(m *forest.Imported, objective string) error {
	name, options, _ := strings.Cut(objective, " ")
	switch name {
	case "regression", "regression_l1", "huber", "fair", "quantile", "mape", "lambdarank", "rank_xendcg":
	case "", "custom":
		m.Notes = append(m.Notes, "the model has a custom objective, so its predictions are raw scores, as in LightGBM")
	case "poisson", "gamma", "tweedie":
		m.Link = forest.Exp
	case "cross_entropy", "xentropy":
		m.Link = forest.Sigmoid
	case "cross_entropy_lambda", "xentlambda":
		m.Link = forest.Softplus
	case "binary", "multiclassova":
		m.Link, m.IsClassifier = forest.Sigmoid, true
	case "multiclass":
		m.Link, m.IsClassifier = forest.Softmax, true
	default:
		return fmt.Errorf("the LightGBM objective %.40q is not supported; convert the model to ONNX", name)
	}
	if isMulticlass := strings.HasPrefix(name, "multiclass"); isMulticlass != (m.Outputs() > 1) && cmp.Or(name, "custom") != "custom" {
		return damaged("objective %s does not match num_class=%d", name, m.Outputs())
	}
	for option := range strings.FieldsSeq(options) {
		switch key, value, _ := strings.Cut(option, ":"); {
		case key == "num_class":
		case key == "sqrt" && m.Link == forest.Identity:
			m.Link = forest.SignedSquare
		case key == "sigmoid" && m.Link == forest.Sigmoid:
			var err error
			if m.LinkScale, err = strconv.ParseFloat(value, 64); err != nil || m.LinkScale <= 0 {
				return damaged("sigmoid has the invalid value %.40q", value)
			}
		default:
			return fmt.Errorf("the option %.40q of the LightGBM objective %s is not supported; convert the model to ONNX", option, name)
		}
	}
	return nil
}

// readTrees parses the sections that follow each "Tree=".
func readTrees(m *forest.Imported, header *fields, blocks []string) error {
	if len(blocks) == 0 || len(blocks)%m.Outputs() != 0 {
		return damaged("it has %d trees for %d outputs", len(blocks), m.Outputs())
	}
	var sizes []int32
	if header.has("tree_sizes") {
		sizes = header.ints("tree_sizes", len(blocks))
		if header.err != nil {
			return damaged("%w", header.err)
		}
	}
	divisor := 1.0
	if header.has("average_output") { // a random forest
		divisor = float64(len(blocks) / m.Outputs())
	}
	for i, block := range blocks {
		if size := len("\nTree=") + len(block); sizes != nil && size != int(sizes[i]) {
			return damaged("tree %d has %d bytes, but tree_sizes specifies %d", i, size, sizes[i])
		}
		lines, isNumbered := strings.CutPrefix(block, strconv.Itoa(i)+"\n")
		if !isNumbered {
			return damaged("tree %d is missing", i)
		}
		f := parseFields(lines)
		f.addUnknownKeys(m, treeKeys)
		if cmp.Or(f.values["is_linear"], "0") != "0" {
			return errors.New("LightGBM's linear trees are not supported; train the model without linear_tree")
		}
		nodes, err := readNodes(f, divisor)
		if err != nil {
			return damaged("tree %d: %w", i, err)
		}
		m.Trees = append(m.Trees, forest.Tree{Nodes: nodes, Output: i % m.Outputs()})
	}
	return nil
}
