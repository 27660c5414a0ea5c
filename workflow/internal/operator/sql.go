package operator

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

const (
	// EngineDuckDB is the engine that runs in a Python environment.
	EngineDuckDB = "duckdb"
	// DuckDBVersion is the only version that the engine accepts. Another version could give different results, so
	// changing it requires a new edition.
	DuckDBVersion = "2.0.1"
)

// SQLConfig holds the settings of the sql operator.
type SQLConfig struct {
	// Engine is EngineDuckDB, or else selects SQLite.
	Engine string `json:"engine,omitempty"`
	// Tables maps the names that the query uses to files, directories, globs or datasets.
	Tables map[string]string `json:"tables,omitempty"`
	// Query is the statement, and File the file that holds it. Exactly one is set.
	Query      string                     `json:"query,omitempty"`
	File       string                     `json:"file,omitempty"`
	Parameters map[string]json.RawMessage `json:"parameters,omitempty"`
	// Types maps columns of the result to the names of types.
	Types map[string]string `json:"types,omitempty"`
	// Indexes lists the indexes of each table, each as columns separated by commas.
	Indexes map[string][]string `json:"indexes,omitempty"`
	// Read overrides what is inferred about each table.
	Read map[string]SQLReadOptions `json:"read,omitempty"`
	// To is the name of the output file.
	To string `json:"to,omitempty"`
}

// SQLReadOptions describes how the sql operator reads one table.
type SQLReadOptions struct {
	dataloader.ReadOptions
	Header []string `json:"header,omitempty"`
	// MissingValues replaces the default markers if it is not nil.
	MissingValues []string          `json:"missing_values,omitzero"`
	Types         map[string]string `json:"types,omitempty"`
	DateOrder     string            `json:"date_order,omitempty"`
}

// IndexesOf returns the columns of each index of a table.
func (c *SQLConfig) IndexesOf(table string) (indexes [][]string) {
	for _, index := range c.Indexes[table] {
		columns := strings.Split(index, ",")
		for i := range columns {
			columns[i] = strings.TrimSpace(columns[i])
		}
		indexes = append(indexes, columns)
	}
	return indexes
}

var sqlTypes = Type{Kind: Map, Items: new(OneOf("text", "integer", "double", "float", "boolean", "date", "timestamp", "timestamptz"))}

var sqlReadType = ObjectOf(slices.Concat(readSetting.Type.Settings, []Setting{
	headerSetting,
	{Name: "types", Type: sqlTypes, Doc: "Types of columns, such as {zip: text}. Default: the type that a Parquet file declares, or else the one that fits all values."},
	{Name: "date_order", Type: OneOf("DMY", "MDY", "YMD"), Doc: "Order of day, month and year in values such as 1/5/2026, for columns that 'types' declares as dates or times."},
	{Name: "missing_values", Type: Type{Kind: List, Items: &Type{Kind: Text}}, Doc: "Strings that are read as NULL in all columns. Default: the usual markers, such as NA, in all but text columns. An empty field is always NULL."},
})...)

