package lightgbm

import (
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/model/forest"
)

// column is what the file records about the training values of a feature.
type column struct {
	categorical bool
	// minCategories is the smallest number of categories whose codes could account for the feature's training values.
	minCategories float64
}

// readColumns marks the categorical features and names their categories. trailer is the text after the trees.
func readColumns(m *forest.Imported, header *fields, trailer string) error {
	columns := list(header, "feature_infos", len(m.Features), parseColumn)
	if header.err != nil {
		return damaged("%w", header.err)
	}
	// feature_infos is "none" for an unused feature, whatever its type.
	_, declared, _ := strings.Cut(trailer, "\n[categorical_feature: ")
	declared, _, _ = strings.Cut(declared, "]")
	for word := range strings.SplitSeq(declared, ",") {
		if i, err := strconv.Atoi(word); err == nil && i >= 0 && i < len(columns) {
			columns[i].categorical = true
		}
	}
	for i, c := range columns {
		m.Features[i].Categorical = c.categorical
	}
	lists, err := readPandasCategories(trailer)
	if err != nil {
		return err
	}
	if len(lists) == 0 {
		isCategorical := func(c column) bool { return c.categorical }
		if slices.ContainsFunc(columns, isCategorical) && !strings.Contains(trailer, "\npandas_categorical:") {
			m.Notes = append(m.Notes, "the file has no category names, so categorical columns take integer codes; if the "+
				"model was trained on a pandas table, the file has lost its last line, so save or copy it again")
		}
		return nil
	}
	features := matchCategories(columns, lists)
	if features == nil {
		return errors.New("the LightGBM model does not record which columns its pandas categories belong to, and several " +
			"or none fit; train it with categorical_feature set to exactly the columns of dtype category, and replace " +
			"an ordered category that must stay ordered with its .cat.codes")
	}
	for j, i := range features {
		m.Features[i].Categorical, m.Features[i].Categories = true, lists[j]
	}
	return nil
}

// parseColumn parses an entry of feature_infos: "none", a range such as "[0:2.5]", or codes such as "-1:2:0:1".
func parseColumn(info string) (column, error) {
	if info == "none" {
		return column{}, nil
	}
	c := column{categorical: !strings.HasPrefix(info, "[")}
	for word := range strings.SplitSeq(strings.Trim(info, "[]"), ":") {
		x, err := strconv.ParseFloat(word, 64)
		if err != nil {
			return c, err
		}
		if !c.categorical && (x < 0 || x != math.Trunc(x)) {
			x = math.Inf(1)
		}
		c.minCategories = max(c.minCategories, x+1)
	}
	return c, nil
}

// readPandasCategories returns the categories of each column of dtype category, which the Python package appends as the
// last line. A file that was truncated after its trees has lost these categories, so the file must end with that line or
// with the parameters.
func readPandasCategories(trailer string) ([][]string, error) {
	trailer = strings.TrimSpace(trailer)
	last := trailer[strings.LastIndexByte(trailer, '\n')+1:]
	encoded, found := strings.CutPrefix(last, "pandas_categorical:")
	if !found {
		if last != "end of parameters" && last != "end of parser" {
			return nil, damaged(`it ends with neither "end of parameters" nor pandas_categorical`)
		}
		return nil, nil
	}
	var values [][]json.RawMessage
	if err := json.Unmarshal([]byte(encoded), &values); err != nil {
		return nil, damaged("pandas_categorical: %w", err)
	}
	lists := make([][]string, len(values))
	for i := range values {
		lists[i] = make([]string, len(values[i]))
		for j, value := range values[i] {
			if json.Unmarshal(value, &lists[i][j]) != nil { // a number or a boolean
				lists[i][j] = string(value)
			}
		}
	}
	return lists, nil
}

// maxMatchCells limits the table of matchCategories.
const maxMatchCells = 1 << 24

// matchCategories returns the feature of each list of categories, or nil unless exactly one assignment fits.
//
// The lists are in the order of the columns, but the file does not name those columns. Usually they are the categorical
// features. If there are more lists than categorical features, the extra lists belong to ordered categories, which
// LightGBM treats as numbers. If there are fewer, some categorical features were integer columns.
func matchCategories(columns []column, lists [][]string) []int {
	numCategorical := 0
	for _, c := range columns {
		if c.categorical {
			numCategorical++
		}
	}
	var candidates []int
	for i, c := range columns {
		if c.categorical || len(lists) > numCategorical {
			candidates = append(candidates, i)
		}
	}
	numSkips := len(candidates) - len(lists)
	if numSkips < 0 || (numSkips+1)*(len(lists)+1) > maxMatchCells {
		return nil
	}
	// ways[j][s] counts, up to 2, the assignments that remain after j candidates took a list and s were skipped.
	ways := make([][]uint8, len(lists)+1)
	take := func(j, s int) uint8 {
		if j == len(lists) || columns[candidates[j+s]].minCategories > float64(len(lists[j])) {
			return 0
		}
		return ways[j+1][s]
	}
	skip := func(j, s int) uint8 {
		if s == numSkips || (columns[candidates[j+s]].categorical && len(lists) > numCategorical) {
			return 0
		}
		return ways[j][s+1]
	}
	for j := len(lists); j >= 0; j-- {
		ways[j] = make([]uint8, numSkips+1)
		for s := numSkips; s >= 0; s-- {
			ways[j][s] = min(take(j, s)+skip(j, s), 2)
			if j == len(lists) && s == numSkips {
				ways[j][s] = 1
			}
		}
	}
	if ways[0][0] != 1 {
		return nil
	}
	var features []int
	for s := 0; len(features) < len(lists); {
		if j := len(features); take(j, s) > 0 {
			features = append(features, candidates[j+s])
		} else {
			s++
		}
	}
	return features
}
