package telemetry

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"os"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/internal/wait"
)

const (
	// recordInterval bounds the staleness of a running task's metrics, and the amount lost when it is killed.
	recordInterval = 2 * time.Second
	// maxEnded limits the series retained from finished tasks. The least recently updated are evicted first.
	maxEnded = 2000
	// maxGaugeSuffix marks gauges that are aggregated by maximum rather than by sum.
	maxGaugeSuffix = "_drift"
)

// Record periodically writes a task's metrics to a file, and once more when ctx is done. Each write replaces the file
// atomically. Only the first failure is logged as a warning, and none fails the task.
func Record(ctx context.Context, path string, gatherer prometheus.Gatherer, logger *slog.Logger) {
	ticks := time.Tick(recordInterval)
	level := slog.LevelWarn
	for done := false; !done; {
		done = !wait.Tick(ctx, ticks)
		if err := prometheus.WriteToTextfile(path, gatherer); err != nil {
			logger.Log(ctx, level, "metrics not recorded", "error", err)
			level = slog.LevelDebug
		}
	}
}

// Tasks aggregates the metrics that the tasks of a node record. It adds the label "role", and sums series with equal
// names and labels. Counters and histograms of finished tasks stay in the sums, which keeps them monotonic; gauges
// disappear with their task. Tasks is safe for concurrent use.
type Tasks struct {
	mu        sync.Mutex           // guards the fields below; no file is read while it is held
	running   map[string]*taskFile // by path
	endedSums sums
}

// taskFile is the metrics file of a running task.
type taskFile struct {
	role string
	// last caches the last successful read, because the file may be deleted before End is called.
	last map[string]*dto.MetricFamily
}

// NewTasks returns an empty aggregator.
func NewTasks() *Tasks {
	return &Tasks{running: make(map[string]*taskFile), endedSums: make(sums)}
}

// Begin registers a task that records its metrics to path.
func (t *Tasks) Begin(path, role string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running[path] = &taskFile{role: role}
}

// End folds the final metrics of a task into the totals. Its file may be deleted afterward.
func (t *Tasks) End(path string) {
	last := readFamilies(path)
	t.mu.Lock()
	defer t.mu.Unlock()
	task := t.running[path]
	if task == nil {
		return
	}
	delete(t.running, path)
	if last == nil {
		last = task.last
	}
	t.endedSums.add(last, task.role, false)
	t.endedSums.evict(maxEnded)
}

// Gather implements prometheus.Gatherer.
func (t *Tasks) Gather() ([]*dto.MetricFamily, error) {
	t.mu.Lock()
	total := t.endedSums.clone()
	running := maps.Clone(t.running)
	t.mu.Unlock()
	for path, task := range running {
		now := readFamilies(path)
		t.mu.Lock()
		if now != nil {
			task.last = now
		}
		now = task.last
		t.mu.Unlock()
		total.add(now, task.role, true)
	}
	return total.families(), nil
}

// readFamilies returns the metric families in a file by name, or nil if the file does not exist yet. Only Weir writes
// these files, so a corrupt one is treated as missing.
func readFamilies(path string) map[string]*dto.MetricFamily {
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close() // read-only
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(file)
	if err != nil {
		return nil
	}
	return families
}

// sums holds aggregated series, keyed by name and labels.
type sums map[string]*sum

type sum struct {
	name, help string
	kind       dto.MetricType
	metric     *dto.Metric
	// updated is the logical time of the last addition, for eviction.
	updated int
}

