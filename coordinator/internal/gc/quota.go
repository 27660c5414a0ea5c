package gc

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/humanize"
)

// remeasureTimeout bounds how long a submission waits for a measurement.
const remeasureTimeout = 2 * time.Second

// CheckQuota returns an error with remedies if a team has used up its quota.
//
// It uses the last measurement. Before it rejects, it measures again if that is fast, so that removing a run takes
// effect immediately. Usage that has not been measured yet, as after a leader change with a large store, counts as
// zero.
func (c *Collector) CheckQuota(ctx context.Context, team string) error {
	team = teamName(team)
	limit := c.cluster.Quotas()[team]
	if limit == 0 {
		return nil
	}
	last := c.Latest()
	if last == nil || last.Teams[team].bytes() >= limit && last.Took < remeasureTimeout {
		timeout := time.NewTimer(remeasureTimeout)
		defer timeout.Stop()
		select {
		case <-c.request(Measure).done:
		case <-timeout.C:
		case <-ctx.Done():
		}
		last = c.Latest()
	}
	if last == nil || last.Teams[team].bytes() < limit {
		return nil
	}
	usage, largest, age := last.Teams[team], "", ""
	if len(usage.Largest) > 0 {
		var runs []string
		for _, run := range usage.Largest {
			runs = append(runs, fmt.Sprintf("run %d has %s", run.Number, humanize.Bytes(run.Bytes)))
		}
		largest = " (" + strings.Join(runs, ", ") + ")"
	}
	if since := time.Since(last.Started); since > measureInterval {
		age = fmt.Sprintf(", measured %s ago", humanize.Duration(since))
	}
	return fmt.Errorf("team %s: store quota exceeded, %s used of %s%s; free space with 'weir run rm'%s, 'weir model rm' or "+
		"'weir data rm', or ask an admin to raise the quota with 'weir store quota %[1]s SIZE'",
		team, humanize.Bytes(usage.Bytes), humanize.Bytes(limit), age, largest)
}

func (u *Usage) bytes() uint64 {
	if u == nil {
		return 0
	}
	return u.Bytes
}
