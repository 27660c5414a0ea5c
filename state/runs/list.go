package runs

import (
	"context"
	"database/sql"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/runs/filter"
)

// Query selects one page of a list of runs.
type Query struct {
	Filter filter.Filter
	// Children includes runs that were started by a step of another run.
	Children bool
	// Deleted selects whether soft-deleted runs are listed.
	Deleted Choice
	// DeletedWorkflows lists workflows whose runs all count as deleted if Deleted is Only.
	DeletedWorkflows []string
	// The list is restricted to run numbers in (After, Newest], so that new runs do not shift its pages. A Newest of 0
	// means no upper bound.
	Newest, After uint64
	// Skip is the offset of the page. The page has at most Limit runs and, unless it has only one, at most Bytes of
	// summaries.
	Skip, Limit, Bytes int
	// MLflow applies the rules of MLflow's search. If a key exists in the searched workflows, it does not also match
	// longer keys. Settings and states are sorted as strings, and NaN differs from every number.
	MLflow bool
	// Sparse allows the summaries to omit the parameters that are equal in all runs of the page, unless Columns names them.
	Sparse  bool
	Columns []filter.Field
}

// Choice selects whether runs of some kind are listed.
type Choice int

// None excludes such runs, Any includes them, and Only excludes all others.
const (
	None Choice = iota
	Any
	Only
)

// Page is one page of a list of runs.
type Page struct {
	Runs []*weirv1.RunSummary
	// Total is the number of runs in the whole list.
	Total int
	// Unknown lists the fields in the filter that no run has.
	Unknown []filter.Field
}

// List returns the runs that match a query, in the filter's order. By default, active runs come first, and then the
// newest.
func (a *Archive) List(ctx context.Context, q Query) (Page, error) {
	var page Page
	tx, err := a.database().BeginTx(ctx, &sql.TxOptions{ReadOnly: true}) // a consistent snapshot for all queries below
	if err != nil {
		return page, a.readError(err)
	}
	defer tx.Rollback() // The transaction is read-only.
	b := queryBuilder{ctx: ctx, tx: reader{tx, a.teams}}
	if err := b.build(q); err != nil {
		return page, a.readError(err)
	}
	page.Unknown = b.unknown
	query := " FROM run WHERE " + strings.Join(b.where, " AND ")
	args := b.args
	count := len(q.Filter.Conditions) == 0 // With conditions, counting costs as much as the search, so one query does both.
	if count {
		if err := b.tx.QueryRowContext(ctx, "SELECT count(*)"+query, args...).Scan(&page.Total); err != nil {
			return page, a.readError(err)
		}
	}
	query = "SELECT number" + query + " ORDER BY " + strings.Join(b.order, ", ")
	args = append(args, b.orderArgs...)
	if count {
		query, args = query+" LIMIT ? OFFSET ?", append(args, q.Limit, q.Skip)
	}
	var numbers []int64
	found := 0
	if err := forEachRow(b.tx.QueryContext(ctx, query, args...))(func(scan func(...any) error) error {
		var number int64
		found++
		if !count && (found <= q.Skip || len(numbers) == q.Limit) {
			return nil
		}
		err := scan(&number)
		numbers = append(numbers, number)
		return err
	}); err != nil {
		return page, a.readError(err)
	}
	if !count {
		page.Total = found
	}
	summaries, err := readSummaries(ctx, tx, numbers, q)
	if err != nil {
		return page, a.readError(err)
	}
	for _, summary := range summaries {
		if summary.Steps == 0 { // A logged run has no steps that record its children, so count them here.
			const children = "SELECT count(*) FROM run WHERE parent > ? AND parent < ?"
			if err := b.tx.QueryRowContext(ctx, children, summary.Id+"/", summary.Id+"0").Scan(&summary.Children); err != nil {
				return page, a.readError(err)
			}
		}
		page.Runs = append(page.Runs, summary)
	}
	return page, nil
}

// Workflows returns the sorted names of all workflows that have a run.
func (a *Archive) Workflows(ctx context.Context) (names []string, err error) {
	names, err = scanStrings(a.reader().QueryContext(ctx, "SELECT DISTINCT workflow FROM run WHERE workflow IS NOT NULL ORDER BY workflow"))
	if err != nil {
		return nil, a.readError(err)
	}
	return names, nil
}
