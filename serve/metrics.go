package serve

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model/drift"
	"github.com/weir-ml/weir/serve/front"
)

// metrics holds the Prometheus series of the process. To bound cardinality, label values come only from known models,
// never from requests. The busiest versions have their own series and all others share one, because a process may serve
// 100,000 versions (Z5).
type metrics struct {
	requests      *prometheus.CounterVec
	seconds       *prometheus.HistogramVec
	waitSeconds   *prometheus.HistogramVec
	scores        *prometheus.HistogramVec
	records       *prometheus.CounterVec
	numericValues *prometheus.CounterVec
	missing       *prometheus.CounterVec
	categories    *prometheus.CounterVec
	unknown       *prometheus.CounterVec
	drift         *prometheus.GaugeVec
	measures      *prometheus.SummaryVec
	configs       measureConfigs

	notFound *series // for requests whose model was not found
	other    *series // shared by the versions without their own series

	mu        sync.Mutex // guards dedicated and other
	dedicated map[seriesKey]*series
}

// seriesKey identifies the series of one version.
type seriesKey struct {
	name    string
	version uint64
}

// series holds the Prometheus series for one pair of model and version labels.
type series struct {
	metrics        *metrics
	model, version string
	succeeded      prometheus.Counter
	seconds        prometheus.Observer
	waitSeconds    prometheus.Observer
	scores         prometheus.Observer
	records        prometheus.Counter
	numericValues  prometheus.Counter
	missing        prometheus.Counter
	categories     prometheus.Counter
	unknown        prometheus.Counter
	// recentRequests counts requests since the last ranking.
	recentRequests atomic.Uint64
}

const (
	// maxDedicatedSeries is the number of versions that have their own series.
	maxDedicatedSeries = 100
	// otherModels is the model label of the shared series.
	otherModels = "other"
)

func newMetrics(registry prometheus.Registerer, p *Process) *metrics {
	factory := promauto.With(registry)
	gauge := func(name, help string, value func() float64) {
		factory.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	gauge("weir_inference_requests_in_progress", "Prediction requests being computed.", func() float64 {
		running, _ := p.batcher.load()
		return float64(running)
	})
	gauge("weir_inference_requests_waiting", "Prediction requests waiting for a CPU.", func() float64 {
		_, waiting := p.batcher.load()
		return float64(waiting)
	})
	gauge("weir_inference_models", "Model versions in memory.", func() float64 {
		versions, _ := p.cache.size()
		return float64(versions)
	})
	gauge("weir_inference_models_bytes", "Memory used by loaded model versions.", func() float64 {
		_, bytes := p.cache.size()
		return float64(bytes)
	})
	counter := func(name, help string) *prometheus.CounterVec {
		return factory.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{"model", "version"})
	}
	histogram := func(name, help string, buckets ...float64) *prometheus.HistogramVec {
		return factory.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, []string{"model", "version"})
	}
	m := &metrics{
		dedicated: make(map[seriesKey]*series),
		requests:  front.NewRequestCounter(registry),
		seconds: histogram("weir_inference_seconds", "Latency from receiving a request until its prediction is ready to send.",
			.0005, .001, .0025, .005, .01, .025, .05, .1, .25, 1, 10),
		waitSeconds: histogram("weir_inference_wait_seconds", "Time that prediction requests waited for a CPU.", .0001, .001, .01, .1, 1),
		scores: histogram("weir_inference_scores",
			"Model scores. Binary classification: the probability of the second class. Multiclass: the highest "+
				"probability. Regression: the distance from the training mean, in standard deviations.",
			scoreEdges[:]...),
		records:       counter("weir_inference_records_total", "Records for which predictions were computed."),
		numericValues: counter("weir_inference_number_values_total", "Numeric input values in prediction requests."),
		missing:       counter("weir_inference_missing_values_total", "Missing numeric input values in prediction requests."),
		categories:    counter("weir_inference_category_values_total", "Categorical input values in prediction requests."),
		unknown:       counter("weir_inference_unknown_values_total", "Categorical input values that the model did not see in training."),
	}
	m.drift = factory.NewGaugeVec(prometheus.GaugeOpts{
		Name: "weir_inference_drift",
		Help: "Drift (PSI) between recent traffic (the last few hours) and the training data, " +
			"for the input with the most drift and for the predictions. A value above 0.25 indicates drift.",
	}, []string{"model", "version", "of"})
	m.measures = factory.NewSummaryVec(prometheus.SummaryOpts{
		Name: "weir_inference_metric", Help: "Values of a deployment's custom metric formulas. Divide _sum by _count for the mean.",
	}, []string{"model", "version", "metric"})
	m.notFound = &series{metrics: m}
	return m
}

