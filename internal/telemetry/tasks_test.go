package telemetry

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

// task is a process with a counter, a gauge and a histogram.
type task struct {
	path     string
	registry *prometheus.Registry
	steps    prometheus.Counter
	memory   prometheus.Gauge
	seconds  prometheus.Histogram
}

func newTask(t *testing.T) *task {
	registry := prometheus.NewRegistry()
	factory := promauto.With(registry)
	return &task{
		path:     filepath.Join(t.TempDir(), "task.prom"),
		registry: registry,
		steps:    factory.NewCounter(prometheus.CounterOpts{Name: "steps_total", Help: "Steps."}),
		memory:   factory.NewGauge(prometheus.GaugeOpts{Name: "memory_bytes", Help: "Memory."}),
		seconds:  factory.NewHistogram(prometheus.HistogramOpts{Name: "step_seconds", Help: "Time.", Buckets: []float64{1, 2}}),
	}
}

// record writes the task's metrics once, as on exit.
func (tk *task) record(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	Record(ctx, tk.path, tk.registry, slog.New(slog.DiscardHandler))
}

func TestTasksAreSummedByRole(t *testing.T) {
	tasks := NewTasks()
	a, b, server := newTask(t), newTask(t), newTask(t)
	for i, k := range []*task{a, b, server} {
		tasks.Begin(k.path, []string{"worker", "worker", "ps"}[i])
		k.steps.Add(float64(10 * (i + 1)))
		k.memory.Set(100)
		k.seconds.Observe(float64(i) + .5)
		k.record(t)
	}
	expect := func(want string) {
		t.Helper()
		if err := testutil.GatherAndCompare(tasks, strings.NewReader(want)); err != nil {
			t.Error(err)
		}
	}
	expect(`
# HELP memory_bytes Memory.
# TYPE memory_bytes gauge
memory_bytes{role="ps"} 100
memory_bytes{role="worker"} 200
# HELP step_seconds Time.
# TYPE step_seconds histogram
step_seconds_bucket{role="ps",le="1"} 0
step_seconds_bucket{role="ps",le="2"} 0
step_seconds_bucket{role="ps",le="+Inf"} 1
step_seconds_sum{role="ps"} 2.5
step_seconds_count{role="ps"} 1
step_seconds_bucket{role="worker",le="1"} 1
step_seconds_bucket{role="worker",le="2"} 2
step_seconds_bucket{role="worker",le="+Inf"} 2
step_seconds_sum{role="worker"} 2
step_seconds_count{role="worker"} 2
# HELP steps_total Steps.
# TYPE steps_total counter
steps_total{role="ps"} 30
steps_total{role="worker"} 30
`)

	// The counters of finished tasks remain, and their gauges are dropped.
	a.steps.Add(5)
	a.record(t)
	for _, k := range []*task{a, server} {
		tasks.End(k.path)
		if err := os.Remove(k.path); err != nil {
			t.Fatal(err)
		}
	}
	expect(`
# HELP memory_bytes Memory.
# TYPE memory_bytes gauge
memory_bytes{role="worker"} 100
# HELP step_seconds Time.
# TYPE step_seconds histogram
step_seconds_bucket{role="ps",le="1"} 0
step_seconds_bucket{role="ps",le="2"} 0
step_seconds_bucket{role="ps",le="+Inf"} 1
step_seconds_sum{role="ps"} 2.5
step_seconds_count{role="ps"} 1
step_seconds_bucket{role="worker",le="1"} 1
step_seconds_bucket{role="worker",le="2"} 2
step_seconds_bucket{role="worker",le="+Inf"} 2
step_seconds_sum{role="worker"} 2
step_seconds_count{role="worker"} 2
# HELP steps_total Steps.
# TYPE steps_total counter
steps_total{role="ps"} 30
steps_total{role="worker"} 35
`)
}

// Drift is not additive across processes, so the maximum is reported.
func TestDriftIsAggregatedByMaximum(t *testing.T) {
	tasks := NewTasks()
	for _, value := range []float64{0.1, 0.3, 0.2} {
		k := newTask(t)
		k.registry = prometheus.NewRegistry()
		promauto.With(k.registry).NewGauge(prometheus.GaugeOpts{Name: "model_drift", Help: "Drift."}).Set(value)
		tasks.Begin(k.path, "serve")
		k.record(t)
	}
	want := "# HELP model_drift Drift.\n# TYPE model_drift gauge\nmodel_drift{role=\"serve\"} 0.3\n"
	if err := testutil.GatherAndCompare(tasks, strings.NewReader(want)); err != nil {
		t.Error(err)
	}
}

// A task's file may be deleted before End. The sum must not decrease, which Prometheus would treat as a counter reset.
func TestCountersStayMonotonicWhenFileIsDeleted(t *testing.T) {
	tasks, k := NewTasks(), newTask(t)
	tasks.Begin(k.path, "worker")
	if families, err := tasks.Gather(); err != nil || len(families) != 0 {
		t.Errorf("Gather for a task without a file = %v, %v", families, err)
	}
	k.steps.Add(7)
	k.record(t)
	for _, step := range []func(){func() {}, func() { os.Remove(k.path) }, func() { tasks.End(k.path) }, func() { tasks.End(k.path) }} {
		step()
		want := "# HELP steps_total Steps.\n# TYPE steps_total counter\nsteps_total{role=\"worker\"} 7\n"
		if err := testutil.GatherAndCompare(tasks, strings.NewReader(want), "steps_total"); err != nil {
			t.Error(err)
		}
	}
}

func TestOldSeriesAreEvicted(t *testing.T) {
	total := make(sums)
	for version := range 5 {
		registry := prometheus.NewRegistry()
		promauto.With(registry).NewCounterVec(prometheus.CounterOpts{Name: "requests_total", Help: "Requests."}, []string{"version"}).
			WithLabelValues(strconv.Itoa(version)).Inc()
		path := filepath.Join(t.TempDir(), "task.prom")
		if err := prometheus.WriteToTextfile(path, registry); err != nil {
			t.Fatal(err)
		}
		total.add(readFamilies(path), "serve", false)
		total.evict(2)
	}
	var remaining []string
	for _, family := range total.families() {
		for _, metric := range family.GetMetric() {
			remaining = append(remaining, metric.GetLabel()[1].GetValue())
		}
	}
	if strings.Join(remaining, " ") != "3 4" {
		t.Errorf("versions %v are kept, want the newest two", remaining)
	}
}
