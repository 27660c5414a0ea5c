package usage

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// epoch is a multiple of every tier's interval.
var epoch = time.Unix(1_800_000_000, 0)

func after(seconds int) time.Time { return epoch.Add(time.Duration(seconds) * time.Second) }

func wantCurve(t *testing.T, name string, got []float64, want string) {
	t.Helper()
	if text := fmt.Sprint(got); text != want {
		t.Errorf("%s = %s, want %s", name, text, want)
	}
}

// US4
func TestDownsamplingKeepsTheMeanAndThePeak(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		record, at := new(weirv1.TaskUsageRecord), epoch
		var cores float64
		var peak uint64
		samples := 1 + random.IntN(3000)
		for range samples {
			at = at.Add(time.Duration(random.Int64N(int64(seed+1) * int64(time.Second))))
			c, bytes := 8*random.Float64(), random.Uint64N(1<<24)
			RecordTask(record, at, c, bytes)
			cores, peak = cores+c, max(peak, bytes)
		}
		p := new(weirv1.ProcessUsage)
		AddTaskCurves(p, record.Series)
		var gotCores, gotPeak float64
		for i, start := range p.Times {
			if b := bucketAt(record.Series, start); b != nil {
				gotCores, gotPeak = gotCores+p.CpuCores[i]*float64(b.Samples), max(gotPeak, p.MemoryBytes[i])
			}
		}
		// The sums are float32, with at most a few hundred terms.
		if len(p.Times) > maxTaskBuckets || gotPeak != float64(peak) || math.Abs(gotCores-cores) > 1e-5*cores {
			t.Errorf("seed %d: %d intervals, peak %v, CPU %v; want at most %d, %d and %v", seed, len(p.Times), gotPeak, gotCores, maxTaskBuckets, peak, cores)
		}
	}
}

// US4
func TestHistoryIsBounded(t *testing.T) {
	var node Node
	const days = 40
	for s := 0; s <= days*86400; s += 300 {
		node.Record(after(s), NodeSample{Cores: 1})
	}
	for s := range 720 {
		node.Record(after(days*86400+10*s), NodeSample{Cores: 1})
	}
	if size := proto.Size(node.History()); size > 32<<10 {
		t.Errorf("the history takes %d bytes", size)
	}
	for period, interval := range map[time.Duration]uint32{0: 10, time.Hour: 10, 24 * time.Hour: 300, Retention: 7200} {
		got := NodeCurves(proto.CloneOf(node.History()), nil, period, after(days*86400+7200))
		if n := len(got.Times); got.Interval != interval || n < 288 || n > 361 || slices.ContainsFunc(got.CpuCores, func(v float64) bool { return v != 1 }) {
			t.Errorf("last %v: every %d s: %v", period, got.Interval, got.CpuCores)
		}
	}
}

// US2
func TestNodeHistorySpansAnAgentRestart(t *testing.T) {
	var first, second Node
	for s := range 21 {
		first.Record(after(s), NodeSample{Cores: float64(s % 2), Bytes: float64(s), ReservedCores: 2})
	}
	for s := 40; s <= 50; s++ {
		second.Record(after(s), NodeSample{Cores: 3, Bytes: math.NaN()})
	}
	beforeSave := NodeCurves(proto.CloneOf(first.History()), second.Recent(), 0, after(55))
	second.Prepend(first.History())
	afterSave := NodeCurves(proto.CloneOf(second.History()), second.Recent(), 0, after(55))
	for _, got := range []*weirv1.GetNodeUsageResponse{beforeSave, afterSave} {
		wantCurve(t, "CPU", got.CpuCores, "[0.5 0.5 NaN NaN 3]")
		wantCurve(t, "memory", got.MemoryBytes, "[9 19 NaN NaN NaN]")
		wantCurve(t, "reserved CPU", got.ReservedCpuCores, "[2 2 NaN NaN 0]")
	}
	daily := NodeCurves(second.History(), second.Recent(), 24*time.Hour, after(55))
	wantCurve(t, "CPU with overlapping buckets", daily.CpuCores, fmt.Sprint([]float64{40.0 / 30}))
}

// US3
func TestQueueCurvesCoverOnlyVisibleTeams(t *testing.T) {
	h := new(weirv1.QueueHistory)
	var starts Starts
	starts.Add(2 * time.Second)
	starts.Add(6 * time.Second)
	for s, teams := range map[int]map[string]TeamSample{
		0:  {"ads": {Waiting: 4, Requested: Amount{GPUs: 8}}, "maps": {Waiting: 100, Starts: Starts{1, time.Hour, time.Hour}}},
		5:  {"ads": {Running: 2, Starts: starts}},
		10: {},
		30: {"maps": {Running: 1}},
	} {
		RecordQueue(h, after(s), QueueSample{Free: Amount{Cores: 3}, Teams: teams})
	}
	got := QueueCurves(h, func(team string) bool { return team == "ads" }, 0, after(45))
	wantCurve(t, "waiting", got.Waiting, "[2 0 NaN 0]")
	wantCurve(t, "running", got.Running, "[1 0 NaN 0]")
	wantCurve(t, "requested GPUs", got.Requested.Gpus, "[4 0 NaN 0]")
	wantCurve(t, "free CPU", got.Free.CpuCores, "[3 3 NaN 3]")
	wantCurve(t, "mean wait", got.MeanWaitSeconds, "[4 NaN NaN NaN]")
	wantCurve(t, "longest wait", got.MaxWaitSeconds, "[6 NaN NaN NaN]")
	wantCurve(t, "waiting in all teams", QueueCurves(h, func(string) bool { return true }, 0, after(45)).Waiting, "[52 0 NaN 0]")

	RecordQueue(h, epoch.Add(Retention+24*time.Hour), QueueSample{})
	if len(h.Teams) > 0 {
		t.Errorf("idle teams are kept past the retention: %v", h.Teams)
	}
}

// A damaged object must neither cause a panic nor an unbounded response.
func FuzzStoredSeries(f *testing.F) {
	h, record := new(weirv1.QueueHistory), new(weirv1.TaskUsageRecord)
	RecordQueue(h, epoch, QueueSample{Teams: map[string]TeamSample{"ads": {Waiting: 1}}})
	RecordTask(record, epoch, 1, 1)
	for _, m := range []proto.Message{h, h.Cluster, record} {
		content, _ := proto.Marshal(m)
		f.Add(content)
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		queue, node, task, p := new(weirv1.QueueHistory), new(weirv1.GaugeHistory), new(weirv1.TaskUsageRecord), new(weirv1.ProcessUsage)
		for _, m := range []proto.Message{queue, node, task} {
			if proto.Unmarshal(content, m) != nil {
				proto.Reset(m)
			}
		}
		AddTaskCurves(p, task.Series)
		points := len(QueueCurves(queue, func(string) bool { return true }, 0, epoch).Times)
		RecordQueue(queue, epoch, QueueSample{Teams: map[string]TeamSample{"ads": {Waiting: 1}}})
		points = max(points, len(p.Times), len(NodeCurves(node, task.Series, Retention, epoch).Times))
		if points > 361 {
			t.Errorf("a curve has %d points", points)
		}
	})
}
