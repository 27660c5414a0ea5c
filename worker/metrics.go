package worker

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/weir-ml/weir/job/ledger"
	"github.com/weir-ml/weir/paramserver"
)

// metrics are the worker's Prometheus counters. Comparing compute and exchange time shows whether workers or parameter
// servers are the bottleneck.
type metrics struct {
	steps, examples                 prometheus.Counter
	computeSeconds, exchangeSeconds prometheus.Counter
	lost, speculated, residuals     prometheus.Counter
	time                            [ledger.NumParts]prometheus.Counter
}

func newMetrics(registry prometheus.Registerer) *metrics {
	factory := promauto.With(registry)
	counter := func(name, help string) prometheus.Counter {
		return factory.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	split := factory.NewCounterVec(prometheus.CounterOpts{
		Name: "weir_worker_training_seconds_total",
		Help: "Wall time of training jobs by activity: productive, repeated, waiting, checkpoint or recovery. Reported by the worker that runs replica 0.",
	}, []string{"part"})
	m := &metrics{
		steps:           counter("weir_worker_steps_total", "Training steps computed by workers, including repeated steps."),
		examples:        counter("weir_worker_examples_total", "Training examples processed."),
		lost:            counter("weir_worker_lost_updates_total", "Updates lost when all partitions were restored from a checkpoint, in modes ssp and async."),
		speculated:      counter("weir_worker_doubled_replicas_total", "Gradients recomputed speculatively because their worker was a straggler."),
		residuals:       counter("weir_worker_lost_residuals_total", "Replicas that restarted without their topk gradient residuals."),
		computeSeconds:  counter("weir_worker_compute_seconds_total", "Time that workers spent computing gradients."),
		exchangeSeconds: counter("weir_worker_exchange_seconds_total", "Time that workers spent waiting for updated parameters."),
	}
	for part := range ledger.NumParts {
		m.time[part] = split.WithLabelValues(part.String())
	}
	return m
}

// observeStep counts a training step with its compute and exchange times.
func (m *metrics) observeStep(contributions []paramserver.Contribution, compute, exchange time.Duration) {
	records := 0
	for i := range contributions {
		records += contributions[i].Records
	}
	m.steps.Inc()
	m.examples.Add(float64(records))
	m.computeSeconds.Add(compute.Seconds())
	m.exchangeSeconds.Add(exchange.Seconds())
}
