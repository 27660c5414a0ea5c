package runs

import (
	"context"
	"database/sql"
	"strings"

	"github.com/weir-ml/weir/internal/security/rbac"
)

// reader asks the index in the name of somebody who sees the runs of some teams. The table run then has these alone, and the table name what
// they have, whatever the question: so none can forget it.
type reader struct {
	asked interface {
		QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
		QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
	}
	teams rbac.Teams
}

func (a *Archive) reader() reader { return reader{a.database(), a.teams} }

// QueryContext is that of the index.
func (r reader) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	query, args = r.within(query, args)
	return r.asked.QueryContext(ctx, query, args...)
}

// QueryRowContext is that of the index.
func (r reader) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	query, args = r.within(query, args)
	return r.asked.QueryRowContext(ctx, query, args...)
}

// within puts what the teams have in the place of the tables.
func (r reader) within(query string, args []any) (string, []any) {
	if r.teams == nil {
		return query, args
	}
	own := "team IN (NULL" + strings.Repeat(", ?", len(r.teams)) + ")"
	var names []any
	for _, team := range r.teams {
		names = append(names, team)
	}
	return "WITH run AS (SELECT * FROM main.run WHERE " + own + `), name AS (SELECT * FROM main.name AS n WHERE EXISTS
		(SELECT 1 FROM main.value AS v JOIN main.run AS r ON r.number = v.run WHERE v.family = n.family AND v.name = n.id AND r.` + own + ")) " + query,
		append(append(names, names...), args...)
}
