package operator

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/workflow"
)

// join is a hash join that appends the columns of another table, which it holds in memory.
type join struct {
	name      string
	left      *keyColumns // key columns of the input record
	onNoMatch string
	rightRows map[string][]string // by key: the key columns, then the added ones
	empty     []string
	timeCheck *timeFormatCheck // of the other table's keys

	// matched reports whether any record found a match, and attempted whether any was looked up. leftExample and
	// rightExample are the first complete key of each table.
	matched, attempted        bool
	leftExample, rightExample string
}

// addJoin loads the right-hand table of a join.
func (t *transformation) addJoin(ctx context.Context, config workflow.JoinConfig) error {
	files, err := t.step.resolve(ctx, config.Data, dataloader.Preparation{ReadOptions: config.Read})
	if err != nil {
		return err
	}
	source, err := t.step.newSource(files, nil, nil)
	if err != nil {
		return err
	}
	names, err := source.Names(ctx, t.step.files().Open)
	if err != nil {
		return err
	}
	j := &join{name: filepath.Base(config.Data), onNoMatch: config.Otherwise, rightRows: make(map[string][]string)}
	j.left = t.newKeyColumns("join")
	right := &keyColumns{}
	var keys []string
	for pair := range strings.SplitSeq(config.On, ",") {
		leftName, rightName, isPair := strings.Cut(pair, "=")
		if !isPair {
			rightName = leftName
		}
		leftName, rightName = strings.TrimSpace(leftName), strings.TrimSpace(rightName)
		leftName, isExact := t.keyColumn(leftName, func(name string) bool { return dataloader.FieldNamed(t.columns, name) >= 0 })
		rightName, isOtherExact := t.keyColumn(rightName, func(name string) bool { return slices.Contains(names, name) })
		index, err := t.columnIndex(leftName)
		if err != nil {
			return fmt.Errorf("on: %w", err)
		}
		if !slices.Contains(names, rightName) {
			return fmt.Errorf("on: %w", unknownColumnError(rightName, names))
		}
		t.needOrigin(index)
		j.left.addColumn(leftName, index, isExact || isOtherExact)
		right.addColumn(rightName, len(keys), isExact || isOtherExact)
		keys = append(keys, rightName)
	}
	added := config.Columns
	if added == nil {
		added = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(keys, name) })
	}
	for _, name := range added {
		if !slices.Contains(names, name) {
			return fmt.Errorf("columns: %w", unknownColumnError(name, names))
		}
		if dataloader.FieldNamed(t.columns, name) >= 0 {
			return fmt.Errorf("both tables have a column %s; exclude it by listing only the columns to add, as in 'columns: [%s]'", name, names[len(names)-1])
		}
	}
	fields := []dataloader.Field{}
	if len(added) > 0 {
		if fields, err = fieldsOf(ctx, t.step.files().Open, source, t.config.To, added); err != nil {
			return err
		}
	}
	j.empty = make([]string, len(added))
	j.timeCheck = t.newTimeFormatCheck("join", func(string) string {
		return "convert the key of both tables with time() in earlier transform steps"
	}, keys)
	types := newColumnTypes(ctx, t.step.files().Open, source)
	origins, indices := make([]*formula.Origin, len(keys)), make([]int, len(keys))
	for i, name := range keys {
		origins[i], indices[i] = types.origin(name), i
	}
	err = source.Read(ctx, t.step.files().Open, slices.Concat(keys, added), func(record []string, location *dataloader.Place) error {
		if !right.isComplete(record) {
			return nil
		}
		key := right.key(record)
		if first, isDuplicate := j.rightRows[key]; isDuplicate {
			if merge := right.describeMerge(first, record); merge != "" && t.edition.Has(edition.ExactKeys) {
				return location.Wrong(0, fmt.Errorf("a join needs unique keys, but %s", merge))
			}
			return location.Wrong(0, fmt.Errorf("duplicate key %.80q: a join needs unique keys; deduplicate with 'unique' or 'group' in a transform step",
				strings.Join(record[:len(keys)], ", ")))
		}
		if j.rightExample == "" {
			j.rightExample = right.quote(record)
		}
		if err := t.budget.charge("the table", record); err != nil {
			return err
		}
		j.timeCheck.add(row{record, origins, location.Wrong}, indices)
		j.rightRows[key] = slices.Clone(record)
		return nil
	})
	t.addTable(ctx, source, fields)
	t.columns, t.joins = append(t.columns, fields...), append(t.joins, j)
	return err
}

// extend appends the columns of the matching record, or empty values if there is none.
func (j *join) extend(record []string) (extended []string, found bool) {
	j.attempted = true
	match, found := j.rightRows[j.left.key(record)] // Keys with a missing value are never in the map.
	if !found {
		if j.leftExample == "" && j.left.isComplete(record) {
			j.leftExample = j.left.quote(record)
		}
		return append(record, j.empty...), false
	}
	j.matched = true
	j.left.warnIfMerged(match, record)
	return append(record, match[len(j.left.indices):]...), true
}

func (j *join) matchesNothing() bool { return j.attempted && !j.matched }

// describeMismatch returns the warning for a join that matches nothing.
func (j *join) describeMismatch() string {
	describe := func(example string) string {
		if example == "" {
			return "no complete key"
		}
		return "keys such as " + example
	}
	return fmt.Sprintf("join: no record has a match in %s on %s: the data has %s, and that table has %s; "+
		"check the 'on' columns, and that both tables use the same key format",
		j.name, strings.Join(j.left.names, ", "), describe(j.leftExample), describe(j.rightExample))
}
