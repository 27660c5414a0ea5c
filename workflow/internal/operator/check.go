package operator

import (
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// CheckConfig holds the settings of the check operator.
type CheckConfig struct {
	// Data is a file, directory or glob.
	Data string `json:"data"`
	// Read overrides what is inferred about the files.
	Read dataloader.ReadOptions `json:"read,omitzero"`
	// Header names the columns of CSV files without a header row.
	Header []string `json:"header,omitempty"`
	// Expect lists the conditions that must hold, for each record or for the whole table.
	Expect []string `json:"expect,omitempty"`
	// Like is a reference dataset. Drift is the maximum difference from that dataset's means, measured in its standard
	// deviations.
	Like  *dataloader.Dataset `json:"like,omitempty"`
	Drift float64             `json:"drift,omitempty"`
	// Otherwise is "fail" or "warn".
	Otherwise string `json:"otherwise,omitempty"`
}

var _ = register(Operator{
	Name: "check", position: 9,
	Traits:   Traits{ReadsTables: true, Validates: true},
	Doc:      "Validate a table against data quality expectations before it is used for training.",
	Computes: true,
	Settings: ObjectOf(
		Setting{Name: "data", Required: true, Type: Type{Kind: File, Table: true}, Doc: tableFiles},
		headerSetting,
		readSetting,
		Setting{Name: "expect", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 1000}, Doc: "Conditions to check. A condition applies either to every record ('age in 0..120', 'city in [\"Rome\", \"Oslo\"]', 'end >= start') or to the whole table ('count() >= 1000', 'unique(id)', 'share(missing(age)) < 0.05', 'mean(price) < 50'). A record with a missing value does not violate a condition on that value. See docs/reference/expressions.md."},
		Setting{Name: "like", Type: Type{Kind: Dataset}, Doc: "Reference dataset for schema and drift checks. The table must have all columns of this dataset, and its numeric columns must have similar means."},
		Setting{Name: "drift", Default: 0.5, Type: Type{Kind: Number, Range: greaterThan(0)}, Doc: "Maximum difference between a column's mean and its mean in the reference dataset, in standard deviations of the reference column."},
		Setting{Name: "otherwise", Default: "fail", Type: OneOf("fail", "warn"), Doc: "Action if a check fails: 'fail' fails the step, and 'warn' only reports a warning."},
	),
	Outputs: []Output{
		{Name: "passed", Kind: Boolean, Doc: "Whether all checks passed."},
		{Name: "failures", Kind: List, Doc: "Failed checks, each with the location and value of its first violation."},
		{Name: "records", Kind: Integer, Doc: "Number of records."},
	},
	Gang: oneWorker, Retries: 1, checkColumns: checkTableColumns,
	rule: func(config map[string]any, _ *syntax.Node) (setting, problem string) {
		if config["expect"] == nil && config["like"] == nil {
			return "data", `the check step has nothing to validate; add conditions, such as 'expect: [count() >= 1000, unique(id)]'`
		}
		return formulaRule("expect", config["expect"], formula.Truth)
	},
})
