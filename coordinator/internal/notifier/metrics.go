package notifier

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/workflow/notify"
)

var (
	pendingDesc = prometheus.NewDesc("weir_notifications_pending",
		"Notifications that await delivery. Reported by the leader only.", []string{"destination"}, nil)
	lagDesc = prometheus.NewDesc("weir_notification_lag_seconds",
		"Age of the oldest pending notification. Reported by the leader only.", []string{"destination"}, nil)
	totalDesc = prometheus.NewDesc("weir_notifications_total",
		"Notifications that were delivered, failed or dropped. The destination is empty if it no longer existed. Reported by the leader only.",
		[]string{"destination", "state"}, nil)
)

// Describe sends the descriptions of the metrics that Collect sends.
func Describe(descriptions chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{pendingDesc, lagDesc, totalDesc} {
		descriptions <- d
	}
}

// Collect sends the metrics of all destinations. The counters are replicated, so the next leader continues them.
func Collect(ch chan<- prometheus.Metric, t *leader.Term) {
	var destinations []*weirv1.Destination
	var unroutable uint64
	lag := make(map[string]time.Duration)
	t.View(func(m *state.Machine) {
		destinations, unroutable = m.Outboxes().Destinations(), m.Outboxes().NumUnroutable()
		for _, s := range m.Outboxes().Statuses() {
			if s.Oldest != nil {
				lag[s.Destination] = time.Since(s.Oldest.Time.AsTime())
			}
		}
	})
	ch <- prometheus.MustNewConstMetric(totalDesc, prometheus.CounterValue, float64(unroutable), "", notify.Dropped)
	for _, d := range destinations {
		ch <- prometheus.MustNewConstMetric(pendingDesc, prometheus.GaugeValue, float64(d.Pending), d.Name)
		ch <- prometheus.MustNewConstMetric(lagDesc, prometheus.GaugeValue, lag[d.Name].Seconds(), d.Name)
		for state, count := range map[string]uint64{notify.Delivered: d.Delivered, notify.Failed: d.Failed, notify.Dropped: d.Dropped} {
			ch <- prometheus.MustNewConstMetric(totalDesc, prometheus.CounterValue, float64(count), d.Name, state)
		}
	}
}
