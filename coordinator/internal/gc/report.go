package gc

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/access"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	// maxListed bounds the lists of a report, so that it fits into a message whatever the store holds.
	maxListed = 5000
	// maxLargest is how many of a team's runs a report names.
	maxLargest = 3
)

// Report is the result of a pass.
type Report struct {
	Started time.Time
	Took    time.Duration
	// Shares is sorted by size, largest first. If there are more than maxListed owners, the smaller shares are summed by
	// kind, without an owner.
	Shares []*weirv1.StoreShare
	Teams  map[string]*Usage
	// Garbage lists up to maxListed keys and directories that were deleted, or would be. The totals cover all of them.
	Garbage                      []*weirv1.StoredObject
	GarbageObjects, GarbageBytes uint64
	// Incomplete is why some references could not be read. Nothing then counts as garbage, and Teams may be too low.
	Incomplete error
}

// Usage is a team's share of the store.
type Usage struct {
	Objects, Bytes uint64
	// Largest has the runs with the most bytes, largest first.
	Largest []RunSize
}

// RunSize is the size of a run's logs, checkpoints and metrics, and of the objects that it references. An object that
// several runs reference counts for each.
type RunSize struct{ Number, Bytes uint64 }

// reportBuilder builds a Report.
type reportBuilder struct {
	Report
	// share is the share that the walk is adding to. Finished ones are in Report.Shares, or summed by kind in rest.
	share *weirv1.StoreShare
	rest  map[string]*weirv1.StoreShare
	runs  map[uint64]runCharge
}

type runCharge struct {
	usage *Usage
	bytes uint64
}

func newReportBuilder() *reportBuilder {
	return &reportBuilder{
		Report: Report{Teams: make(map[string]*Usage)},
		rest:   make(map[string]*weirv1.StoreShare), runs: make(map[uint64]runCharge),
	}
}

func (t *reportBuilder) addKey(o blob.Object) {
	kind, rest, _ := strings.Cut(o.Key, "/")
	owner := ""
	if isRunPrefix(kind) || kind == "models" || kind == "requests" {
		owner, _, _ = strings.Cut(rest, "/")
	}
	if t.share == nil || t.share.Kind != kind || t.share.Owner != owner {
		if len(t.Shares) >= 2*maxListed {
			t.truncateShares()
		}
		t.share = &weirv1.StoreShare{Kind: kind, Owner: owner}
		t.Shares = append(t.Shares, t.share)
	}
	t.share.Objects++
	t.share.Bytes += uint64(o.Bytes)
}

func sortShares(shares []*weirv1.StoreShare) {
	slices.SortFunc(shares, func(a, b *weirv1.StoreShare) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Owner, b.Owner))
	})
}

func (t *reportBuilder) truncateShares() {
	sortShares(t.Shares)
	listed := min(len(t.Shares), maxListed)
	for _, share := range t.Shares[listed:] {
		kind := share.Kind
		if t.rest[kind] == nil && len(t.rest) >= maxListed { // The store is shared with another program.
			kind = "other"
		}
		if t.rest[kind] == nil {
			t.rest[kind] = &weirv1.StoreShare{Kind: kind}
		}
		t.rest[kind].Objects += share.Objects
		t.rest[kind].Bytes += share.Bytes
	}
	t.Shares = t.Shares[:listed]
}

func (t *reportBuilder) charge(team string, run, objects, bytes uint64) {
	if team == "" {
		return
	}
	if t.Teams[team] == nil {
		t.Teams[team] = new(Usage)
	}
	usage := t.Teams[team]
	usage.Objects += objects
	usage.Bytes += bytes
	if run != 0 {
		t.runs[run] = runCharge{usage, t.runs[run].bytes + bytes}
	}
}

func (t *reportBuilder) addGarbage(name string, objects, bytes uint64, lastUsed time.Time) {
	t.GarbageObjects += objects
	t.GarbageBytes += bytes
	if len(t.Garbage) < maxListed {
		t.Garbage = append(t.Garbage, &weirv1.StoredObject{Digest: name, Bytes: bytes, UsedAt: timestamppb.New(lastUsed)})
	}
}

func (t *reportBuilder) report() *Report {
	t.truncateShares()
	t.Shares = slices.AppendSeq(t.Shares, maps.Values(t.rest))
	sortShares(t.Shares)
	for number, run := range t.runs {
		largest := append(run.usage.Largest, RunSize{number, run.bytes})
		slices.SortFunc(largest, func(a, b RunSize) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Number, b.Number)) })
		run.usage.Largest = largest[:min(len(largest), maxLargest)]
	}
	report := t.Report
	return &report
}

// remeasureTimeout bounds how long a submission waits for a measurement.
const remeasureTimeout = 2 * time.Second

// CheckQuota returns an error with remedies if a team has used up its quota.
//
// It uses the last measurement. Before it rejects, it measures again if that is fast, so that removing a run takes
// effect immediately. Usage that has not been measured yet, as after a leader change with a large store, counts as
// zero.
func (c *Collector) CheckQuota(ctx context.Context, team string) error {
	team = access.TeamName(team)
	limit := c.cluster.Quotas()[team]
	if limit == 0 {
		return nil
	}
	last := c.Latest()
	if last == nil || (last.Teams[team].bytes() >= limit && last.Took < remeasureTimeout) {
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
	if elapsed := time.Since(last.Started); elapsed > measureInterval {
		age = fmt.Sprintf(", measured %s ago", humanize.Duration(elapsed))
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
