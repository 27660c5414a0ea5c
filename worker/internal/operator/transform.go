package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// Transform implements the "transform" operator, which derives a table from others by joining, computing columns,
// filtering, deduplicating, grouping and sorting.
var Transform = define("transform", runTransform)

func runTransform(ctx context.Context, step Step, config workflow.TransformConfig) (map[string]any, error) {
	if config.HidesSort() && edition.Edition(step.Spec.GetEdition()).Has(edition.SortedUnique) {
		config.SortFirst = new(true)
	}
	// Parquet needs the type of a new column before its values exist. Almost all values fit a float64. If a value does
	// not, the step starts again with a wider type.
	widened := make(map[string]dataloader.Storage)
	for {
		outputs, err := transform(ctx, step, config, widened)
		if !errors.Is(err, errWidened) {
			return outputs, err
		}
	}
}

var errWidened = errors.New("a new column needs a wider type")

// transform writes the table once. widened holds the types of new columns that a float64 cannot hold; transform returns
// errWidened after it changes the map.
func transform(ctx context.Context, step Step, config workflow.TransformConfig, widened map[string]dataloader.Storage) (map[string]any, error) {
	t := &transformation{
		config: config, step: step, edition: edition.Edition(step.Spec.GetEdition()), widened: widened, isInput: make(map[int]bool),
		markers: dataloader.Source{}.Markers(), budget: &memoryBudget{remaining: int64(step.Spec.GetResources().GetMemoryBytes()) / 2},
	}
	t.budget.bounded = t.budget.remaining > 0
	if err := t.plan(ctx); err != nil {
		return nil, DataError(err)
	}
	for _, j := range t.joins {
		if err := t.load(ctx, j); err != nil {
			return nil, DataError(joinError(j.data, err))
		}
	}
	output, err := newTableOutput(ctx, step, t.config.To, t.outputFields(), t.markers)
	if err != nil {
		return nil, err
	}
	if err := t.run(ctx, output); err != nil {
		return nil, err
	}
	table, err := output.close(ctx)
	if err != nil {
		return nil, err
	}
	t.warnOfNumericStrings()
	unmatched := false
	for _, j := range t.joins {
		if j.matchesNothing() {
			step.Notes.Notef("%s", j.describeMismatch())
			unmatched = unmatched || j.onNoMatch == "drop"
		}
	}
	if output.encoder.Records == 0 && !unmatched {
		step.Notes.Notef("all %d records were filtered out; check the 'where' condition", t.read)
	}
	if t.unique != nil && t.unique.dropped > 0 && config.HidesSort() {
		step.Notes.Notef("%s", workflow.UniqueBeforeSort)
	}
	step.Logger.Debug("table transformed", "from", t.read, "records", output.encoder.Records, "bytes", table.Bytes)
	return map[string]any{"table": table, "records": output.encoder.Records}, nil
}

// transformation makes one pass over a table. A record has the source columns first, then the columns of the joins, then
// the computed columns. projection.go describes which columns are read.
type transformation struct {
	config  workflow.TransformConfig
	step    Step
	markers model.Markers
	budget  *memoryBudget
	edition edition.Edition
	widened map[string]dataloader.Storage // see transform

	// For each column of the source and the joins, tables holds the column's table and origins holds its origin; see row.
	tables  []tableColumn
	origins []*formula.Origin

	source   *inputTable
	columns  []dataloader.Field // only computed ones have a type
	isInput  map[int]bool       // by slot
	numSlots int
	joins    []*join
	computed []*computedColumn
	where    *boundFormula
	unique   *distinctRecords
	groups   *groups // nil unless records are grouped
	sort     []sortKey
	output   []outputColumn

	read int
}

// computedColumn is a column that a formula fills.
type computedColumn struct {
	*boundFormula
	name  string
	index int
	// origin is the origin of values that are not copied from a field.
	origin *formula.Origin
	// exceedsFloat and exceedsInteger report that some value does not fit a float64, or an int64.
	exceedsFloat, exceedsInteger bool
	// copiesNumbers reports that all strings so far are numbers copied from fields, as for max(price). hasText reports
	// that at least one string is not such a number.
	copiesNumbers, hasText bool
}

