package telemetry

import (
	"runtime/metrics"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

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
