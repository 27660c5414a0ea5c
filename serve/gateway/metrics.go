package gateway

import (
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/weir-ml/weir/internal/serve/mux"
)

// metrics describes the requests to a gateway across all models. Serving processes export the per-model metrics.
type metrics struct {
	responses *prometheus.CounterVec
	succeeded prometheus.Counter // cached counter for status 200
	seconds   prometheus.Histogram
}

func newMetrics(registry prometheus.Registerer, l *load) *metrics {
	factory := promauto.With(registry) // A nil registry registers nothing.
	m := &metrics{
		responses: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "weir_gateway_answers_total", Help: "Requests handled by the node's gateway, by HTTP status (also for gRPC).",
		}, []string{"code"}),
		seconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name: "weir_gateway_answer_seconds", Help: "Latency of prediction requests at the gateway, from receipt to response. Rejected requests are excluded.",
			Buckets: prometheus.ExponentialBuckets(0.00025, 2, 17),
		}),
	}
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "weir_gateway_waiting_requests", Help: "Requests waiting for a replica of their model.",
	}, l.waiting)
	m.succeeded = m.responses.WithLabelValues(strconv.Itoa(http.StatusOK))
	return m
}

// record counts a response.
func (m *metrics) record(r *mux.Request, a *mux.Answer, elapsed time.Duration) {
	if a.Code != http.StatusOK {
		m.responses.WithLabelValues(strconv.Itoa(a.Code)).Inc()
		return
	}
	m.succeeded.Inc()
	if r.IsPrediction() {
		m.seconds.Observe(elapsed.Seconds())
	}
}
