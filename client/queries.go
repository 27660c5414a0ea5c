package client

import (
	"context"
	"errors"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/dataloader/sqlquery"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow"
)

// checkQueries compiles the workflow's SQL queries. Inputs that cannot be read now are checked when the step runs.
func checkQueries(ctx context.Context, w *workflow.Workflow, files []*weirv1.InputFile) error {
	return w.CheckQueries(func(config workflow.SQLConfig) (problem string, start, end int) {
		query := sqlquery.Query{Text: config.Query, Parameters: config.Parameters, Types: config.Types, Edition: edition.Newest}
		if config.File != "" {
			var err error
			if len(source.Select(config.File, files)) == 0 {
				return "", 0, 0
			} else if query.Text, err = sqlquery.ReadFile(ctx, source.Open, config.File, ""); err != nil {
				return "", 0, 0
			}
		}
		for _, name := range slices.Sorted(maps.Keys(config.Tables)) {
			columns := declaredColumns(ctx, config.Tables[name], config.Read[name], files)
			query.Tables = append(query.Tables, sqlquery.Table{Name: name, Columns: columns, Indexes: config.IndexesOf(name), Types: config.Read[name].Types})
		}
		check := sqlquery.Check
		if config.Engine == workflow.EngineDuckDB {
			check = sqlquery.CheckDuckDB
		}
		err := check(query)
		if e, ok := errors.AsType[*sqlquery.Error](err); ok && config.File == "" {
			return e.Problem, e.Start, e.End
		} else if err != nil {
			return err.Error(), 0, 0
		}
		return "", 0, 0
	})
}

// declaredColumns returns the columns of an input table, or nil if finding them would take more than reading headers.
func declaredColumns(ctx context.Context, name string, read workflow.SQLReadOptions, files []*weirv1.InputFile) []string {
	if len(source.Select(name, files)) == 0 {
		return nil
	}
	table, err := source.New(nil, files).Table(ctx, edition.Newest, dataloader.Preparation{ReadOptions: read.ReadOptions, Header: read.Header}, name)
	if err != nil {
		return nil
	}
	s, err := dataloader.NewSource(table.Files, read.Header, nil)
	if err != nil || !s.HasHeader() {
		return nil
	}
	names, _ := s.Names(ctx, source.Open) // It is nil on failure.
	return names
}
