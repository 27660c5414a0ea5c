package operator

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/workflow"
)

// join is a hash join that appends the columns of another table, which it holds in memory.
type join struct {
	data, name string // the "data" setting and its base name
	table      *inputTable
	right      *keyColumns // key columns of the table
	left       *keyColumns // key columns of the input record
	onNoMatch  string
	rightRows  map[string][]string // by key: the key columns, then the fields for table.slots
	empty      []string
	timeCheck  *timeFormatCheck // checks the other table's keys

	// matched reports whether any record found a match, and attempted whether any was looked up. leftExample and
	// rightExample are the first complete key of each table.
	matched, attempted        bool
	leftExample, rightExample string
}

func joinError(data string, err error) error { return fmt.Errorf("join: %.200s: %w", data, err) }

// addJoin resolves the keys of a join, and adds the columns of its table to the record.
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
	j := &join{data: config.Data, name: filepath.Base(config.Data), onNoMatch: config.Otherwise, rightRows: make(map[string][]string)}
	j.left = t.newKeyColumns("join")
	j.right = &keyColumns{}
	var keys []string
	for pair := range strings.SplitSeq(config.On, ",") {
		leftName, rightName, isPair := strings.Cut(pair, "=")
		if !isPair {
			rightName = leftName
		}
		leftName, rightName = strings.TrimSpace(leftName), strings.TrimSpace(rightName)
		leftName, isExact := t.keyColumn(leftName, func(name string) bool { return dataloader.FieldNamed(t.columns, name) >= 0 })
		rightName, isOtherExact := t.keyColumn(rightName, func(name string) bool { return slices.Contains(names, name) })
		index, err := t.inputIndex(leftName)
		if err != nil {
			return fmt.Errorf("on: %w", err)
		}
		if !slices.Contains(names, rightName) {
			return fmt.Errorf("on: %w", unknownColumnError(rightName, names))
		}
		t.needOrigin(index)
		j.left.addColumn(leftName, index, isExact || isOtherExact)
		j.right.addColumn(rightName, len(keys), isExact || isOtherExact)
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
	j.table = t.addTable(ctx, source, added)
	t.joins = append(t.joins, j)
	return nil
}

// load reads the table of a join.
func (t *transformation) load(ctx context.Context, j *join) error {
	right, keys, numAdded := j.right, j.right.names, len(j.table.slots)
	j.empty = make([]string, numAdded)
	j.timeCheck = t.newTimeFormatCheck("join", func(string) string {
		return "to compare times, convert the key of both tables with time() in earlier transform steps"
	}, right)
	types := newColumnTypes(ctx, t.step.files().Open, j.table.source)
	origins := make([]*formula.Origin, len(keys))
	indices := make([]int, len(keys))
	for i, name := range keys {
		origins[i], indices[i] = types.origin(name), i
	}
	return j.table.copy.Read(ctx, t.step.files().Open, slices.Concat(j.table.inputs, keys), func(fields []string, location *dataloader.Place) error {
		record := slices.Concat(fields[numAdded:], fields[:numAdded])
		wrapErr := func(key int, err error) error { return location.Wrong(numAdded+key, err) }
		if !right.isComplete(record) {
			return nil
		}
		key := right.key(record)
		if first, isDuplicate := j.rightRows[key]; isDuplicate {
			if merge := right.describeMerge(first, record); merge != "" {
				return wrapErr(0, fmt.Errorf("a join needs unique keys, but %s", merge))
			}
			return wrapErr(0, fmt.Errorf("duplicate key %.80q: a join needs unique keys; deduplicate with 'unique' or 'group' in a transform step",
				strings.Join(record[:len(keys)], ", ")))
		}
		if j.rightExample == "" {
			j.rightExample = right.quote(record)
		}
		if err := t.budget.charge("the table", record); err != nil {
			return err
		}
		if err := j.timeCheck.add(row{record, origins, wrapErr}, indices); err != nil {
			return err
		}
		j.rightRows[key] = record
		return nil
	})
}

// extend fills in the columns of the matching record, or empty values if there is none.
func (j *join) extend(record []string) (found bool) {
	j.attempted = true
	match, found := j.rightRows[j.left.key(record)] // Keys with a missing value are never in the map.
	if !found {
		if j.leftExample == "" && j.left.isComplete(record) {
			j.leftExample = j.left.quote(record)
		}
		j.table.fill(record, j.empty)
		return false
	}
	j.matched = true
	j.left.warnIfMerged(match, record)
	j.table.fill(record, match[len(j.left.indices):])
	return true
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
