// Package sqlquery runs one read-only SQL query over tables, on an embedded SQLite or on DuckDB. For SQLite, it copies
// the columns that the query uses into a private database, and converts the result back to typed columns. DuckDB runs in
// a Python process, on Parquet files. DESIGN.md has the rules that keep the query confined and its result deterministic.
// Start with Run, Check and DuckDB.
package sqlquery

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/sqlquery/sqlite"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/internal/text/textfile"
)

// MaxQueryBytes limits the text of a query.
const MaxQueryBytes = 1 << 20

// BufferBytes estimates the memory that Run uses outside the Go heap: SQLite's page cache and two sorts.
const BufferBytes = 48 << 20

// Query is a SELECT statement with its inputs.
type Query struct {
	Text   string
	Tables []Table
	// Parameters has the JSON value of each parameter, by its name without the colon.
	Parameters map[string]json.RawMessage
	// Types has the declared types of result columns, such as "boolean".
	Types map[string]string
	// Edition is that of the run.
	Edition edition.Edition
}

// Table is an input of a query.
type Table struct {
	Name string
	// Columns are the names of all columns. For Check, nil means that they are unknown.
	Columns []string
	Source  dataloader.Source
	// Types has the declared types of columns, and DateOrder resolves ambiguous dates in them.
	Types     map[string]string
	DateOrder datetime.Order
	// Indexes lists the columns of each index.
	Indexes [][]string
}

// Host is what a query needs from the process that runs it.
type Host struct {
	// Dir is an empty directory for the database and the result. The caller removes it.
	Dir    string
	Open   dataloader.Opener
	Logger *slog.Logger
	// Warnf reports a probable mistake.
	Warnf func(format string, args ...any)
}

// IsSystemError reports whether an error comes from the machine, such as a full disk, and not from the query or its
// data.
func IsSystemError(err error) bool {
	e, ok := errors.AsType[*sqlite.Error](err)
	return ok && e.System
}

// Check reports the mistakes that can be found without reading records. Mistakes in the query text are of type *Error. If
// the columns of a table are unknown, Check reports only mistakes that do not depend on columns.
func Check(q Query) error {
	d, err := open(q, ":memory:", Host{})
	if err != nil {
		return err
	}
	defer d.conn.Close()
	return d.analyze()
}

// Run runs a query. The caller must close the result.
func Run(ctx context.Context, q Query, host Host) (*Result, error) {
	d, err := open(q, filepath.Join(host.Dir, "tables.db"), host)
	if err != nil {
		return nil, err
	}
	defer d.conn.Close()
	return d.run(ctx)
}

func (d *database) run(ctx context.Context) (*Result, error) {
	d.conn.Watch(ctx, d.tick)
	if err := d.analyze(); err != nil {
		return nil, err
	}
	for _, t := range d.tables {
		if err := d.load(ctx, t); err != nil {
			return nil, fmt.Errorf("table %s: %w", t.Name, err)
		}
	}
	d.conn.Authorize(nil)
	if err := d.conn.Exec("COMMIT", "PRAGMA query_only = ON"); err != nil {
		return nil, err
	}
	d.warnOfZones()
	d.warnOfDifferences()
	result, err := d.execute()
	return result, d.explain(err, false)
}

// database is the state of one query.
type database struct {
	conn   *sqlite.Conn // nil for DuckDB
	host   Host
	query  Query
	tokens tokens
	tables []*table

	// Set by analyze.
	resultNames    []string
	parameters     map[string]sqlite.Value
	timeParameters map[string]moment

	// declared maps the type names in the database's schema to the types of the columns; see declare.
	declared map[string]Type
	// indexes has the classes of the keys of each index, by its root page.
	indexes map[int64][]sqlite.Class
	// records counts the input records, and ticks measures the work of the query.
	records, ticks int64
	isExecuting    bool
}

type table struct {
	Table
	columns []*column
	isUsed  bool
}

type column struct {
	name   string
	isUsed bool
	Type
	// isUntyped marks a column that is text only because it has no values to infer a type from.
	isUntyped bool
	// isChronological marks a column of dates or times, including a string column that holds only those. timeType is
	// then the type of its values.
	isChronological bool
	timeType        Type
	// estimate describes the values that SQLite has loaded.
	estimate estimate
}

func checkText(query string) error {
	if len(query) > MaxQueryBytes {
		return fmt.Errorf("query: it exceeds %s; pass data as a table", humanize.Bytes(MaxQueryBytes))
	}
	if strings.ContainsRune(query, 0) { // The database would ignore the rest.
		return errors.New("query: it contains a zero byte; save it as UTF-8")
	}
	return nil
}