// add adds the series of a task with the given role. Gauges are skipped unless the task is running.
func (s sums) add(families map[string]*dto.MetricFamily, role string, running bool) {
	clock := 0
	for _, other := range s {
		clock = max(clock, other.updated+1)
	}
	for _, family := range families {
		if family.GetType() == dto.MetricType_GAUGE && !running {
			continue
		}
		for _, metric := range family.GetMetric() {
			labels := append(slices.Clone(metric.GetLabel()), &dto.LabelPair{Name: proto.String("role"), Value: &role})
			slices.SortFunc(labels, func(a, b *dto.LabelPair) int { return cmp.Compare(a.GetName(), b.GetName()) })
			key := family.GetName()
			for _, label := range labels {
				key += "\x00" + label.GetName() + "\x00" + label.GetValue()
			}
			if total := s[key]; total != nil {
				if strings.HasSuffix(family.GetName(), maxGaugeSuffix) && metric.Gauge != nil {
					total.metric.Gauge.Value = proto.Float64(max(total.metric.Gauge.GetValue(), metric.Gauge.GetValue()))
				} else {
					addMetric(total.metric, metric)
				}
				total.updated = clock
				continue
			}
			first := proto.CloneOf(metric)
			first.Label = labels
			s[key] = &sum{name: family.GetName(), help: family.GetHelp(), kind: family.GetType(), metric: first, updated: clock}
		}
	}
}

// addMetric adds a value to total, which has the same name and labels.
func addMetric(total, value *dto.Metric) {
	switch {
	case total.Counter != nil && value.Counter != nil:
		total.Counter.Value = proto.Float64(total.Counter.GetValue() + value.Counter.GetValue())
	case total.Gauge != nil && value.Gauge != nil:
		total.Gauge.Value = proto.Float64(total.Gauge.GetValue() + value.Gauge.GetValue())
	case total.Histogram != nil && value.Histogram != nil:
		to, from := total.Histogram, value.Histogram
		if len(to.Bucket) != len(from.Bucket) {
			return // The buckets differ between releases, so these observations are dropped.
		}
		to.SampleCount = proto.Uint64(to.GetSampleCount() + from.GetSampleCount())
		to.SampleSum = proto.Float64(to.GetSampleSum() + from.GetSampleSum())
		for i, bucket := range to.Bucket {
			bucket.CumulativeCount = proto.Uint64(bucket.GetCumulativeCount() + from.Bucket[i].GetCumulativeCount())
		}
	}
}

// evict drops the least recently updated series beyond limit.
func (s sums) evict(limit int) {
	if len(s) <= limit {
		return
	}
	keys := slices.SortedFunc(maps.Keys(s), func(a, b string) int {
		return cmp.Or(cmp.Compare(s[a].updated, s[b].updated), strings.Compare(a, b))
	})
	for _, key := range keys[:len(s)-limit] {
		delete(s, key)
	}
}

func (s sums) clone() sums {
	clone := make(sums, len(s))
	for key, total := range s {
		copied := *total
		copied.metric = proto.CloneOf(total.metric)
		clone[key] = &copied
	}
	return clone
}

// families returns the series as Prometheus metric families, sorted by name and labels.
func (s sums) families() []*dto.MetricFamily {
	var families []*dto.MetricFamily
	for _, key := range slices.Sorted(maps.Keys(s)) {
		total := s[key]
		if n := len(families); n == 0 || families[n-1].GetName() != total.name {
			families = append(families, &dto.MetricFamily{Name: &total.name, Help: &total.help, Type: &total.kind})
		}
		family := families[len(families)-1]
		family.Metric = append(family.Metric, total.metric)
	}
	return families
}

// NewTaskRegistry returns a registry for Record, with the task's CPU and memory usage. All of its metrics can be summed
// over tasks, as Tasks does.
func NewTaskRegistry() *prometheus.Registry {
	registry := prometheus.NewRegistry()
	factory := promauto.With(registry)
	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "weir_task_cpu_seconds_total", Help: "CPU time used by Weir's built-in tasks.",
	}, cpuSeconds)
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "weir_task_memory_bytes", Help: "Memory held by Weir's built-in tasks, excluding memory returned to the operating system.",
	}, memoryBytes)
	return registry
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		return 0 // Getrusage fails only for invalid arguments.
	}
	return (time.Duration(usage.Utime.Nano()) + time.Duration(usage.Stime.Nano())).Seconds()
}

func memoryBytes() float64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return float64(samples[0].Value.Uint64() - samples[1].Value.Uint64())
}
