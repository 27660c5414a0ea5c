package paramserver

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/weir-ml/weir/training/shard"
)

// pushSampleInterval is the number of pushes per timed push, because reading the clock costs as much as adding a small
// gradient. It is prime, so that the samples cover all partitions and replicas.
const pushSampleInterval = 17

// metrics holds the server's Prometheus metrics.
type metrics struct {
	pushSeconds     prometheus.Histogram
	pushBytes       prometheus.Counter
	versions        prometheus.Counter
	skipped         prometheus.Counter
	refused         prometheus.Counter
	checkpointWrite prometheus.Histogram
}

func newMetrics(registry prometheus.Registerer) *metrics {
	factory := promauto.With(registry)
	return &metrics{
		pushSeconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name:    "weir_ps_push_seconds",
			Help:    "Time to receive and accumulate a gradient, sampled once per 17 pushes. The last push of a training step includes the optimizer update.",
			Buckets: []float64{.00001, .0001, .001, .01, .1, 1},
		}),
		pushBytes: factory.NewCounter(prometheus.CounterOpts{
			Name: "weir_ps_push_bytes_total", Help: "Bytes of gradients received by parameter servers.",
		}),
		versions: factory.NewCounter(prometheus.CounterOpts{
			Name: "weir_ps_versions_total", Help: "Parameter updates published, counted per partition.",
		}),
		skipped: factory.NewCounter(prometheus.CounterOpts{
			Name: "weir_ps_skipped_steps_total", Help: "Training steps skipped because the gradient was not finite. Counted by partition 0.",
		}),
		refused: factory.NewCounter(prometheus.CounterOpts{
			Name: "weir_ps_refused_frames_total", Help: "Frames rejected because the worker had a stale assignment.",
		}),
		checkpointWrite: factory.NewHistogram(prometheus.HistogramOpts{
			Name: "weir_ps_checkpoint_write_seconds", Help: "Time to write a partition to the blob store, including failed attempts.",
			Buckets: []float64{.01, .1, 1, 10, 60, 300},
		}),
	}
}

// registerTableGauges registers gauges for the size of this server's embedding tables.
func (s *host) registerTableGauges(registry prometheus.Registerer) {
	sum := func(value func(shard.TableSize) float64) func() float64 {
		return func() float64 {
			total := 0.0
			if g := s.gang.Load(); g != nil {
				for _, p := range g.partitions {
					for _, size := range p.tableSizes() {
						total += value(size)
					}
				}
			}
			return total
		}
	}
	factory := promauto.With(registry)
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "weir_ps_table_rows", Help: "Embedding table rows on parameter servers.",
	}, sum(func(t shard.TableSize) float64 { return float64(t.Rows) }))
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "weir_ps_table_bytes",
		Help: "Size of embedding tables that counts against the table.memory limit: rows, the index, and keys not yet admitted by admit_after.",
	}, sum(func(t shard.TableSize) float64 { return float64(t.Bytes) }))
}
