package runs

import (
	"context"
	"database/sql"
	"strings"

	"github.com/weir-ml/weir/internal/security/rbac"
)

// reader queries the index on behalf of a caller who may see only some teams. It shadows the tables run and name with
// filtered versions in every query, so that no query can omit the restriction.
type reader struct {
	db interface {
		QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
		QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
	}
	teams rbac.Teams
}

func (a *Archive) reader() reader { return reader{a.database(), a.teams} }

// QueryContext is like sql.DB.QueryContext, restricted to the reader's teams.
func (r reader) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	query, args = r.restrict(query, args)
	return r.db.QueryContext(ctx, query, args...)
}

// QueryRowContext is like sql.DB.QueryRowContext, restricted to the reader's teams.
func (r reader) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	query, args = r.restrict(query, args)
	return r.db.QueryRowContext(ctx, query, args...)
}

// restrict prefixes a query with a WITH clause that limits the tables to the reader's teams.
func (r reader) restrict(query string, args []any) (string, []any) {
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
