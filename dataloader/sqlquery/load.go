package sqlquery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/sqlquery/sqlite"
	"github.com/weir-ml/weir/internal/humanize"
)

// placeholderColumn is the column given to a table whose columns are unknown or unused, because a table needs at least
// one column.
const placeholderColumn = `"(no columns)"`

// addTable validates an input, and creates an empty table with its columns.
func (d *database) addTable(input Table) error {
	t, err := newTable(input)
	if err != nil {
		return err
	}
	var definitions []string
	for _, name := range input.Columns {
		definitions = append(definitions, quoteName(name))
	}
	d.tables = append(d.tables, t)
	return d.create(t, definitions)
}

// newTable validates an input.
func newTable(input Table) (*table, error) {
	if len(input.Columns) > sqlite.MaxColumns {
		return nil, fmt.Errorf("it has %d columns, but at most %d are allowed; select some with a transform step", len(input.Columns), sqlite.MaxColumns)
	}
	t := &table{Table: input}
	for _, name := range input.Columns {
		if other := t.column(name); other != nil {
			return nil, fmt.Errorf("SQL cannot distinguish the columns %q and %q; rename one with a transform step", other.name, name)
		}
		t.columns = append(t.columns, &column{name: name})
	}
	for _, name := range slices.Concat(input.Indexes...) {
		if t.Columns != nil && t.column(name) == nil {
			return nil, fmt.Errorf("indexes: unknown column %q%s", name, humanize.Suggest(name, t.Columns))
		}
	}
	return t, checkTypes(t.Types, t.Columns)
}

func (t *table) column(name string) *column {
	if i := slices.IndexFunc(t.columns, func(c *column) bool { return len(c.name) == len(name) && fold(c.name) == fold(name) }); i >= 0 {
		return t.columns[i]
	}
	return nil
}

func (d *database) create(t *table, definitions []string) error {
	if len(definitions) == 0 {
		definitions = []string{placeholderColumn}
	}
	d.conn.Authorize(nil)
	return d.conn.Exec(fmt.Sprintf("CREATE TABLE %s (%s)", quoteName(t.Name), strings.Join(definitions, ", ")))
}

// affinity returns the SQLite type of the column. BLOB converts nothing, so it can be compared with any value (SQ5).
func (c *column) affinity() string {
	if c.isUntyped {
		return "BLOB"
	}
	return c.Type.affinity()
}

// declare returns the definition of a column. SQLite derives the affinity from a part of the type's name, and reports
// the whole name for a result column that copies this one. That is how a column keeps its type (SQ4).
func (d *database) declare(c *column) string {
	name := fmt.Sprintf("%s_%d", c.affinity(), len(d.declared))
	d.declared[name] = c.Type
	if c.isChronological {
		name += " COLLATE " + timeCollation
	}
	return quoteName(c.name) + " " + name
}

// load replaces an empty table by one with the records of the columns that the query uses, and indexes it.
func (d *database) load(ctx context.Context, t *table) error {
	if !t.isUsed {
		d.warnOfUnused(t)
		return nil
	}
	used, err := d.typedColumns(ctx, t)
	if err != nil {
		return err
	}
	var definitions []string
	for _, c := range used {
		definitions = append(definitions, d.declare(c))
		if c.Storage == dataloader.StoreDecimal && c.Decimals > 0 && d.computesWith(c) {
			d.host.Warnf("table %s, column %s: SQLite computes with decimals as floats, so round() and CAST can be off by one in the last place; "+
				"to accept that, set read: {%[1]s: {types: {%[2]s: double}}}, %[3]s", t.Name, c.name, engineAdvice)
		}
	}
	d.conn.Authorize(nil)
	if err := errors.Join(d.conn.Exec("DROP TABLE "+quoteName(t.Name)), d.create(t, definitions)); err != nil || len(used) == 0 {
		return err
	}
	records, err := d.insert(ctx, t, used)
	if err != nil {
		return err
	}
	d.records += records
	d.logLoaded(t, used, records)
	for i, index := range t.Indexes {
		if err := d.createIndex(t, fmt.Sprintf("%s#%d", t.Name, i+1), index); err != nil {
			return err
		}
	}
	return nil
}

