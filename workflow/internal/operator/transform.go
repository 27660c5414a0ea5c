package operator

import (
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// TransformConfig holds the settings of the transform operator. They are applied in the order of the fields.
type TransformConfig struct {
	// Data is a file, directory or glob.
	Data string `json:"data"`
	// Read overrides what is inferred about the files.
	Read dataloader.ReadOptions `json:"read,omitzero"`
	// Header names the columns of CSV files without a header row.
	Header []string `json:"header,omitempty"`
	// Sample is the fraction of the records to keep; 0 for all.
	Sample float64      `json:"sample,omitempty"`
	Join   []JoinConfig `json:"join,omitempty"`
	// New maps the names of new columns to their formulas.
	New   map[string]string `json:"new,omitempty"`
	Where string            `json:"where,omitempty"`
	// Unique lists the key columns for deduplication.
	Unique []string `json:"unique,omitempty"`
	// Group lists the columns to group by. Formulas in New can then use aggregate functions.
	Group []string `json:"group,omitempty"`
	// Sort lists the sort keys, the most significant first. A leading minus sign means descending order.
	Sort []string `json:"sort,omitempty"`
	// SortFirst applies Sort before Unique. It is nil if the spec does not choose.
	SortFirst *bool `json:"sort_first,omitempty"`
	// Columns are the columns of the output; nil for all.
	Columns []string `json:"columns,omitzero"`
	// Rename maps old column names to new ones.
	Rename map[string]string `json:"rename,omitempty"`
	// To is the name of the output file.
	To string `json:"to,omitempty"`
}

// SortsFirst reports whether Sort decides which records Unique keeps.
func (c *TransformConfig) SortsFirst() bool { return c.SortFirst != nil && *c.SortFirst }

// autoName is the value of To that derives the output format from the data.
const autoName = "auto"

// KeepsFormat reports whether the format of the data selects the name of the output table.
func (c *TransformConfig) KeepsFormat() bool { return c.To == autoName }

// HidesSort reports whether the settings appear to keep the first record of each key in sorted order, but do not set
// SortFirst.
func (c *TransformConfig) HidesSort() bool {
	return c.SortFirst == nil && len(c.Unique) > 0 && len(c.Group) == 0 && slices.ContainsFunc(c.Sort, func(key string) bool {
		return !slices.Contains(c.Unique, key) && !slices.Contains(c.Unique, strings.TrimPrefix(key, "-"))
	})
}

// UniqueBeforeSort is the warning for settings of which HidesSort is true, before edition.SortedUnique.
const UniqueBeforeSort = "'unique' is applied before 'sort', so it keeps the first record of each key in file order; " +
	"add 'sort_first: true' to keep the first record in sorted order, or 'sort_first: false' to keep this behavior"

// JoinConfig describes a table to join.
type JoinConfig struct {
	Data string `json:"data"`
	// Read overrides what is inferred about the files.
	Read dataloader.ReadOptions `json:"read,omitzero"`
	// On is a comma-separated list of join keys: columns of both tables, or pairs such as customer = id.
	On string `json:"on"`
	// Columns are the columns to add; nil for all except the keys.
	Columns []string `json:"columns,omitzero"`
	// Otherwise is the action for a record without a match: "keep", "drop" or "fail".
	Otherwise string `json:"otherwise,omitempty"`
}

// ExactKey returns the column of a key such as exact(version), whose values are compared as they are written.
func ExactKey(key string) (column string, ok bool) {
	column, ok = strings.CutPrefix(key, "exact(")
	if !ok || !strings.HasSuffix(column, ")") {
		return key, false
	}
	return strings.TrimSpace(strings.TrimSuffix(column, ")")), true
}

// transformTo returns the setting "to" of transform, which also accepts autoName.
func transformTo() Setting {
	s := toSetting("table.csv")
	s.Doc += " With 'auto', Parquet and JSON Lines data keep their format, and other data is written as CSV."
	return s
}

var joinType = ObjectOf(
	Setting{Name: "data", Required: true, Type: Type{Kind: File, Table: true}, Doc: "Table to join. Its keys and the added columns are held in memory."},
	readSetting,
	Setting{Name: "on", Required: true, Type: Type{Kind: Text}, Doc: "Join key: a column that both tables have, such as 'id'. If the names differ, write 'customer = id', where 'id' is the column of the joined table. Separate several columns with commas. The key must be unique in the joined table. exact(version) keeps spellings such as 1.1 and 1.10 distinct."},
	Setting{Name: "columns", Type: Type{Kind: List, Items: &Type{Kind: Text}}, Doc: "Columns of the joined table to add. Default: all."},
	Setting{Name: "otherwise", Default: "keep", Type: OneOf("keep", "drop", "fail"), Doc: "Action for a record without a match: 'keep' leaves the added columns empty (left join), 'drop' removes the record (inner join), and 'fail' fails the step."},
)

var _ = register(Operator{
	Name: "transform", position: 10,
	Traits: Traits{ReadsTables: true, WritesTable: true},
	Doc: "Create a table from other tables by joining, computing columns, filtering, deduplicating, grouping and sorting. " +
		"Unchanged values keep their exact spelling, such as 007, 1.10 and time zone offsets. The settings are applied in the order listed here.",
	Computes: true,
	Settings: ObjectOf(
		Setting{Name: "data", Required: true, Type: Type{Kind: File, Table: true}, Doc: tableFiles},
		headerSetting,
		readSetting,
		Setting{Name: "sample", Type: Type{Kind: Number, Range: openInterval(0, 1)}, Doc: "Fraction of the records to keep, sampled with the workflow's seed."},
		Setting{Name: "join", Type: Type{Kind: List, Items: &joinType, AtMost: 20}, Doc: "Tables to join."},
		Setting{Name: "new", Type: Type{Kind: Map, Items: &Type{Kind: Text}, AtMost: 1000}, Doc: "Columns to add or replace, as formulas: {total: price * quantity, month: month(date)}. Formulas can use other new columns. With 'group', they can use aggregate functions such as sum(total) and count(). See docs/reference/expressions.md."},
		Setting{Name: "where", Type: Type{Kind: Text}, Doc: "Filter: keep the records for which this formula is true, such as total > 0 and city != \"Rome\"."},
		Setting{Name: "unique", Type: Type{Kind: List, Items: &Type{Kind: Text}}, Doc: "Deduplicate: keep the first record for each combination of values in these columns. Records are taken in the order of 'sort', or else in file order. exact(version) keeps spellings such as 1.1 and 1.10 distinct."},
		Setting{Name: "group", Type: Type{Kind: List, Items: &Type{Kind: Text}}, Doc: "Group by these columns. The result has one record per group, with these columns and the new columns that use aggregate functions. exact(version) works as it does for 'unique'."},
		Setting{Name: "sort", Type: Type{Kind: List, Items: &Type{Kind: Text}}, Doc: "Columns to sort by, such as [city, -total], where a leading minus sign means descending order. Numbers and times are sorted by value, and missing values come last. All records must fit in the step's memory."},
		Setting{Name: "sort_first", Type: Type{Kind: Boolean}, Doc: "Apply 'sort' before 'unique'. For example, with 'sort: [-at]' and 'unique: [user]', this keeps the latest record of each user. Default: true. With false, 'unique' takes the records in file order. Cannot be combined with 'group'."},
		Setting{Name: "columns", Type: Type{Kind: List, Items: &Type{Kind: Text}}, Doc: "Columns of the output table, in order. Default: all."},
		Setting{Name: "rename", Type: Type{Kind: Map, Items: &Type{Kind: Text}}, Doc: "Columns to rename, as {old: new}."},
		transformTo(),
	),
	Outputs: []Output{
		{Name: "table", Kind: File, Doc: "Output table."},
		{Name: "records", Kind: Integer, Doc: "Number of records in the output table."},
	},
	Gang: oneWorker, Retries: 1, checkColumns: checkTableColumns,
	rule: func(config map[string]any, with *syntax.Node) (setting, problem string) {
		if setting, problem = formulaRule("where", []any{config["where"]}, formula.Truth); problem != "" {
			return setting, problem
		}
		if config["sort_first"] == true && config["group"] != nil {
			return "sort_first", "'sort_first' cannot be combined with 'group', because 'sort' then orders the groups; " +
				"use one step for 'sort' and 'unique', and another for 'group'"
		}
		formulas, _ := config["new"].(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(formulas)) {
			if _, problem = formulaRule("new", []any{formulas[name]}, 0); problem != "" {
				return "new." + name, problem
			}
		}
		if config["to"] == autoName {
			return "", ""
		}
		return toRule(config, with)
	},
})
