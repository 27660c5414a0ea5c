package operator

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"os"
	"regexp"
	"runtime/debug"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/datetime"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/sqlquery"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// SQL implements the "sql" operator, which runs a query over tables.
var SQL = define("sql", runSQL)

func runSQL(ctx context.Context, step Step, config workflow.SQLConfig) (map[string]any, error) {
	query, err := step.queryOf(ctx, config)
	if err != nil {
		return nil, DataError(err)
	}
	dir, err := os.MkdirTemp("", "weir-sql-") // The agent puts $TMPDIR in its work directory; see Traits.Spills.
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir) // On failure, the agent removes it.
	release := reserveOutsideHeap(sqlquery.BufferBytes)
	result, err := sqlquery.Run(ctx, query, sqlquery.Host{Dir: dir, Open: step.files().Open, Logger: step.Logger, Warnf: step.Notes.Notef})
	release()
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case sqlquery.IsSystemError(err):
		return nil, fmt.Errorf("%s: %w; the step needs disk space for its tables and its result", dir, err)
	case err != nil:
		return nil, DataError(err)
	}
	defer result.Close()
	// Only NULL is missing in the result.
	output, err := newTableOutput(ctx, step, config.To, result.Fields, model.NewMarkers(edition.Newest, []string{}), "")
	if err != nil {
		return nil, err
	}
	if err := result.Each(ctx, func(record []string) error { return output.add(ctx, record) }); err != nil {
		return nil, err
	}
	table, err := output.close(ctx)
	if err != nil {
		return nil, err
	}
	if result.Records == 0 {
		step.Notes.Notef("the query returned no records; check its conditions and parameters")
	}
	step.Logger.Info("query finished", "records", result.Records, "bytes", table.Bytes)
	return map[string]any{"table": table, "records": result.Records}, nil
}

// reserveOutsideHeap lowers the memory limit of the Go runtime, if it has one, until release is called. The garbage
// collector would otherwise let the heap grow into memory that it does not know to be in use.
func reserveOutsideHeap(bytes int64) (release func()) {
	limit := debug.SetMemoryLimit(-1) // A negative argument only queries the limit.
	if limit == math.MaxInt64 {
		return func() {}
	}
	debug.SetMemoryLimit(max(limit-bytes, limit/2))
	return func() { debug.SetMemoryLimit(limit) }
}

// queryOf reads the text of the query, and the column names of its tables.
func (step Step) queryOf(ctx context.Context, config workflow.SQLConfig) (query sqlquery.Query, err error) {
	query = sqlquery.Query{Text: config.Query, Parameters: config.Parameters, Types: config.Types}
	if config.File != "" {
		var digest string
		for _, f := range step.Spec.GetFiles() {
			if f.GetPath() == config.File {
				digest = f.GetSha256()
			}
		}
		if query.Text, err = sqlquery.ReadFile(ctx, step.files().Open, config.File, digest); err != nil {
			return query, fmt.Errorf("file: %w", err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(config.Tables)) {
		table, err := step.queryTable(ctx, name, config.Tables[name], config.Read[name])
		if err != nil {
			return query, fmt.Errorf("table %s: %w", name, err)
		}
		table.Name, table.Indexes = name, config.IndexesOf(name)
		query.Tables = append(query.Tables, table)
	}
	return query, nil
}

var readAdvice = regexp.MustCompile(`read: (\{[^{}]*\})`)

func (step Step) queryTable(ctx context.Context, name, data string, read workflow.SQLReadOptions) (table sqlquery.Table, err error) {
	table = sqlquery.Table{Types: read.Types, DateOrder: datetime.Order(read.DateOrder)}
	p := dataloader.Preparation{ReadOptions: read.ReadOptions, Header: read.Header}
	for _, column := range slices.Sorted(maps.Keys(read.Types)) {
		if read.Types[column] == "text" {
			p.Verbatim = append(p.Verbatim, column)
		}
	}
	// The reader's advice is for steps with one table, whereas 'read' has the options of each table here.
	notes := step.Notes
	step.Notes = &Notes{logger: slog.New(slog.DiscardHandler)}
	files, err := step.resolve(ctx, data, p)
	for _, note := range step.Notes.messages {
		notes.Notef("%s", readAdvice.ReplaceAllString(note, "read: {"+name+": $1}"))
	}
	if err != nil {
		return table, err
	}
	if table.Source, err = step.newSource(files, read.Header, read.MissingValues); err != nil {
		return table, err
	}
	table.Columns, err = table.Source.Names(ctx, step.files().Open)
	return table, err
}
