package utilization

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/series/usage"
	"github.com/weir-ml/weir/state/schedule"
)

func newRecorder(t testing.TB) *Recorder {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	now := func(context.Context) (time.Time, error) { return time.Now(), nil }
	return New(store, now, slog.New(slog.DiscardHandler))
}

func put(t *testing.T, store blob.Store, key string, content []byte) {
	t.Helper()
	if err := store.Put(t.Context(), key, content); err != nil {
		t.Fatal(err)
	}
}

// US3
func TestQueueHistoryOfTeams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder(t)
		put(t, r.store, usage.QueueKey, []byte("damaged"))
		r.SetLoad(schedule.Load{Teams: []schedule.TeamLoad{{Team: "ads", Waiting: 1}, {Team: "", Waiting: 2}, {Team: "maps", Waiting: 4}}})
		now := time.Now()
		r.AddStarts([]*schedule.Gang{
			{Team: "ads", Tasks: make([]schedule.Task, 1), Since: now.Add(-time.Hour), NotBefore: now.Add(-3 * time.Second)},
			{Team: "ads", Tasks: make([]schedule.Task, 1), Since: now.Add(-time.Hour), Kind: schedule.Repair},
		}, now)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		var wg sync.WaitGroup
		wg.Go(func() { r.Run(ctx) })
		wg.Wait()
		for want, teams := range map[string]rbac.Teams{"[7] [3]": nil, "[1] [3]": {"ads"}, "[6] [NaN]": {"default", "maps"}, "[0] [NaN]": {}} {
			h := r.Queue(teams, 0)
			if got := fmt.Sprint(h.Waiting, h.MaxWaitSeconds); got != want {
				t.Errorf("teams %v: waiting steps and longest wait = %s, want %s", teams, got, want)
			}
		}
	})
}

func TestRunUsageIncludesReplacedProcesses(t *testing.T) {
	store := newRecorder(t).store
	for key, bytes := range map[string]uint64{"R/train/1/worker/0/1": 10, "R/train/2/worker/0/1": 20, "R/train/2/worker/0/2": 30, "R2/train/1/worker/0/1": 40} {
		record := &weirv1.TaskUsageRecord{CpuSeconds: 1}
		usage.RecordTask(record, time.Now(), 1, bytes)
		content, _ := proto.Marshal(record)
		put(t, store, usage.TaskPrefix+key, content)
	}
	started := timestamppb.Now()
	run := &weirv1.Run{Id: "R", Steps: []*weirv1.Step{
		{Name: "train", Tasks: []*weirv1.Task{{Id: "R/train/2/worker/0/2", StartedAt: started, Exit: &weirv1.Exit{CpuSeconds: 2}}}},
		{Name: "brief", Tasks: []*weirv1.Task{{Id: "R/brief/1/command/0/1", StartedAt: started, Exit: &weirv1.Exit{CpuSeconds: 0.5}}, {Id: "R/brief/1/command/1/1"}}},
	}}
	for _, test := range []struct {
		step  string
		limit int
		want  string
	}{
		{"", 9, "4; 2 worker 0, restart 1: 2 [30]; 2 worker 0: 1 [20]; 1 worker 0: 1 [10]; 1 command 0: 0.5 []"},
		{"train", 1, "3; 2 worker 0, restart 1: 2 [30]"},
	} {
		response, err := OfRun(t.Context(), store, run, test.step, test.limit)
		got := fmt.Sprint(response.GetTotal())
		for _, p := range response.GetProcesses() {
			got += fmt.Sprintf("; %d %s: %v %v", p.Attempt, p.Name, p.GetCpuSeconds(), p.MemoryBytes)
			if (p.PeakMemoryBytes == nil) != (p.Step == "brief") {
				t.Errorf("%s: peak memory is %v", p.TaskId, p.PeakMemoryBytes)
			}
		}
		if err != nil || got != test.want {
			t.Errorf("step %q: got %s, %v; want %s", test.step, got, err, test.want)
		}
	}
}

func TestStepTotalIsThePeakOfTheSum(t *testing.T) {
	store, start := newRecorder(t).store, time.Unix(1_800_000_000, 0)
	for key, curve := range map[string][]uint64{ // 0 means that the process does not run
		"worker/0/1": {100, 900},          // killed, so the run no longer lists it
		"worker/0/2": {0, 50, 200, 200},   // shares a second with its predecessor
		"ps/0/1":     {10, 20, 300, 1000}, // has its peak later
		"worker/1/1": {0, 500},
	} {
		record := new(weirv1.TaskUsageRecord)
		for i, bytes := range curve {
			if bytes > 0 {
				usage.RecordTask(record, start.Add(time.Duration(i)*time.Second), 1, bytes)
			}
		}
		content, _ := proto.Marshal(record)
		put(t, store, usage.TaskPrefix+"R/train/1/"+key, content)
	}
	brief := &weirv1.Task{
		Id: "R/train/1/ps/1/1", StartedAt: timestamppb.New(start), EndedAt: timestamppb.New(start.Add(time.Second)), Exit: &weirv1.Exit{PeakMemoryBytes: 3},
	}
	run := &weirv1.Run{Id: "R", Steps: []*weirv1.Step{{Name: "train", Tasks: []*weirv1.Task{brief}}}}
	if response, err := OfRun(t.Context(), store, run, "", 5); err != nil || len(response.Steps) != 1 || response.Steps[0].PeakMemoryBytes != 1423 {
		t.Errorf("got %v, %v; want 900+20+500+3 bytes", response.GetSteps(), err)
	}
	if response, err := OfRun(t.Context(), store, run, "", 4); err != nil || len(response.Steps) > 0 {
		t.Errorf("got %v, %v; want no total of only some processes", response.GetSteps(), err)
	}
}

// BenchmarkNodeReports measures one round of reports from 10,000 nodes, which arrives every ten seconds (US2).
func BenchmarkNodeReports(b *testing.B) {
	const nodes = 10_000
	var node usage.Node
	for s := range 3600 {
		node.Record(time.Now().Add(time.Duration(s)*time.Second), usage.NodeSample{})
	}
	content, _ := proto.Marshal(node.Recent())
	r := newRecorder(b)
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	before := heap()
	for b.Loop() {
		for i := range nodes {
			recent := new(weirv1.GaugeSeries)
			if err := proto.Unmarshal(content, recent); err != nil {
				b.Fatal(err)
			}
			r.RecordNode(fmt.Sprint("node-", i), recent)
		}
	}
	b.ReportMetric((heap()-before)/float64(len(r.nodes)), "heap-B/node")
	runtime.KeepAlive(r)
}
