package runs

import (
	"context"
	"database/sql"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
)

// Span selects the runs of a schedule whose logical times are in [First, Last]. A schedule that was removed leaves its
// runs behind, and another team can take its name, so the team is part of the selection.
type Span struct {
	Team, Schedule string
	First, Last    time.Time
}

// Interval is a logical time that has runs.
type Interval struct {
	Time time.Time
	Runs int
	// Current is an active run, or else the run that ended last.
	Current *weirv1.RunSummary
}

// intervalRows lists the runs of a Span, newest time first. The current run of each time comes first.
const intervalRows = `SELECT time, number, going OR state = 'succeeded' FROM run
	WHERE schedule = ? AND team = ? AND time BETWEEN ? AND ? AND NOT deleted ORDER BY time DESC, going DESC, ended DESC, number DESC`

func (s Span) arguments() []any { return []any{s.Schedule, s.Team, s.First.Unix(), s.Last.Unix()} }

// Covered returns the Unix times in a span whose current run is active or has succeeded.
func (a *Archive) Covered(ctx context.Context, span Span) (map[int64]bool, error) {
	covered := make(map[int64]bool)
	err := forEachRow(a.reader().QueryContext(ctx, intervalRows, span.arguments()...))(func(scan func(...any) error) error {
		var at, number int64
		var ok bool
		err := scan(&at, &number, &ok)
		if _, seen := covered[at]; !seen {
			covered[at] = ok
		}
		return err
	})
	if err != nil {
		return nil, a.readError(err)
	}
	return covered, nil
}

// Intervals returns the newest limit logical times in a span that have runs.
func (a *Archive) Intervals(ctx context.Context, span Span, limit int) ([]Interval, error) {
	tx, err := a.database().BeginTx(ctx, &sql.TxOptions{ReadOnly: true})
	if err != nil {
		return nil, a.readError(err)
	}
	defer tx.Rollback() // The transaction is read-only.
	intervals, numbers, err := scanIntervals(ctx, reader{tx, a.teams}, span, limit)
	if err != nil {
		return nil, a.readError(err)
	}
	for i, number := range numbers {
		summary, err := scanSummary(tx.QueryRowContext(ctx, selectSummary, number))
		if err != nil {
			return nil, a.readError(err)
		}
		intervals[i].Current = summary
	}
	return intervals, nil
}

// scanIntervals returns intervals without summaries, and the numbers of their current runs.
func scanIntervals(ctx context.Context, r reader, span Span, limit int) (intervals []Interval, numbers []int64, err error) {
	rows, err := r.QueryContext(ctx, intervalRows, span.arguments()...)
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var at, number int64
		if err := rows.Scan(&at, &number, new(bool)); err != nil {
			return nil, nil, err
		}
		if len(intervals) == 0 || intervals[len(intervals)-1].Time.Unix() != at {
			if len(intervals) == limit {
				break
			}
			intervals = append(intervals, Interval{Time: time.Unix(at, 0)})
			numbers = append(numbers, number)
		}
		intervals[len(intervals)-1].Runs++
	}
	return intervals, numbers, rows.Err()
}

// logicalSeconds returns a run's value for the "time" column.
func logicalSeconds(s *weirv1.RunSummary) any {
	if s.LogicalTime == nil {
		return nil
	}
	return timetable.Instant(s.LogicalTime).Unix()
}