func (d *database) warnOfUnused(t *table) {
	d.host.Warnf("table %s: the query does not read it; remove it from 'tables'", t.Name)
}

// typedColumns returns the columns to read from a table, with their types.
func (d *database) typedColumns(ctx context.Context, t *table) ([]*column, error) {
	used := slices.DeleteFunc(slices.Clone(t.columns), func(c *column) bool { return !c.isUsed })
	if len(used) == 0 && len(t.columns) > 0 { // The query counts the records, and a reader needs a column for that.
		return []*column{{name: t.columns[0].name, Type: textType}}, nil
	}
	return used, d.inferTypes(ctx, t, used)
}

func (d *database) logLoaded(t *table, columns []*column, records int64) {
	var described []string
	for _, c := range columns {
		described = append(described, c.name+" "+c.String())
	}
	d.host.Logger.Info("table loaded", "table", t.Name, "records", records, "columns", humanize.Truncate(strings.Join(described, ", "), 2000))
}

// createIndex indexes a table, and records the classes of the keys (SQ5).
func (d *database) createIndex(t *table, name string, columns []string) error {
	var keys []string
	var classes []sqlite.Class
	for _, key := range columns {
		if c := t.column(key); c.isUsed { // Others were not loaded, and could not help.
			class := map[string]sqlite.Class{"INT": sqlite.Integer, "REAL": sqlite.Real, "TEXT": sqlite.Text}[c.affinity()]
			keys, classes = append(keys, quoteName(key)), append(classes, class)
		}
	}
	if len(keys) == 0 {
		return nil
	}
	if err := d.conn.Exec(fmt.Sprintf("CREATE INDEX %s ON %s (%s)", quoteName(name), quoteName(t.Name), strings.Join(keys, ", "))); err != nil {
		return err
	}
	s, _, err := d.conn.Prepare("SELECT rootpage FROM sqlite_schema ORDER BY rowid DESC")
	if err != nil {
		return err
	}
	defer s.Close()
	if _, err = s.Step(); err == nil {
		d.indexes[s.Value(0).Int] = classes
	}
	return err
}

func namesOf(columns []*column) []string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.name
	}
	return names
}

// inferTypes sets the type of each column: the one that the step declares, or that the file declares, or else the one
// that fits all of its values.
func (d *database) inferTypes(ctx context.Context, t *table, columns []*column) (err error) {
	var fields []dataloader.Field
	if t.Source.DeclaresTypes() {
		if fields, err = t.Source.Fields(ctx, d.host.Open, namesOf(columns)); err != nil {
			return err
		}
	}
	var open []*column
	for i, c := range columns {
		switch name, isDeclared := t.Types[c.name]; {
		case isDeclared:
			c.Type = namedTypes[name]
		case fields != nil && fields[i].Storage != dataloader.StoreText:
			c.Type = Type(fields[i])
			c.Type.Name = ""
		default:
			open = append(open, c)
		}
		c.isChronological, c.timeType = c.isTime(), c.Type
	}
	surveys, err := d.survey(ctx, t, open)
	if err != nil {
		return err
	}
	for i, c := range open {
		s := &surveys[i]
		inferred, problem := s.conclude()
		c.Type, c.isChronological, c.timeType = inferred, inferred.isTime(), inferred
		c.isUntyped = s.total == 0
		if fields != nil && s.isQuoted { // The format has types for times, so a string stays a string.
			c.Type = textType
		}
		if problem != "" {
			d.host.Warnf("table %s, column %s: %s; declare its type under read: {%[1]s: {types: {%[2]s: TYPE}}}", t.Name, c.name, problem)
		}
	}
	return nil
}

// survey reads the values of columns. In Parquet files, these values are not always strings: they can be unsigned 64-bit
// integers or wide decimals, or the files can disagree about the type.
func (d *database) survey(ctx context.Context, t *table, columns []*column) ([]survey, error) {
	if len(columns) == 0 {
		return nil, nil
	}
	surveys, markers := make([]survey, len(columns)), t.Source.Markers()
	err := t.Source.Read(ctx, d.host.Open, namesOf(columns), func(fields []string, at *dataloader.Place) error {
		for i, text := range fields {
			s := &surveys[i]
			text = strings.TrimSpace(text)
			if !s.isSettled() && !markers.Missing(text, true) {
				s.add(text)
				s.isQuoted = s.isQuoted || at.HasStrings(i)
			}
		}
		return nil
	})
	return surveys, err
}

