package workflow

import (
	"encoding/json"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

type (
	// SQLConfig holds the settings of the sql operator.
	SQLConfig = operator.SQLConfig
	// SQLReadOptions describes how the sql operator reads one table.
	SQLReadOptions = operator.SQLReadOptions
)

// The engine of the sql operator that runs in a Python environment, and its version.
const (
	EngineDuckDB  = operator.EngineDuckDB
	DuckDBVersion = operator.DuckDBVersion
)

// runsDuckDB reports whether a step runs a query on DuckDB.
func runsDuckDB(step *weirv1.Step) bool {
	var config struct{ Engine string }
	return TraitsOf(step.GetOperator()).Queries && json.Unmarshal([]byte(step.GetConfig()), &config) == nil && config.Engine == EngineDuckDB
}

// CheckQueries reports the mistakes that check finds in the workflow's SQL queries. The caller provides the database
// engine, which a pure package cannot import. check returns a problem or "", and the problem's byte range in config.Query
// if the range is known. Tables that come from other steps have no file yet, and the values of parameters may be
// placeholders. The error is of type Problems.
func (w *Workflow) CheckQueries(check func(config SQLConfig) (problem string, start, end int)) error {
	p := syntax.NewReporter(w.document.File, w.document.Source)
	compiled := make(map[*syntax.Node]string)
	for _, step := range w.steps {
		compiled[w.document.root.Get("steps").Get(step.Name)] = step.Config
	}
	for _, step := range allSteps(w.document.root) {
		if !operator.OfStep(step.Value).Queries {
			continue
		}
		with := step.Value.Get("with")
		settings, ok := compiled[step.Value]
		if !ok && with != nil { // The steps of a loop are compiled for each item.
			settings = syntax.EncodeJSON(with.JSONValue())
		}
		var config SQLConfig
		if json.Unmarshal([]byte(settings), &config) != nil || (config.Query == "" && config.File == "") {
			continue // Some settings come from another step.
		}
		if found, _ := expression.References(syntax.EncodeJSON([]any{config.Engine, config.Query, config.Types, config.Indexes, config.Read})); len(found) > 0 {
			continue
		}
		config.Query = expression.Unescape(config.Query)
		problem, start, end := check(config)
		switch query := with.Get("query"); {
		case problem == "":
		case start < end && query.StringValue() == config.Query:
			p.Report(query.Subspan(config.Query, start, end), "%s", problem)
		default:
			p.Report(syntax.LocateSetting(with, "query", syntax.LocateSetting(with, "file", step.At)), "%s", problem)
		}
	}
	return p.Err()
}
