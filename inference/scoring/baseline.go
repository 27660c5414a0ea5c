package scoring

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
)

// maxCandidates is the maximum number of distinct values that are counted to find a column's most frequent value.
const maxCandidates = 1000

// readReference samples a table that resembles the training data of an imported model with the signature s. The sample
// includes the label if the table has that column.
func readReference(ctx context.Context, s *model.Signature, source dataloader.Source, open dataloader.Opener) (*reference, error) {
	table, err := imported.TableOf(s)
	if err != nil {
		return nil, err
	}
	names, err := source.Names(ctx, open)
	if err != nil {
		return nil, err
	}
	if err := checkUnderscores(s.Inputs, names); err != nil {
		return nil, err
	}
	r := newReference(table.Signature)
	if s.Label != "" && slices.Contains(names, s.Label) {
		r.label = s.Label
	}
	columns := slices.Concat(r.numbers, r.categories)
	if r.label != "" {
		columns = append(columns, r.label)
	}
	if len(columns) == 0 {
		return nil, errors.New("the model has no numeric or categorical input, so drift cannot be measured; omit the reference table")
	}
	if err := source.Read(ctx, open, columns, r.add); err != nil {
		return nil, err
	}
	if r.records < drift.MinRecords {
		return nil, fmt.Errorf("the table has %d records; a baseline needs at least %d", r.records, drift.MinRecords)
	}
	return r, nil
}

// checkUnderscores returns an error if an input matches a column only after the spaces in the column's name are replaced
// with underscores. LightGBM does not store spaces in names.
func checkUnderscores(inputs []model.Port, columns []string) error {
	original := make(map[string]string, len(columns))
	for _, name := range columns {
		if stored := strings.ReplaceAll(name, " ", "_"); stored == name || original[stored] == "" {
			original[stored] = name
		}
	}
	names, example := make([]string, len(inputs)), -1
	for i, p := range inputs {
		names[i] = cmp.Or(original[p.Name], p.Name)
		if names[i] != p.Name {
			example = i
		}
	}
	if example < 0 {
		return nil
	}
	return fmt.Errorf("the model reads %q, but the table has %q; LightGBM replaces spaces in names, so specify 'columns' (%.500s) %s",
		inputs[example].Name, names[example], strings.Join(names, ","), imported.NamingHint)
}

// reference samples the records of a reference table.
type reference struct {
	numbers, categories []string
	label               string
	classes             map[uint64]int // index by imported.CategoryKey; empty for regression

	sampler      drift.Sampler
	records      int
	classRecords []int
	counts       []map[string]int // the counts of the first values of each category
}

func newReference(s *model.Signature) *reference {
	r := &reference{classes: make(map[uint64]int), classRecords: make([]int, len(s.Classes))}
	for i, p := range s.Inputs {
		switch {
		case i < s.Numbers && len(r.numbers) < drift.MaxNumbers:
			r.numbers = append(r.numbers, p.Name)
		case i >= s.Numbers && len(r.categories) < drift.MaxCategories && p.Kind != model.KindRawText && p.Kind != model.KindFile:
			r.categories = append(r.categories, p.Name)
			r.counts = append(r.counts, make(map[string]int))
		}
	}
	for i, class := range s.Classes {
		r.classes[imported.CategoryKey(class)] = i
	}
	return r
}

// add counts a record, whose fields are the numbers, the categories and the label.
func (r *reference) add(fields []string, at *dataloader.Place) (err error) {
	r.records++
	last := len(fields) - 1
	if r.label != "" && len(r.classes) > 0 {
		text := at.Plain(last, fields[last])
		if class, known := r.classes[imported.CategoryKey(text)]; known {
			r.classRecords[class]++
		} else if text != "" {
			return at.Wrong(last, fmt.Errorf("%.40q is not a class of the model; specify 'classes' %s", text, imported.NamingHint))
		}
	}
	numbers, keys, ok := r.sampler.Next(len(r.numbers)+1, len(r.categories))
	if !ok {
		return nil
	}
	for i := range r.numbers {
		if numbers[i], err = at.Number(i, fields[i]); err != nil {
			return err
		}
	}
	for i, counts := range r.counts {
		text := fields[len(r.numbers)+i]
		keys[i] = imported.CategoryKey(text)
		if text != "" && (counts[text] > 0 || len(counts) < maxCandidates) {
			counts[strings.Clone(text)]++
		}
	}
	numbers[len(r.numbers)] = float32(math.NaN())
	if r.label != "" && len(r.classes) == 0 {
		numbers[len(r.numbers)], err = at.Number(last, fields[last])
	}
	return err
}

func (r *reference) baseline() *drift.Baseline {
	b := &drift.Baseline{Label: r.sampler.Moments(len(r.numbers)), Typical: make(map[string]string)}
	if r.label != "" && len(r.classes) > 0 {
		b.ClassRecords = r.classRecords
	}
	for i, name := range r.numbers {
		b.Columns = append(b.Columns, r.sampler.Number(name, i))
		if median, ok := r.sampler.Median(i); ok {
			b.Typical[name] = strconv.FormatFloat(float64(median), 'f', -1, 32)
		}
	}
	for i, name := range r.categories {
		b.Columns = append(b.Columns, r.sampler.Category(name, name, i, []uint64{imported.CategoryKey("")}, true))
		if mode := mostFrequent(r.counts[i]); mode != "" {
			b.Typical[name] = mode
		}
	}
	return b
}

// mostFrequent returns the most frequent value, or "" if all are so rare that they may identify a person.
func mostFrequent(counts map[string]int) (mode string) {
	const minCount = 10
	for text, n := range counts {
		if n >= minCount && (n > counts[mode] || (n == counts[mode] && text < mode)) {
			mode = text
		}
	}
	return mode
}