// originOf returns the origin that later formulas see for a value of the column.
func (c *computedColumn) originOf(v formula.Value) *formula.Origin {
	if origin := v.Origin(); origin != nil {
		return origin
	}
	return c.origin
}

// observe records which types can hold a value of the column.
func (c *computedColumn) observe(v formula.Value) {
	if v.Is && c.Kind() == formula.Text && !c.hasText {
		_, err := strconv.ParseFloat(v.Text, 64)
		c.hasText = err != nil || v.Origin() == nil || v.Origin().IsText()
		c.copiesNumbers = !c.hasText
	}
	if !v.Is || c.Kind() != formula.Number {
		return
	}
	c.exceedsFloat = c.exceedsFloat || !v.FitsFloat()
	if narrowed := float64(int32(v.Number)); narrowed != v.Number && !c.exceedsInteger {
		_, err := strconv.ParseInt(c.Format(v), 10, 64)
		c.exceedsInteger = err != nil
	}
}

// newColumns returns the computed columns, including the computed columns of the groups.
func (t *transformation) newColumns() []*computedColumn {
	if t.groups == nil {
		return t.computed
	}
	return slices.Concat(t.computed, t.groups.totals)
}

// warnOfNumericStrings reports the columns that other tools would compare as strings, although they hold numbers.
func (t *transformation) warnOfNumericStrings() {
	for _, c := range t.newColumns() {
		isWritten := dataloader.FieldNamed(t.outputFields(), cmp.Or(t.config.Rename[c.name], c.name)) >= 0
		if c.copiesNumbers && isWritten && dataloader.NeedsFields(t.config.To) {
			t.step.Notes.Notef("new: column %s is written as strings, because its formula also accepts those; to get numbers, write (%s) + 0",
				c.name, c.Formula)
		}
	}
}

// widen returns errWidened if a value so far does not fit the type that its column has in a Parquet file.
func (t *transformation) widen(columns []*computedColumn) error {
	for _, m := range columns {
		storage := dataloader.StoreInteger
		if m.exceedsInteger {
			storage = dataloader.StoreText
		}
		if now := t.widened[m.name]; (m.exceedsFloat || now != "") && now != storage && now != dataloader.StoreText {
			t.widened[m.name] = storage
			return errWidened
		}
	}
	return nil
}

// tableColumn is a column of the source or of a join.
type tableColumn struct {
	types *columnTypes
	name  string
}

// addTable adds columns of a table to the record.
func (t *transformation) addTable(ctx context.Context, source dataloader.Source, names []string) *inputTable {
	source.NestedAsJSON = true
	table := &inputTable{source: source, names: names, firstSlot: len(t.columns)}
	types := newColumnTypes(ctx, t.step.files().Open, source)
	for _, name := range names {
		t.tables = append(t.tables, tableColumn{types, name})
		t.origins = append(t.origins, nil)
		t.columns = append(t.columns, dataloader.Field{Name: name})
	}
	return table
}

// needOrigin gives a table column an origin, which includes it in type detection.
func (t *transformation) needOrigin(index int) {
	if index < len(t.tables) {
		t.origins[index] = t.tables[index].types.origin(t.tables[index].name)
	}
}

// memoryBudget is the memory that a step may still use for buffered records.
type memoryBudget struct {
	remaining int64
	bounded   bool
}

// charge deducts the estimated size of a record, and returns an error if the budget is exhausted.
func (b *memoryBudget) charge(subject string, record []string) error {
	bytes := int64(64)
	for _, text := range record {
		bytes += int64(len(text)) + 16
	}
	b.remaining -= bytes
	if b.remaining < 0 && b.bounded {
		return Permanent(fmt.Errorf("%s needs more than half of this step's memory; raise it, for example with resources: {memory: 4GiB}", subject))
	}
	return nil
}

