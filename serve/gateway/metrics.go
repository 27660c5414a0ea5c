package gateway

import (
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/weir-ml/weir/internal/serve/mux"
)

// metrics are what callers of a gateway see, whichever model they ask. Processes have the figures of each model.
type metrics struct {
	answers *prometheus.CounterVec
	right   prometheus.Counter // that of the usual code
	seconds prometheus.Histogram
}

func newMetrics(registry prometheus.Registerer, l *load) *metrics {
	factory := promauto.With(registry) // nil registers nothing
	m := &metrics{
		answers: factory.NewCounterVec(prometheus.CounterOpts{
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
	m.right = m.answers.WithLabelValues(strconv.Itoa(http.StatusOK))
	return m
}

// note counts an answer.
func (m *metrics) note(r *mux.Request, a *mux.Answer, took time.Duration) {
	if a.Code != http.StatusOK {
		m.answers.WithLabelValues(strconv.Itoa(a.Code)).Inc()
		return
	}
	m.right.Inc()
	if r.IsPrediction() {
		m.seconds.Observe(took.Seconds())
	}
}