var _ = register(Operator{
	Name:   "sql",
	Traits: Traits{ReadsTables: true, WritesTable: true, Queries: true, Spills: true},
	Doc: "Create a table by running a SQL query over other tables, on DuckDB or an embedded SQLite. " +
		"The query can use window functions and any kind of join, and can read nothing but its inputs. See docs/guides/sql.md.",
	Computes: true,
	Settings: withHints(map[string]string{
		"data":   "; name each table under 'tables', such as tables: {orders: \"${inputs.orders}\"}",
		"params": "; write 'parameters'",
	},
		Setting{Name: "engine", Early: true, Type: OneOf(EngineDuckDB, "sqlite"), Doc: "Database that runs the query. 'duckdb' has an analytical dialect and is much faster, but needs Python on the submitting machine and the nodes. Default: sqlite."},
		Setting{Name: "tables", Type: Type{Kind: Map, Items: &Type{Kind: File, Table: true}, AtMost: 64}, Doc: "Input tables, by the names that the query uses, such as {orders: \"${inputs.orders}\"}. Each is a file, directory, glob or set of a split step, in any format that the split operator reads."},
		Setting{Name: "query", Type: Type{Kind: Text}, Doc: "A single SELECT statement in the dialect of the engine. Set either this or 'file'."},
		Setting{Name: "file", Type: Type{Kind: File}, Doc: "File that contains the query, such as ${inputs.query}."},
		Setting{Name: "parameters", Type: Type{Kind: Map, Items: &Type{Kind: JSON}, AtMost: 1000}, Doc: "Values that the query uses as :NAME, such as {day: \"${run.date}\"}. They are bound, so they cannot change the statement. Use a list as x IN :NAME in DuckDB, or as json_each(:NAME)."},
		Setting{Name: "types", Type: sqlTypes, Doc: "Types of result columns, such as {is_large: boolean}. Default: DuckDB's type. In SQLite, the type of the input column that a column copies, or else the one that fits all values."},
		Setting{Name: "indexes", Type: Type{Kind: Map, Items: &Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 16}}, Doc: "For SQLite: indexes to build on each table, such as {prices: [\"product, at\"]}. As-of joins and other correlated subqueries need one."},
		Setting{Name: "read", Type: Type{Kind: Map, Items: &sqlReadType}, Doc: "Parsing options for each table, such as {orders: {types: {zip: text}}}."},
		toSetting("table.parquet"),
	),
	Outputs: []Output{
		{Name: "table", Kind: File, Doc: "Result of the query."},
		{Name: "records", Kind: Integer, Doc: "Number of records in the result."},
	},
	Summary: []string{"{records} records"},
	Gang:    oneWorker, Retries: 1, rule: sqlRule, warn: warnOfSplicedValues,
})

func sqlRule(config map[string]any, with *syntax.Node) (setting, problem string) {
	switch {
	case config["query"] == nil && config["file"] == nil:
		return "query", "the query is missing; set 'query' to a SELECT statement, or 'file' to a file that contains one"
	case config["query"] != nil && config["file"] != nil:
		return "file", "'query' and 'file' cannot be combined; remove one"
	case config["engine"] == EngineDuckDB && config["indexes"] != nil:
		return "indexes", "DuckDB needs no indexes; remove 'indexes', and write ASOF JOIN for a point-in-time lookup"
	}
	tables, isKnown := config["tables"].(map[string]any)
	names := slices.Sorted(maps.Keys(tables))
	for i, name := range names {
		if !CompiledPattern(`^[A-Za-z_]\w*$`).MatchString(name) || CompiledPattern(`^(?i)(sqlite|pragma|json)_`).MatchString(name) {
			return "tables." + name, fmt.Sprintf(
				"%q is not a valid table name; use letters, digits and underscores, and do not start with a digit, sqlite_, pragma_ or json_", name)
		}
		if slices.ContainsFunc(names[:i], func(other string) bool { return strings.EqualFold(name, other) }) {
			return "tables." + name, fmt.Sprintf("the table name %q differs from another only in case, which SQL ignores; rename one", name)
		}
	}
	for _, setting := range []string{"indexes", "read"} {
		byTable, _ := config[setting].(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(byTable)) {
			if (isKnown || config["tables"] == nil) && tables[name] == nil {
				return setting + "." + name, fmt.Sprintf("%s: unknown table %q%s", setting, name, humanize.Suggest(name, names))
			}
		}
	}
	return toRule(config, with)
}

// warnOfSplicedValues warns of a reference inside a SQL string, where a quote in its value would change the statement.
func warnOfSplicedValues(step syntax.Field, p *syntax.Reporter) {
	query := step.Value.Get("with").Get("query")
	text := query.StringValue()
	found, _ := expression.References(text)
	for _, r := range found {
		if strings.Count(text[:r.Start], "'")%2 == 1 {
			p.Report(query.Subspan(text, r.Start, r.End),
				"this value is inserted into the query as text, so a quote in it would change the statement; set it under 'parameters' and write :NAME")
		}
	}
}