// columnIndex returns the index of the named column.
func (t *transformation) columnIndex(name string) (int, error) {
	if i := dataloader.FieldNamed(t.columns, name); i >= 0 {
		return i, nil
	}
	names := namesOfFields(t.columns)
	if i := slices.Index(names, ""); i >= 0 && name == dataloader.IndexName(names) {
		return i, nil
	}
	return 0, unknownColumnError(name, names)
}

func namesOfFields(fields []dataloader.Field) []string {
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.Name
	}
	return names
}

func unknownColumnError(name string, names []string) error {
	if closest := workflow.Closest(name, names); closest != "" {
		return fmt.Errorf("unknown column %q (did you mean %q?)", name, closest)
	}
	const maxListed = 20
	suffix := ""
	if len(names) > maxListed {
		names, suffix = names[:maxListed], " …"
	}
	return fmt.Errorf("unknown column %q; available: %s%s", name, strings.Join(names, ", "), suffix)
}

func (t *transformation) columnIndices(names []string) ([]int, error) {
	indices := make([]int, len(names))
	for i, name := range names {
		var err error
		if indices[i], err = t.columnIndex(name); err != nil {
			return nil, err
		}
	}
	return indices, nil
}

// bind resolves the columns of a formula.
func (t *transformation) bind(f *formula.Formula) (*boundFormula, error) {
	bound := &boundFormula{Formula: f, fields: make([]formula.Value, len(f.Columns())), notes: t.step.Notes}
	for _, column := range f.Columns() {
		index, err := t.inputIndex(column.Name)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f, err)
		}
		bound.indices = append(bound.indices, index)
		if column.Kind == formula.Text {
			t.needOrigin(index)
		}
	}
	return bound, nil
}

// plan reads the headers and sets up every stage of the transformation.
func (t *transformation) plan(ctx context.Context) error {
	files, err := t.step.resolve(ctx, t.config.Data, dataloader.Preparation{ReadOptions: t.config.Read, Header: t.config.Header})
	if err != nil {
		return err
	}
	source, err := t.step.newSource(files, t.config.Header, nil)
	if err != nil {
		return err
	}
	t.markers = source.Markers()
	if t.config.KeepsFormat() {
		// A name without a known extension yields CSV, unless the content has shown the format or the step states it.
		format, _ := dataloader.FormatOf(files[0].Path)
		if options := files[0].Options; (format == "" || t.config.Read.Format != "") && options != nil && options.Format != "" {
			format = options.Format
		}
		t.config.To = "table" + extensionFor(format)
	}
	names, err := source.Names(ctx, t.step.files().Open)
	if err != nil {
		return err
	}
	t.source = t.addTable(ctx, source, names)
	for _, config := range t.config.Join {
		if err := t.addJoin(ctx, config); err != nil {
			return joinError(config.Data, err)
		}
	}
	if err := t.planColumns(); err != nil {
		return fmt.Errorf("new: %w", err)
	}
	t.numSlots = len(t.columns)
	if t.config.Where != "" {
		f, err := formula.Parse(t.config.Where)
		if err != nil {
			return fmt.Errorf("where: %s: %w", t.config.Where, err)
		}
		if t.where, err = t.bind(f); err != nil {
			return fmt.Errorf("where: %w", err)
		}
		if f.IsAggregate() {
			return fmt.Errorf("where: %s is an aggregate, but 'where' is evaluated per record", f.Names()[0])
		}
	}
	if len(t.config.Unique) > 0 {
		keys, err := t.keyColumns("unique", t.config.Unique)
		if err != nil {
			return fmt.Errorf("unique: %w", err)
		}
		t.unique = &distinctRecords{keyColumns: keys, seen: make(map[string]bool), budget: t.budget}
	}
	if t.groups != nil {
		if t.groups.keyCols, err = t.keyColumns("group", t.config.Group); err != nil {
			return fmt.Errorf("group: %w", err)
		}
		grouped := make([]dataloader.Field, 0, len(t.groups.keyCols.indices)+len(t.groups.totals))
		for _, index := range t.groups.keyCols.indices {
			grouped = append(grouped, t.columns[index])
		}
		for _, total := range t.groups.totals {
			grouped = append(grouped, t.fieldOfFormula(total.name, total.Formula))
		}
		t.columns = grouped
	}
	if t.sort, err = t.sortKeys(); err != nil {
		return fmt.Errorf("sort: %w", err)
	}
	selected, err := t.selectColumns()
	if err != nil {
		return err
	}
	return t.planOutput(ctx, selected)
}