func open(q Query, path string, host Host) (*database, error) {
	if err := checkText(q.Text); err != nil {
		return nil, err
	}
	conn, err := sqlite.Open(path)
	if err != nil {
		return nil, err
	}
	// The database is never read again after a crash, so it needs no journal. The cache has a fixed size because it also
	// sets the size of sorted runs, and nothing that shapes the execution may depend on the step's resources (SQ2).
	err = errors.Join(defineFunctions(conn), conn.Exec("PRAGMA page_size = 8192", "PRAGMA journal_mode = OFF", "PRAGMA synchronous = OFF",
		"PRAGMA locking_mode = EXCLUSIVE", "PRAGMA cache_size = -16384", "PRAGMA temp_store = FILE", "PRAGMA threads = 0", "BEGIN"))
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &database{conn: conn, host: host, query: q, tokens: tokenize(q.Text), declared: make(map[string]Type), indexes: make(map[int64][]sqlite.Class)}, nil
}

// analyze compiles the query against empty tables, which finds its mistakes and the columns that it uses before any
// record is read.
func (d *database) analyze() error {
	if err := d.checkPitfalls(); err != nil {
		return err
	}
	isComplete := true
	for _, input := range d.query.Tables {
		if err := d.addTable(input); err != nil {
			return fmt.Errorf("table %s: %w", input.Name, err)
		}
		isComplete = isComplete && input.Columns != nil
	}
	s, err := d.prepare(d.query.Text)
	if e, ok := errors.AsType[*sqlite.Error](err); ok && !isComplete && !isIndependentOfColumns(e) {
		err = nil
	}
	if err != nil {
		return d.explain(err, true)
	}
	defer s.Close()
	if err := d.decodeParameters(); err != nil {
		return err
	}
	if err := d.checkRounding(); err != nil || s == nil {
		return err
	}
	if slices.ContainsFunc(s.Parameters(), func(name string) bool { return name == "" || !strings.ContainsAny(name[:1], ":@$") }) {
		return d.errorAt(token{}, "a parameter has no name; write :name, and set it under 'parameters'")
	}
	d.markJoinColumns()
	if !isComplete {
		return nil
	}
	return d.nameResult(s.Columns())
}

func isIndependentOfColumns(e *sqlite.Error) bool {
	return slices.ContainsFunc([]string{"syntax error", "incomplete input", "unrecognized token", "no such table", "no such function"},
		func(part string) bool { return strings.Contains(e.Message, part) })
}

// prepare compiles a query under the authorizer, which stays in force until the next call of Authorize.
func (d *database) prepare(text string) (*sqlite.Statement, error) {
	d.conn.Authorize(d.authorize)
	s, rest, err := d.conn.Prepare(text)
	if err != nil {
		return nil, err
	}
	extra := slices.DeleteFunc(tokenize(rest), func(t token) bool { return t.is(";") })
	if s != nil && s.IsQuery() && len(extra) == 0 {
		return s, nil
	}
	s.Close()
	at := d.tokens.at(0)
	shift := len(text) - len(rest)
	if len(extra) > 0 && text == d.query.Text {
		at = token{start: shift + extra[0].start, end: shift + extra[0].end}
	}
	return nil, d.errorAt(at, "%s", onlySelect)
}

// authorize decides what a query may do (SQ1), and records the columns that it reads.
func (d *database) authorize(a sqlite.Action) error {
	switch a.Kind {
	case sqlite.Select:
		return nil
	case sqlite.Call:
		if !allowedFunctions[fold(a.Function)] {
			return d.unknownFunction(d.find(a.Function), a.Function)
		}
		return nil
	case sqlite.Read:
		name := fold(a.Table)
		if i := slices.IndexFunc(d.tables, func(t *table) bool { return fold(t.Name) == name }); i >= 0 {
			d.tables[i].isUsed = true
			if c := d.tables[i].column(a.Column); c != nil {
				c.isUsed = true
			}
			return nil
		}
		isInternal := strings.HasPrefix(name, "sqlite_") || strings.HasPrefix(name, "pragma_")
		if name == "json_each" || name == "json_tree" || (a.Column == "" && !isInternal) {
			return nil
		}
		return d.errorAt(d.find(a.Table), "%s is not an input; the query can read only the tables under 'tables'", a.Table)
	}
	return d.errorAt(d.tokens.at(0), "%s", onlySelect)
}

// markJoinColumns marks the columns of joins with USING or NATURAL as used, because SQLite does not report them to the
// authorizer.
func (d *database) markJoinColumns() {
	isNatural, named := d.tokens.has("NATURAL"), make(map[string]bool)
	for _, t := range d.tokens {
		if d.tokens.at(t.opener - 1).is("USING") {
			named[fold(t.text)] = true
		}
	}
	for _, t := range d.tables {
		t.isUsed = t.isUsed || slices.ContainsFunc(d.tokens, func(mention token) bool { return fold(mention.text) == fold(t.Name) })
		for _, c := range t.columns {
			c.isUsed = c.isUsed || (t.isUsed && (isNatural || named[fold(c.name)]))
		}
	}
}

