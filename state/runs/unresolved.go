package runs

import (
	"context"
	"database/sql"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// unresolvedQuery selects the failed top-level runs that no later run has fixed, newest first (A7). Each failure costs
// one index lookup. The subqueries need no team filter, because they match the team of the failure.
const unresolvedQuery = `SELECT number, id, team, ended FROM run AS f
WHERE state = 'failed' AND parent IS NULL AND NOT deleted AND (? = '' OR user = ?) AND NOT CASE WHEN interval IS NULL
	THEN EXISTS (SELECT 1 FROM main.run AS s INDEXED BY run_succeeded WHERE s.state = 'succeeded' AND s.parent IS NULL
		AND s.team = f.team AND s.workflow = f.workflow AND s.number > f.number)
	ELSE EXISTS (SELECT 1 FROM main.run AS s INDEXED BY run_interval WHERE s.state = 'succeeded' AND s.interval = f.interval
		AND s.team = f.team AND s.workflow = f.workflow AND s.number > f.number) END
ORDER BY ended DESC, number DESC`

// intervalOf returns the end of a scheduled run's data interval in Unix seconds. It returns nil for other runs, and for
// those of a schedule without a cron trigger, whose intervals are empty.
func intervalOf(s *weirv1.RunSummary) any {
	t := s.GetLogicalTime()
	end, err := time.Parse(time.RFC3339, t.GetIntervalEnd())
	if err != nil || t.GetIntervalStart() == t.GetIntervalEnd() {
		return nil
	}
	return end.Unix()
}

// Unresolved returns the newest failures that are neither fixed nor dismissed. If user is not empty, it selects only
// that user's runs.
func (a *Archive) Unresolved(ctx context.Context, user string, limit int, isDismissed func(id, team string, ended time.Time) bool) (page Page, err error) {
	tx, err := a.database().BeginTx(ctx, &sql.TxOptions{ReadOnly: true})
	if err != nil {
		return page, a.readError(err)
	}
	defer tx.Rollback() // The transaction is read-only.
	var numbers []int64
	if err := forEachRow(reader{tx, a.teams}.QueryContext(ctx, unresolvedQuery, user, user))(func(scan func(...any) error) error {
		var number int64
		var id, team string
		var ended sql.NullInt64
		if err := scan(&number, &id, &team, &ended); err != nil || isDismissed(id, team, time.UnixMilli(ended.Int64)) {
			return err
		}
		page.Total++
		if len(numbers) < limit {
			numbers = append(numbers, number)
		}
		return nil
	}); err != nil {
		return page, a.readError(err)
	}
	for _, number := range numbers {
		summary, err := scanSummary(tx.QueryRowContext(ctx, selectSummary, number))
		if err != nil {
			return page, a.readError(err)
		}
		page.Runs = append(page.Runs, summary)
	}
	return page, nil
}
