package gc

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestBlockCacheIsCollected(t *testing.T) {
	const old, recent = "decoded/vision/old/0", "decoded/vision/recent/0"
	setQuota := func(bytes uint64) func(*fakeCluster) {
		return func(c *fakeCluster) { c.state.Store = &weirv1.StoreState{Quotas: map[string]uint64{"vision": bytes}} }
	}
	replaceTeam := func(c *fakeCluster) { c.state.Access.Teams[0].CreatedAt = timestamppb.Now() }
	startRun := func(c *fakeCluster) { c.state.Runs[0].EndedAt = nil }
	for name, test := range map[string]struct {
		mode                  Mode
		prepare               []func(*fakeCluster)
		keepsOld, keepsRecent bool
	}{
		"a periodic pass keeps it":     {periodic, nil, true, true},
		"it expires":                   {periodic, []func(*fakeCluster){func(*fakeCluster) { time.Sleep(testRetention - day) }}, false, true},
		"a dry run keeps it":           {DryRun, nil, true, true},
		"prune empties it":             {Prune, nil, false, false},
		"prune spares what a run uses": {Prune, []func(*fakeCluster){startRun}, false, true},
		"a full store spares nothing":  {periodic, []func(*fakeCluster){startRun, func(c *fakeCluster) { c.isFull = true }}, false, false},
		"it fits into the quota":       {periodic, []func(*fakeCluster){setQuota(250)}, false, true},
		"the team is at its quota":     {periodic, []func(*fakeCluster){setQuota(100)}, false, false},
		"the team was removed":         {periodic, []func(*fakeCluster){func(c *fakeCluster) { c.state.Access = nil }}, false, false},
		"another team has its name":    {periodic, []func(*fakeCluster){replaceTeam}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster(t, "mem://")
				c.state.Access = &weirv1.Access{Teams: []*weirv1.Team{{Name: "vision", CreatedAt: timestamppb.Now()}}}
				c.state.Runs[0].Team = "vision"
				content := strings.Repeat("x", 100)
				c.write("logs/"+runID(1)+"/step/a", content)
				c.write(old, content)
				time.Sleep(2 * day)
				c.write(recent, content)
				time.Sleep(time.Minute)
				for _, prepare := range test.prepare {
					prepare(c)
				}
				if usage := c.run(Measure).Teams["vision"].bytes(); usage != 100 {
					t.Errorf("the team is charged %d bytes, want only the 100 of its log", usage)
				}
				c.run(test.mode)
				if c.has(old) != test.keepsOld || c.has(recent) != test.keepsRecent {
					t.Errorf("kept the old file: %v, the recent one: %v", c.has(old), c.has(recent))
				}
			})
		})
	}
}