// nameResult validates and records the names of the result's columns.
func (d *database) nameResult(columns []sqlite.Column) error {
	for _, c := range columns {
		if slices.Contains(d.resultNames, c.Name) {
			return d.errorAt(token{}, "the result has two columns named %q; rename one with AS, or join with USING", c.Name)
		}
		d.resultNames = append(d.resultNames, c.Name)
	}
	return checkTypes(d.query.Types, d.resultNames)
}

// checkTypes validates declared types. columns is nil if they are unknown.
func checkTypes(types map[string]string, columns []string) error {
	for _, name := range slices.Sorted(maps.Keys(types)) {
		if columns != nil && !slices.Contains(columns, name) {
			return fmt.Errorf("types: unknown column %q%s", name, humanize.Suggest(name, columns))
		}
		if _, ok := namedTypes[types[name]]; !ok {
			return fmt.Errorf("types: unknown type %q%s", types[name], humanize.Suggest(types[name], slices.Sorted(maps.Keys(namedTypes))))
		}
	}
	return nil
}

// decodeParameters converts the parameters that the query uses to values.
func (d *database) decodeParameters() error {
	d.parameters = make(map[string]sqlite.Value)
	d.timeParameters = make(map[string]moment)
	for i, t := range d.tokens {
		if t.kind != parameterToken {
			continue
		}
		encoded, ok := d.query.Parameters[t.text]
		if isJSON := bytes.HasPrefix(encoded, []byte("[")) || bytes.HasPrefix(encoded, []byte("{")); isJSON && !d.tokens.takesJSON(i) {
			return d.errorAt(t, "the parameter %s is a list or a mapping, which only JSON functions can read; "+
				"write x IN (SELECT value FROM json_each(:%[1]s))", t.text)
		}
		if _, isKnown := d.parameters[t.text]; isKnown {
			continue
		}
		if !ok {
			return d.unknownParameter(t)
		}
		v, err := decodeValue(encoded)
		if err != nil {
			return fmt.Errorf("parameter %s: %w", t.text, err)
		}
		if m, ok := parseMoment(v.Text); ok {
			d.timeParameters[t.text], v.Text = m, m.String()
		}
		d.parameters[t.text] = v
	}
	return nil
}

// decodeValue converts JSON to a value. A list or mapping stays JSON, for json_each.
func decodeValue(encoded json.RawMessage) (sqlite.Value, error) {
	var value any
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber()
	if err := decoder.Decode(&value); err != nil {
		return sqlite.Value{}, err
	}
	switch value := value.(type) {
	case nil:
		return sqlite.Value{}, nil
	case bool:
		return booleanOf(value), nil
	case string:
		return sqlite.TextOf(value), nil
	case json.Number:
		if strings.ContainsAny(value.String(), ".eE") {
			x, err := value.Float64()
			return sqlite.RealOf(x), err
		}
		x, err := strconv.ParseInt(value.String(), 10, 64)
		if err != nil {
			err = fmt.Errorf("%s exceeds a signed 64-bit integer; pass it as a string", value)
		}
		return sqlite.IntegerOf(x), err
	}
	return sqlite.TextOf(string(encoded)), nil
}

func (d *database) tableNames() (names []string) {
	for _, t := range d.tables {
		names = append(names, t.Name)
	}
	return names
}

func (d *database) columnNames() (names []string) {
	for _, t := range d.tables {
		names = append(names, t.Columns...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// usedColumns returns the columns that the query reads.
func (d *database) usedColumns() iter.Seq[*column] {
	return func(yield func(*column) bool) {
		for _, t := range d.tables {
			for _, c := range t.columns {
				if c.isUsed && !yield(c) {
					return
				}
			}
		}
	}
}

// ReadFile returns the text of a query that is stored in a file. digest is its expected SHA-256, or "" if unknown.
func ReadFile(ctx context.Context, open dataloader.Opener, path, digest string) (string, error) {
	in, err := open(ctx, path)
	if err != nil {
		return "", err
	}
	defer in.Close() // read only
	text, err := io.ReadAll(io.LimitReader(in, MaxQueryBytes+1))
	if err == nil && digest != "" && len(text) <= MaxQueryBytes && fmt.Sprintf("%x", sha256.Sum256(text)) != digest {
		err = fmt.Errorf("%s has changed since the run was submitted; submit it again", path)
	}
	return textfile.Decode(string(text)), err
}