// insert copies the records of a table into the database.
func (d *database) insert(ctx context.Context, t *table, columns []*column) (records int64, err error) {
	s, _, err := d.conn.Prepare(fmt.Sprintf("INSERT INTO %s VALUES (?%s)", quoteName(t.Name), strings.Repeat(", ?", len(columns)-1)))
	if err != nil {
		return 0, err
	}
	defer s.Close()
	return d.scan(ctx, t, columns, func(values []sqlite.Value) error {
		for i, c := range columns {
			c.estimate.add(estimateOf(values[i]))
		}
		if err := s.Bind(values); err != nil {
			return err
		}
		_, err := s.Step()
		return err
	})
}

// scan calls visit with the typed values of each record. The slice is valid until visit returns.
func (d *database) scan(ctx context.Context, t *table, columns []*column, visit func([]sqlite.Value) error) (records int64, err error) {
	hasEmpty := make([]bool, len(columns))
	values := make([]sqlite.Value, len(columns))
	markers := t.Source.Markers()
	err = t.Source.Read(ctx, d.host.Open, namesOf(columns), func(fields []string, at *dataloader.Place) error {
		for i, c := range columns {
			text, ok := strings.TrimSpace(fields[i]), true
			switch isText := c.Storage == dataloader.StoreText; {
			case isText && c.isUsed && at.IsList(i) && t.Types[c.name] == "":
				return at.Wrong(i, fmt.Errorf("SQL has no lists; leave the column out, or read it as a string such as a|b with read: {%s: {types: {%s: text}}}",
					t.Name, c.name))
			case fields[i] == "", (!isText || t.Source.MissingValues != nil) && markers.Missing(text, !isText):
				values[i] = sqlite.Value{}
				hasEmpty[i] = hasEmpty[i] || (isText && c.isUsed && at.HasEmptyStrings(i))
			case isText: // NA is a valid string, unless the step lists it as missing.
				values[i] = sqlite.TextOf(fields[i])
			default:
				values[i], ok = c.parse(text, t.DateOrder)
			}
			if !ok {
				return at.Wrong(i, c.mismatch(t, text))
			}
		}
		records++
		if records == 1 {
			d.warnOfDurations(t, columns, at.PandasTypes())
		}
		return visit(values)
	})
	for i, c := range columns {
		if hasEmpty[i] {
			d.host.Warnf("table %s, column %s: its empty strings are read as NULL; to keep them, use 'engine: duckdb' without 'read'", t.Name, c.name)
		}
	}
	return records, err
}

// warnOfDurations warns of the columns that lose their unit, because Parquet stores a duration as a plain integer.
func (d *database) warnOfDurations(t *table, columns []*column, pandasTypes map[string]string) {
	for _, c := range columns {
		if unit, ok := strings.CutPrefix(pandasTypes[c.name], "timedelta64"); ok && c.isUsed && t.Types[c.name] == "" {
			d.host.Warnf("table %s, column %s: SQL has no durations, so it is read as an integer in the unit %s; "+
				"to accept that, set read: {%[1]s: {types: {%[2]s: integer}}}", t.Name, c.name, strings.Trim(unit, "[]"))
		}
	}
}

// mismatch returns the error for a field that the column's type cannot hold.
func (c *column) mismatch(t *table, text string) error {
	switch {
	case c.Storage == dataloader.StoreDecimal:
		return fmt.Errorf("%.40s has more digits than a SQL number holds; declare the column as double or text under read: {%s: {types: ...}}", text, t.Name)
	case c.isTime() && formOf(text) == otherTimeForm && t.DateOrder == "":
		return fmt.Errorf("%.40q is not a %s, or is ambiguous; set read: {%s: {date_order: DMY}}, or MDY", text, c.Type, t.Name)
	}
	return fmt.Errorf("%.40q is not of type %s; correct it, or list it under read: {%s: {missing_values: ...}}", text, c.Type, t.Name)
}
