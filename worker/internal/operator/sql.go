package operator

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"os"
	"regexp"
	"runtime/debug"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/sqlquery"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/text/datetime"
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
	run := step.runSQLite
	if config.Engine == workflow.EngineDuckDB {
		run = step.runDuckDB
	}
	table, records, err := run(ctx, query, sqlquery.Host{Dir: dir, Open: step.files().Open, Logger: step.Logger, Warnf: step.Notes.Notef}, config.To)
	if err != nil {
		return nil, err
	}
	if records == 0 {
		step.Notes.Notef("the query returned no records; check its conditions and parameters")
	}
	step.Logger.Debug("query finished", "records", records, "bytes", table.Bytes)
	return map[string]any{"table": table, "records": records}, nil
}

func (step Step) runSQLite(ctx context.Context, query sqlquery.Query, host sqlquery.Host, to string) (table cas.File, records int, err error) {
	release := reserveOutsideHeap(sqlquery.BufferBytes)
	result, err := sqlquery.Run(ctx, query, host)
	release()
	if err != nil {
		return table, 0, queryError(ctx, host, err)
	}
	defer result.Close()
	if i := dataloader.FieldNamed(result.Fields, ""); i >= 0 {
		result.Fields[i].Name = dataloader.IndexName(namesOfFields(result.Fields))
	}
	table, err = step.storeRecords(ctx, to, result.Fields, result.Each)
	return table, result.Records, err
}

func (step Step) runDuckDB(ctx context.Context, query sqlquery.Query, host sqlquery.Host, to string) (table cas.File, records int, err error) {
	engine := sqlquery.DuckDB{Version: workflow.DuckDBVersion, MemoryBytes: int64(step.Spec.GetResources().GetMemoryBytes())}
	release := reserveOutsideHeap(engine.MemoryBytes)
	result, err := engine.Run(ctx, query, host)
	release()
	if err != nil {
		return table, 0, queryError(ctx, host, err)
	}
	defer result.Close() // read only
	if format, _ := dataloader.FormatOf(to); format == "parquet" {
		if err := dataloader.CheckWritable(to); err != nil {
			return table, 0, Permanent(err)
		}
		writer := cas.New(step.Store).Writer(ctx)
		if _, err := io.Copy(writer, result); err != nil {
			return table, 0, err
		}
		ref, err := writer.Close()
		return cas.File{Name: to, Bytes: ref.Bytes, Digest: ref.Digest}, result.Records, err
	}
	fields, err := result.Fields(ctx)
	if err == nil {
		table, err = step.storeRecords(ctx, to, fields, result.Each)
	}
	return table, result.Records, err
}

// queryError marks the errors of a query that a retry would repeat.
func queryError(ctx context.Context, host sqlquery.Host, err error) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case sqlquery.IsProcessError(err):
		return err
	case sqlquery.IsSystemError(err):
		return fmt.Errorf("%s: %w; the step needs disk space for its tables and its result", host.Dir, err)
	}
	return DataError(err)
}

// storeRecords writes the result of a query as a table. Only NULL counts as a missing value.
func (step Step) storeRecords(
	ctx context.Context, to string, fields []dataloader.Field, each func(context.Context, func([]string) error) error,
) (cas.File, error) {
	output, err := newTableOutput(ctx, step, to, fields, model.NewMarkers(edition.Newest, []string{}))
	if err != nil {
		return cas.File{}, err
	}
	if err := each(ctx, func(record []string) error { return output.add(ctx, record) }); err != nil {
		return cas.File{}, err
	}
	return output.close(ctx)
}

// reserveOutsideHeap lowers the memory limit of the Go runtime, if a limit is set, until release is called. The garbage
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
	query = sqlquery.Query{Text: config.Query, Parameters: config.Parameters, Types: config.Types, Edition: edition.Edition(step.Spec.GetEdition())}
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
		if i := slices.Index(table.Columns, ""); i >= 0 && config.Engine == workflow.EngineDuckDB { // DuckDB does not allow empty identifiers.
			table.Columns[i] = dataloader.IndexName(table.Columns)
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
	// The reader's advice assumes a step with one table. Rewrite it, because this step's 'read' setting has separate
	// options for each table.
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
