package gateway

import (
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/front"
)

// metrics describes the requests to a gateway across all models. Serving processes export the per-model metrics.
type metrics struct {
	responses *prometheus.CounterVec
	succeeded prometheus.Counter // cached counter for status 200
	seconds   prometheus.Histogram
	shed      *prometheus.CounterVec

	mu         sync.Mutex // guards shedSeries
	shedSeries map[shedKey]prometheus.Counter
}

type shedKey struct {
	name    string
	version uint64
}

// maxShedSeries is the number of versions whose shed requests have their own series. Others share one (Z5).
const maxShedSeries = 100

func newMetrics(registry prometheus.Registerer, l *load) *metrics {
	factory := promauto.With(registry) // A nil registry registers nothing.
	m := &metrics{
		responses: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "weir_gateway_answers_total", Help: "Requests handled by the node's gateway, by HTTP status (also for gRPC).",
		}, []string{"code"}),
		seconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name:    "weir_gateway_answer_seconds",
			Help:    "Latency of prediction requests at the gateway, from receipt to response. Rejected requests are excluded.",
			Buckets: prometheus.ExponentialBuckets(0.00025, 2, 17),
		}),
		shed: front.NewRequestCounter(registry), shedSeries: make(map[shedKey]prometheus.Counter),
	}
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "weir_gateway_waiting_requests", Help: "Requests waiting for a replica of their model.",
	}, l.waiting)
	m.succeeded = m.responses.WithLabelValues(strconv.Itoa(http.StatusOK))
	return m
}

// recordShed counts a request that was rejected on behalf of a serving process.
func (m *metrics) recordShed(r *protocol.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := shedKey{r.Deployment, r.Version.GetVersion()}
	code := strconv.Itoa(http.StatusTooManyRequests)
	series := m.shedSeries[key]
	switch {
	case series != nil:
	case len(m.shedSeries) < maxShedSeries:
		series = m.shed.WithLabelValues(key.name, strconv.FormatUint(key.version, 10), code)
		m.shedSeries[key] = series
	default:
		series = m.shed.WithLabelValues("other", "", code)
	}
	series.Inc()
}

// record counts a response.
func (m *metrics) record(r *protocol.Request, a *protocol.Answer, elapsed time.Duration) {
	if a.Code != http.StatusOK {
		m.responses.WithLabelValues(strconv.Itoa(a.Code)).Inc()
		return
	}
	m.succeeded.Inc()
	if r.IsPrediction() {
		m.seconds.Observe(elapsed.Seconds())
	}
}
