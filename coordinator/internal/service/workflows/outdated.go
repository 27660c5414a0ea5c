package workflows

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/runs"
)

// These constants limit how long a request waits for the comparison of changed datasets. The loop that advances all
// backfills uses listPatience.
const listPatience, planPatience = 3 * time.Second, 30 * time.Second

// outdatedReasons returns why the current runs of intervals are outdated, by run number. The warning is set if some runs
// have not been checked yet.
func (c *call) outdatedReasons(
	ctx context.Context, s *weirv1.Schedule, found []runs.Interval, patience time.Duration,
) (reasons map[uint64]string, warning string) {
	current := make([]*weirv1.RunSummary, len(found))
	for i, interval := range found {
		current[i] = interval.Current
	}
	reasons, unknown := c.outdated.Check(ctx, c.ForTeam(access.TeamName(s.Team)), current, patience)
	if unknown > 0 {
		warning = fmt.Sprintf("%s may be outdated: the changed datasets have not been compared yet; try again shortly",
			humanize.Amount(unknown, "more interval"))
	}
	return reasons, warning
}

// outdatedIntervals returns the outdated intervals in [first, last] for which no firing waits, oldest first.
func (c *call) outdatedIntervals(
	ctx context.Context, s *weirv1.Schedule, table timetable.Timetable, first, last time.Time, patience time.Duration,
) (rows []*weirv1.Interval, warning string, err error) {
	if err := c.syncIndex(ctx); err != nil {
		return nil, "", err
	}
	found, err := c.Archive().Intervals(ctx, spanOf(s, first, last), maxBackfillIntervals)
	if err != nil {
		return nil, "", err
	}
	reasons, warning := c.outdatedReasons(ctx, s, found, patience)
	for _, interval := range slices.Backward(found) {
		isQueued := func(f *weirv1.Firing) bool { return intervals.TimeOf(f).Equal(interval.Time) }
		if reason := reasons[interval.Current.Number]; reason != "" && !slices.ContainsFunc(s.Waiting, isQueued) {
			row := intervalOf(interval, table)
			row.Outdated = reason
			rows = append(rows, row)
		}
	}
	return rows, warning, nil
}

// countOutdatedExcept counts the outdated intervals of a schedule that are not on a page.
func (c *call) countOutdatedExcept(
	ctx context.Context, s *weirv1.Schedule, table timetable.Timetable, page []*weirv1.Interval,
) (count uint32, warning string, err error) {
	first, last, err := parseRange(table, "", "", time.Now())
	if err != nil {
		return 0, "", err
	}
	rows, warning, err := c.outdatedIntervals(ctx, s, table, first, last, listPatience)
	shown := make(map[uint64]bool, len(page))
	for _, row := range page {
		shown[row.RunNumber] = true
	}
	return uint32(len(slices.DeleteFunc(rows, func(row *weirv1.Interval) bool { return shown[row.RunNumber] }))), warning, err
}

// allButOutdated is coveredTimes for a backfill of outdated intervals.
func (c *call) allButOutdated(ctx context.Context, s *weirv1.Schedule, table timetable.Timetable, times []time.Time) (map[int64]bool, error) {
	rows, warning, err := c.outdatedIntervals(ctx, s, table, times[0], times[len(times)-1], listPatience)
	if err == nil && warning != "" {
		err = status.Error(codes.FailedPrecondition, warning)
	}
	return allBut(times, rows), err
}

// allBut returns the given times, except for the times of rows, as a set of Unix times.
func allBut(times []time.Time, rows []*weirv1.Interval) map[int64]bool {
	others := make(map[int64]bool, len(times))
	for _, t := range times {
		others[t.Unix()] = true
	}
	for _, row := range rows {
		delete(others, timetable.Instant(row.LogicalTime).Unix())
	}
	return others
}

// narrowToOutdated returns a request whose range is from the first to the last outdated interval in the range of the given
// request, or nil if no interval is outdated.
func (c *call) narrowToOutdated(
	ctx context.Context, s *weirv1.Schedule, table timetable.Timetable, request *weirv1.StartBackfillRequest,
) (*weirv1.StartBackfillRequest, error) {
	if request.Rerun {
		return nil, status.Error(codes.InvalidArgument, "outdated: it selects some intervals, and rerun selects all; set only one of them")
	}
	first, last, err := parseRange(table, request.From, request.To, time.Now())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	rows, warning, err := c.outdatedIntervals(ctx, s, table, first, last, planPatience)
	if err == nil && warning != "" {
		err = status.Error(codes.FailedPrecondition, warning)
	}
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	narrowed := proto.CloneOf(request)
	narrowed.From = rows[0].LogicalTime.Time
	narrowed.To = rows[len(rows)-1].LogicalTime.Time
	return narrowed, nil
}
