package rollout

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// loadReport returns a gateway report for one deployment.
func loadReport(name string, version, served, failed uint64) *weirv1.ServingLoad {
	times := make([]uint64, 20)
	times[19] = served
	return &weirv1.ServingLoad{Deployments: []*weirv1.DeploymentLoad{{Name: name, Versions: []*weirv1.VersionLoad{{Version: version, Digest: "d", Answered: served, Failed: failed, Times: times}}}}}
}

func TestLoadHistorySurvivesLeaderChange(t *testing.T) {
	start := time.Unix(1_000_000_000, 0)
	at := func(intervals int) time.Time { return start.Add(time.Duration(intervals) * loadInterval) }
	first := new(loadHistory)
	first.record(loadReport("flats", 1, 100, 0), at(0))
	first.record(loadReport("flats", 1, 30, 10), at(2))

	// The blocks pass through their stored encoding, including the interval in which the leader failed.
	next := new(loadHistory)
	next.record(loadReport("flats", 1, 50, 0), at(4))
	for number := intervalOf(at(0)) / blockIntervals; number <= intervalOf(at(2))/blockIntervals; number++ {
		content, err := proto.Marshal(first.block(number))
		if err != nil {
			t.Fatal(err)
		}
		block := &weirv1.LoadBlock{}
		if err := proto.Unmarshal(content, block); err != nil {
			t.Fatal(err)
		}
		next.restore(block, at(4))
	}
	times, curves := next.curves("flats", at(-100), at(5))
	got := curves[versionKey{"d", 1, false}]
	if len(times) != 5 || got == nil {
		t.Fatalf("%d intervals, %v", len(times), got)
	}
	for i, want := range []float64{10, 0, 4, 0, 5} {
		if got.RequestsPerSecond[i] != want {
			t.Errorf("interval %d has %v requests a second, want %v", i, got.RequestsPerSecond[i], want)
		}
	}
	if got.Failed[2] != 0.25 || got.P99Seconds[0] == 0 {
		t.Errorf("failed %v, p99 %v", got.Failed, got.P99Seconds)
	}
	// Restored points are not written again, or they would be counted twice.
	for number := intervalOf(at(0)) / blockIntervals; number <= intervalOf(at(4))/blockIntervals; number++ {
		for _, s := range next.block(number).Series {
			for _, p := range s.Points {
				if p.Interval < intervalOf(at(4)) {
					t.Errorf("rewrote interval %d of the previous leader", p.Interval-intervalOf(start))
				}
			}
		}
	}
}

func TestLoadOfAnEarlierDeploymentWithTheNameIsHidden(t *testing.T) {
	ctl, now := new(Controller), time.Now()
	ctl.history.record(loadReport("shop", 1, 100, 0), now.Add(-time.Minute))
	for age, want := range map[time.Duration]int{time.Hour: 1, time.Minute: 0, 30 * time.Second: 0} {
		d := &weirv1.Deployment{Name: "shop", Version: 2, CreatedAt: timestamppb.New(now.Add(-age))}
		if got := ctl.LoadHistory(d, 0).Versions; len(got) != want {
			t.Errorf("a deployment of age %v has the load %v", age, got)
		}
	}
}

func TestActiveSeriesAreNotEvicted(t *testing.T) {
	h, now := new(loadHistory), time.Unix(1_000_000_000, 0)
	for i := range maxLoadSeries {
		h.record(loadReport("old", uint64(i+1), 1, 0), now)
	}
	h.record(loadReport("new", 1, 1, 0), now)
	if _, curves := h.curves("new", now, now.Add(loadInterval)); len(curves) != 0 {
		t.Error("an active series was evicted")
	}
	h.record(loadReport("new", 1, 1, 0), now.Add(time.Minute))
	if _, curves := h.curves("new", now, now.Add(2*time.Minute)); len(curves) != 1 || len(h.series) != maxLoadSeries {
		t.Errorf("%d series for the new deployment, %d in total", len(curves), len(h.series))
	}
}

func TestDriftHistorySurvivesLeaderChange(t *testing.T) {
	ctl, start := new(Controller), time.Unix(1_000_000_200, 0)
	ctl.history.record(loadReport("flats", 1, 1, 0), start)
	ctl.history.record(loadReport("idle", 1, 1, 0), start.Add(-time.Hour))
	now := start.Add(2 * loadInterval)
	if used := ctl.UsedSince(now.Add(-time.Minute), now); len(used) != 1 || used[0] != "flats" {
		t.Fatalf("used %q, want flats", used)
	}
	ctl.RecordDrift("flats", &weirv1.RecordFigures{Version: 1, DriftRecords: 3, MeasuredInputs: 2}, now) // too few to tell
	ctl.RecordDrift("flats", &weirv1.RecordFigures{Version: 1, DriftRecords: 5000, MeasuredInputs: 2, Drifted: []*weirv1.InputDrift{{Psi: 0.4}}}, now)
	next := new(loadHistory)
	next.restore(ctl.history.block(intervalOf(start)/blockIntervals), now)
	_, curves := next.curves("flats", start, now)
	if checks := curves[versionKey{"d", 1, false}].GetDrift(); len(checks) != 1 || checks[0].Inputs != 0.4 {
		t.Errorf("checks %v, want one with a PSI of 0.4", checks)
	}
}
