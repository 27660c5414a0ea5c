package usage

import (
	"maps"
	"math"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// QueueKey is the key of the weirv1.QueueHistory.
const QueueKey = HistoryPrefix + "queue"

// Amount is a total of resources.
type Amount struct{ Cores, Bytes, GPUs float64 }

// QueueSample is the state of the queue at one time.
type QueueSample struct {
	// Free is the amount of unreserved resources on the schedulable nodes.
	Free Amount
	// Teams omits the teams without work.
	Teams map[string]TeamSample
}

// TeamSample is a team's part of a QueueSample.
type TeamSample struct {
	Waiting, Running    int // steps
	Requested, Reserved Amount
	Starts
}

// Starts describes the steps that have started since the previous sample.
type Starts struct {
	Count              int
	TotalWait, MaxWait time.Duration
}

// Add counts a step that has waited for the given time.
func (s *Starts) Add(waited time.Duration) {
	s.Count = s.Count + 1
	s.TotalWait = s.TotalWait + waited
	s.MaxWait = max(s.MaxWait, waited)
}

// The gauges of a team. An Amount takes three positions.
const (
	waiting = iota
	running
	started
	totalWait
	maxWait
	requested
	reserved = requested + 3
)

var (
	teamGauges    = gauges{maxWait: peak, reserved + 2: sum}
	clusterGauges = gauges{sum, sum, sum} // the free Amount
)

// RecordQueue adds a sample to the history of the queue.
func RecordQueue(h *weirv1.QueueHistory, at time.Time, s QueueSample) {
	if h.Cluster == nil {
		h.Cluster = new(weirv1.GaugeHistory)
	}
	if h.Teams == nil {
		h.Teams = make(map[string]*weirv1.GaugeHistory)
	}
	clusterGauges.record(h.Cluster, sample(at, s.Free.Cores, s.Free.Bytes, s.Free.GPUs))
	for name, t := range s.Teams {
		if h.Teams[name] == nil {
			h.Teams[name] = new(weirv1.GaugeHistory)
		}
		teamGauges.record(h.Teams[name], sample(at,
			float64(t.Waiting), float64(t.Running), float64(t.Count), t.TotalWait.Seconds(), t.MaxWait.Seconds(),
			t.Requested.Cores, t.Requested.Bytes, t.Requested.GPUs, t.Reserved.Cores, t.Reserved.Bytes, t.Reserved.GPUs))
	}
	expire(h.Cluster, at)
	maps.DeleteFunc(h.Teams, func(_ string, team *weirv1.GaugeHistory) bool { return team == nil || expire(team, at) })
}

// QueueCurves returns the last period of the history, summed over the visible teams.
func QueueCurves(h *weirv1.QueueHistory, isVisible func(team string) bool, period time.Duration, now time.Time) *weirv1.GetQueueUsageResponse {
	w := windowOf(h.GetCluster(), period, now)
	cluster := w.series(h.GetCluster())

	// A team has no samples while it is idle, so its means are relative to the samples of the cluster.
	total := &weirv1.GaugeSeries{Interval: w.interval}
	for _, b := range cluster.GetBuckets() {
		total.Buckets = append(total.Buckets, &weirv1.GaugeBucket{Start: b.Start, Samples: b.Samples, Values: make([]float32, len(teamGauges))})
	}
	for _, name := range slices.Sorted(maps.Keys(h.GetTeams())) {
		if isVisible(name) {
			for _, b := range w.series(h.Teams[name]).GetBuckets() {
				teamGauges.add(total, &weirv1.GaugeBucket{Start: b.Start, Values: b.Values})
			}
		}
	}

	amounts := func(s *weirv1.GaugeSeries, first int) *weirv1.ResourceCurves {
		return &weirv1.ResourceCurves{
			CpuCores: curve(s, w.times, mean, first), MemoryBytes: curve(s, w.times, mean, first+1), Gpus: curve(s, w.times, mean, first+2),
		}
	}
	response := &weirv1.GetQueueUsageResponse{
		Times: w.times, Interval: w.interval, Waiting: curve(total, w.times, mean, waiting), Running: curve(total, w.times, mean, running),
		Requested: amounts(total, requested), Reserved: amounts(total, reserved), Free: amounts(cluster, 0),
		Started:         curve(total, w.times, value, started),
		MeanWaitSeconds: curve(total, w.times, value, totalWait), MaxWaitSeconds: curve(total, w.times, value, maxWait),
	}
	for i, count := range response.Started {
		response.MeanWaitSeconds[i] /= count
		if count == 0 {
			response.MaxWaitSeconds[i] = math.NaN()
		}
	}
	return response
}
