package sqlquery

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/plugin"
)

//go:embed duckdb_runner.py
var duckDBRunner string

// DuckDB runs queries in a Python process. The interpreter is that of the worker's step; see plugin.Start.
type DuckDB struct {
	// Version is the only version of the Python package that is accepted.
	Version string
	// MemoryBytes is the memory of the whole step. The default is 1 GiB.
	MemoryBytes int64
}

// ParquetResult is the result of a query as a Parquet file, which the caller must close.
type ParquetResult struct {
	*os.File
	Records int

	columns []string
}

// source returns the result as a table, with the opener for it.
func (r ParquetResult) source() (dataloader.Source, dataloader.Opener) {
	return dataloader.Source{Files: []dataloader.File{{Path: resultName}}, MissingValues: []string{}}, func(context.Context, string) (dataloader.Input, error) {
		info, err := r.Stat()
		if err != nil {
			return nil, err
		}
		return sharedFile{io.NewSectionReader(r, 0, info.Size())}, nil
	}
}

// sharedFile is a view of an open file.
type sharedFile struct{ *io.SectionReader }

func (sharedFile) Close() error { return nil }

// Fields returns the columns of the result.
func (r ParquetResult) Fields(ctx context.Context) ([]dataloader.Field, error) {
	source, open := r.source()
	return source.Fields(ctx, open, r.columns)
}

// Each is like Result.Each.
func (r ParquetResult) Each(ctx context.Context, visit func(record []string) error) error {
	fields, err := r.Fields(ctx)
	if err != nil {
		return err
	}
	source, open := r.source()
	return source.Read(ctx, open, r.columns, func(record []string, _ *dataloader.Place) error {
		for i, f := range fields {
			isFloat := f.Storage == dataloader.StoreNumber || f.Storage == dataloader.StoreSingle
			if isFloat && record[i] != "" && strings.Trim(record[i], "-0123456789") == "" {
				record[i] += ".0" // as in formatFloat
			}
		}
		return visit(record)
	})
}

// resultName is the file that the runner writes in its directory.
const resultName = "result.parquet"

// duckRequest and duckReply are the messages of duckdb_runner.py.
type duckRequest struct {
	Version     string            `json:"version"`
	MemoryBytes int64             `json:"memory_bytes"`
	Query       string            `json:"query"`
	Variables   map[string]string `json:"variables"`
	Tables      []stagedTable     `json:"tables"`
	Names       []string          `json:"names"` // the names of all tables, even if the query does not read them
	Types       map[string]string `json:"types,omitempty"`
	Result      string            `json:"result"`
}

type duckReply struct {
	plugin.Reply
	Columns []string `json:"columns"`
	Records int      `json:"records"`
	Spilled bool     `json:"spilled"`
}

// processError is a failure of the runner that the query and its data have not caused.
type processError struct{ error }

// CheckDuckDB is Check for DuckDB. It needs no Python, so it finds only the mistakes that are evident from the tokens.
func CheckDuckDB(q Query) error {
	_, _, err := analyzeForDuckDB(q, Host{})
	return err
}

// Run runs a query.
func (e DuckDB) Run(ctx context.Context, q Query, host Host) (ParquetResult, error) {
	d, request, err := analyzeForDuckDB(q, host)
	if err != nil {
		return ParquetResult{}, err
	}
	request.Version, request.MemoryBytes, request.Result = e.Version, e.bufferBytes(), resultName
	result, err := d.runDuckDB(ctx, request)
	if failure, ok := errors.AsType[*plugin.Error](err); ok && failure.Refused && slices.ContainsFunc(d.tables, (*table).isPartial) {
		// A query can read columns without naming them, as "FROM t" does. The columns that were left out then raise an error.
		for _, t := range d.tables {
			t.useAll()
		}
		return d.runDuckDB(ctx, request)
	}
	return result, err
}

// bufferBytes returns DuckDB's memory limit. It leaves memory for the worker, the interpreter and the allocations that the
// limit does not cover.
func (e DuckDB) bufferBytes() int64 {
	e.MemoryBytes = cmp.Or(e.MemoryBytes, 1<<30)
	return max((e.MemoryBytes-128<<20)/3*2, 16<<20)
}

// runDuckDB stages the tables in a new directory, and runs the query there.
func (d *database) runDuckDB(ctx context.Context, request duckRequest) (ParquetResult, error) {
	dir, err := os.MkdirTemp(d.host.Dir, "duckdb-")
	if err == nil {
		err = os.Chmod(d.host.Dir, 0o711) // The runner may run as the run's user.
	}
	if err != nil {
		return ParquetResult{}, err
	}
	defer os.RemoveAll(dir) // The result stays readable while it is open. On failure, the caller removes the rest.
	if request.Tables, err = d.stageTables(ctx, dir); err != nil {
		return ParquetResult{}, err
	}
	reply, err := callRunner(ctx, dir, request)
	if err != nil {
		return ParquetResult{}, err
	}
	if reply.Spilled {
		d.host.Warnf("query: it spilled to disk, so the order of records without ORDER BY and the last digits of floating-point sums " +
			"can depend on resources.memory; raise that to run it in memory")
	}
	file, err := os.OpenInRoot(dir, resultName) // The runner's user must not redirect the worker with a link.
	return ParquetResult{file, reply.Records, reply.Columns}, err
}

func startRunner(dir string) (*plugin.Process, error) {
	process, err := plugin.Start(plugin.Config{
		Command: []string{plugin.Interpreter(), "-c", duckDBRunner}, Dir: dir,
		Environment: append(plugin.Environment(os.Environ(), "", plugin.Capability()), "TZ=UTC", "LC_ALL=C.UTF-8"),
	})
	if _, ok := errors.AsType[*plugin.StartError](err); ok {
		// Not wrapped: callers would take a missing interpreter for a missing file of the user.
		return nil, fmt.Errorf("engine duckdb: %s; install Python 3.11 or newer on the node, or set WEIR_PYTHON", err.Error())
	} else if err != nil {
		return nil, processError{err}
	}
	return process, nil
}

func callRunner(ctx context.Context, dir string, request duckRequest) (reply duckReply, err error) {
	process, err := startRunner(dir)
	if err != nil {
		return reply, err
	}
	defer process.Stop() // Its reply is all that matters.
	defer context.AfterFunc(ctx, process.Kill)()
	if err = process.Call(request, &reply, 0); err != nil && !reply.Refused {
		return reply, processError{fmt.Errorf("engine duckdb: %w", err)}
	}
	return reply, err
}

// IsProcessError reports whether DuckDB's process has failed for a reason that a retry may not repeat.
func IsProcessError(err error) bool { return errors.As(err, new(processError)) }