func (t *transformation) fieldOfFormula(name string, f *formula.Formula) dataloader.Field {
	switch f.Kind() {
	case formula.Number:
		return dataloader.Field{Name: name, Storage: cmp.Or(t.widened[name], dataloader.StoreNumber), Quantity: true}
	case formula.Truth:
		return dataloader.Field{Name: name, Storage: dataloader.StoreBoolean}
	}
	return dataloader.Field{Name: name, Storage: dataloader.StoreText}
}

// planColumns sorts the new columns topologically, so that each follows those that it reads. A new column with the name
// of an existing one reads the old value and replaces it.
func (t *transformation) planColumns() error {
	pending := make(map[string]*formula.Formula)
	for name, text := range t.config.New {
		f, err := formula.Parse(text)
		if err != nil {
			return fmt.Errorf("%s: %s: %w", name, text, err)
		}
		pending[name] = f
	}
	if len(t.config.Group) > 0 {
		t.groups = &groups{budget: t.budget, markers: &t.markers, indices: make(map[string]int)}
	}
	for len(pending) > 0 {
		ready := ""
		for _, name := range slices.Sorted(maps.Keys(pending)) {
			if !slices.ContainsFunc(pending[name].Columns(), func(c formula.Column) bool { return c.Name != name && pending[c.Name] != nil }) {
				ready = name
				break
			}
		}
		if ready == "" {
			return fmt.Errorf("circular dependency: %s depend on each other", strings.Join(slices.Sorted(maps.Keys(pending)), " and "))
		}
		f := pending[ready]
		delete(pending, ready)
		bound, err := t.bind(f)
		if err != nil {
			return err
		}
		computed := knownOrigin(&t.markers, formula.Type{Numbers: f.Kind() == formula.Number})
		column := &computedColumn{boundFormula: bound, name: ready, origin: computed}
		if f.IsAggregate() {
			if t.groups == nil {
				return fmt.Errorf("%s is an aggregate and requires the 'group' setting", f.Names()[0])
			}
			t.groups.totals = append(t.groups.totals, column)
			continue
		}
		index := dataloader.FieldNamed(t.columns, ready)
		if index < 0 {
			index = len(t.columns)
			t.columns = append(t.columns, dataloader.Field{})
		}
		t.columns[index] = t.fieldOfFormula(ready, f)
		column.index, t.computed = index, append(t.computed, column)
	}
	return nil
}

// selectColumns resolves the output columns and checks that the renamed ones exist.
func (t *transformation) selectColumns() (selected []int, err error) {
	if t.config.Columns != nil {
		if selected, err = t.columnIndices(t.config.Columns); err != nil {
			return nil, fmt.Errorf("columns: %w", err)
		}
	} else {
		for i := range t.columns {
			selected = append(selected, i)
		}
	}
	for _, old := range slices.Sorted(maps.Keys(t.config.Rename)) {
		if _, err := t.columnIndex(old); err != nil {
			return nil, fmt.Errorf("rename: %w", err)
		}
	}
	return selected, nil
}

// outputFields returns the columns of the output table.
func (t *transformation) outputFields() []dataloader.Field {
	fields := make([]dataloader.Field, len(t.output))
	for i, column := range t.output {
		fields[i] = column.field
	}
	return fields
}