// newSeries creates the series with the given labels. They are exported from then on.
func (m *metrics) newSeries(model, version string) *series {
	return &series{
		metrics: m, model: model, version: version,
		succeeded: m.requests.WithLabelValues(model, version, "200"),
		seconds:   m.seconds.WithLabelValues(model, version), waitSeconds: m.waitSeconds.WithLabelValues(model, version),
		scores: m.scores.WithLabelValues(model, version), records: m.records.WithLabelValues(model, version),
		numericValues: m.numericValues.WithLabelValues(model, version), missing: m.missing.WithLabelValues(model, version),
		categories: m.categories.WithLabelValues(model, version), unknown: m.unknown.WithLabelValues(model, version),
	}
}

// remove deletes the series from all metrics.
func (s *series) remove() {
	labels := prometheus.Labels{"model": s.model, "version": s.version}
	for _, vector := range []interface {
		DeletePartialMatch(labels prometheus.Labels) int
	}{
		s.metrics.requests, s.metrics.seconds, s.metrics.waitSeconds, s.metrics.scores, s.metrics.records, s.metrics.numericValues, s.metrics.missing,
		s.metrics.categories, s.metrics.unknown, s.metrics.drift, s.metrics.measures,
	} {
		vector.DeletePartialMatch(labels)
	}
}

// seriesOf returns the series of a version: its own if it has one or the limit is not reached, otherwise the shared
// one.
func (m *metrics) seriesOf(name string, version uint64) *series {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := seriesKey{name, version}
	if s := m.dedicated[key]; s != nil {
		return s
	}
	if len(m.dedicated) < maxDedicatedSeries {
		s := m.newSeries(name, strconv.FormatUint(version, 10))
		m.dedicated[key] = s
		return s
	}
	if m.other == nil {
		m.other = m.newSeries(otherModels, "")
	}
	return m.other
}

// rank reassigns the dedicated series. A version that has no dedicated series replaces a version that had fewer than half
// as many requests since the last call.
func (m *metrics) rank(stats func() []*versionStats) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.other == nil {
		return
	}
	quiet := make([]seriesKey, 0, len(m.dedicated))
	recent := make(map[seriesKey]uint64, len(m.dedicated))
	for key, s := range m.dedicated {
		quiet = append(quiet, key)
		recent[key] = s.recentRequests.Swap(0)
	}
	slices.SortFunc(quiet, func(a, b seriesKey) int { return cmp.Compare(recent[a], recent[b]) })
	busy := stats()
	requests := make(map[*versionStats]uint64, len(busy))
	busy = slices.DeleteFunc(busy, func(a *versionStats) bool {
		requests[a] = a.recentRequests.Swap(0)
		return requests[a] == 0 || a.series.Load() != m.other
	})
	slices.SortFunc(busy, func(a, b *versionStats) int { return cmp.Compare(requests[b], requests[a]) })
	for i, a := range busy {
		if i == len(quiet) || requests[a] <= 2*recent[quiet[i]] {
			break
		}
		m.dedicated[quiet[i]].remove()
		delete(m.dedicated, quiet[i])
		s := m.newSeries(a.name, strconv.FormatUint(a.version, 10))
		m.dedicated[seriesKey{a.name, a.version}] = s
		a.series.Store(s)
	}
	// Move the versions that lost their series to the shared one.
	for _, a := range stats() {
		if s := a.series.Load(); s != m.other && m.dedicated[seriesKey{a.name, a.version}] != s {
			a.series.Store(m.other)
		}
	}
}

// updateDrift sets the drift gauges. It runs periodically, because computing drift per request would be too slow.
func (m *metrics) updateDrift(stats []*versionStats) {
	for _, a := range stats {
		s := a.series.Load()
		if s.model == otherModels {
			continue
		}
		if a.model.schema != nil {
			a.mu.Lock()
			report := a.driftReport(time.Now())
			a.mu.Unlock()
			set := func(of string, psi float64, isMeasured bool) {
				if psi > 0 || (isMeasured && report.Records >= drift.MinRecords) {
					m.drift.WithLabelValues(s.model, s.version, of).Set(psi)
				} else { // 0 would mean that there is no drift.
					m.drift.DeleteLabelValues(s.model, s.version, of)
				}
			}
			maxPSI := 0.0
			if len(report.DriftedInputs) > 0 {
				maxPSI = report.DriftedInputs[0].PSI
			}
			set("inputs", maxPSI, report.Measured > 0)
			set("predictions", report.PredictionDrift, report.MeasuredOutputs)
		}
	}
}

// codeOf returns the HTTP status for a request's error.
func codeOf(err error) int {
	if err == nil {
		return http.StatusOK
	}
	var rejection *protocol.StatusError
	switch {
	case errors.As(err, &rejection):
		return rejection.Code
	case errors.Is(err, context.Canceled):
		return protocol.CodeClientGone
	case errors.Is(err, context.DeadlineExceeded):
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}

// count counts a request by its HTTP status.
func (s *series) count(code int) {
	if code == http.StatusOK {
		s.succeeded.Inc()
		return
	}
	s.metrics.requests.WithLabelValues(s.model, s.version, strconv.Itoa(code)).Inc()
}