// run reads the source and writes the transformed records.
func (t *transformation) run(ctx context.Context, output *tableOutput) error {
	selected := make([]string, len(t.output))
	var typedColumns []*computedColumn                                      // columns whose type the file declares
	if format, _ := dataloader.FormatOf(t.config.To); format == "parquet" { // newTableOutput has checked the name.
		typedColumns = t.newColumns()
	}
	write := func(record []string) error {
		if err := t.widen(typedColumns); err != nil {
			return err
		}
		for i, column := range t.output {
			selected[i] = record[column.slot]
		}
		return output.add(ctx, selected)
	}
	var sorted *sortedRecords
	if len(t.sort) > 0 {
		sorted = &sortedRecords{keys: t.sort, budget: t.budget, markers: &t.markers, notes: t.step.Notes}
	}
	last := func(r row) error { return write(r.fields) }
	if sorted != nil {
		last = sorted.add
	}
	next := last
	if t.groups != nil {
		next = t.groups.add
	}
	isUniqueLast := t.unique != nil && sorted != nil && t.groups == nil && t.config.SortsFirst()
	all := next
	if t.unique != nil && !isUniqueLast {
		next = func(r row) error {
			if isNew, err := t.unique.add(r.fields); err != nil || !isNew {
				return err
			}
			return all(r)
		}
	}
	if err := t.readSource(ctx, t.withTimeFormatChecks(next)); err != nil {
		return err
	}
	if t.groups != nil {
		if err := t.groups.forEach(last); err != nil {
			return err
		}
	}
	if sorted == nil {
		return nil
	}
	return sorted.forEach(func(record []string) error {
		if isUniqueLast {
			if isNew, err := t.unique.add(record); err != nil || !isNew {
				return err
			}
		}
		return write(record)
	})
}

// readSource calls next for each record that passes the sample, the joins and the filter. The row is valid until next
// returns.
func (t *transformation) readSource(ctx context.Context, next func(row) error) error {
	record := make([]string, t.numSlots)
	var names []string // the record's column names, which differ from t.columns if there are groups
	for _, column := range t.tables {
		names = append(names, column.name)
	}
	for _, column := range t.computed {
		if column.index == len(names) {
			names = append(names, column.name)
		}
	}
	origins := make([]*formula.Origin, len(names))
	var nextErr error // from next, as opposed to an error in the data
	err := t.source.copy.Read(ctx, t.step.files().Open, t.source.inputs, func(fields []string, location *dataloader.Place) error {
		t.read++
		if fraction := t.config.Sample; fraction > 0 {
			draw := float64(random.Uint64(random.Key{Seed: t.step.Spec.GetSeed(), Purpose: random.Sample}, uint64(t.read-1))>>11) / (1 << 53)
			if draw >= fraction {
				return nil
			}
		}
		wrapErr := func(index int, err error) error {
			if field := slices.Index(t.source.slots, index); field >= 0 {
				return location.Wrong(field, err)
			}
			return fmt.Errorf("%s: column %s: %w", location.Later(), names[index], err)
		}
		t.source.fill(record, fields)
		for _, j := range t.joins {
			if j.extend(record) {
				continue
			}
			if err := j.timeCheck.check(row{record, t.origins, wrapErr}, j.left.indices); err != nil {
				return err
			}
			if j.onNoMatch == "keep" {
				continue
			}
			if j.onNoMatch == "drop" {
				return nil
			}
			return wrapErr(j.left.indices[0], fmt.Errorf("%q has no match in %s", record[j.left.indices[0]], j.name))
		}
		copy(origins, t.origins)
		r := row{record, origins, wrapErr}
		for _, column := range t.computed {
			v, err := column.evaluate(r, &t.markers)
			if err != nil {
				return err
			}
			record[column.index], origins[column.index] = column.Format(v), column.originOf(v)
			column.observe(v)
		}
		if t.where != nil {
			if v, err := t.where.evaluate(r, &t.markers); !v.True() {
				return err
			}
		}
		nextErr = next(r)
		return nextErr
	})
	if nextErr != nil && errors.Is(err, nextErr) {
		return nextErr
	}
	return DataError(err)
}
