package profiler

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	lostDesc = prometheus.NewDesc("weir_training_lost_ratio",
		"Fraction of the last 15 seconds in which the workers of a training job did not compute, with the main cause. Reported by the leader only.",
		[]string{"run", "step", "cause"}, nil)
	phaseDesc = prometheus.NewDesc("weir_training_phase_ratio",
		"Fraction of the last 15 seconds that a worker or parameter server spent in a phase. Reported by the leader only.",
		[]string{"run", "step", "process", "node", "phase"}, nil)
	bytesDesc = prometheus.NewDesc("weir_training_bytes_per_second",
		"Gradients and parameters that a worker or parameter server sent or received in the last 15 seconds. Reported by the leader only.",
		[]string{"run", "step", "process", "node", "direction"}, nil)
)

// Describe sends the descriptions of the metrics that Collect sends.
func Describe(descriptions chan<- *prometheus.Desc) {
	descriptions <- lostDesc
	descriptions <- phaseDesc
	descriptions <- bytesDesc
}

// Collect sends the recent timing of the running training jobs.
func (p *Profiler) Collect(ch chan<- prometheus.Metric) {
	for _, metric := range p.metrics() {
		ch <- metric
	}
}

func (p *Profiler) metrics() (all []prometheus.Metric) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, j := range p.jobs {
		if j.members == nil {
			continue
		}
		run, step, _ := strings.Cut(id, "/")
		gauge := func(d *prometheus.Desc, value float64, labels ...string) {
			all = append(all, prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, append([]string{run, step}, labels...)...))
		}
		r := j.profile.Recent(j.settings).Response()
		if r.Verdict != nil {
			gauge(lostDesc, r.Verdict.Lost, r.Verdict.Cause)
		}
		for _, process := range r.Processes {
			var total float64
			for _, seconds := range process.Seconds {
				total += seconds
			}
			for phase, seconds := range process.Seconds {
				gauge(phaseDesc, seconds/total, process.Name, process.Node, phase)
			}
			if total > 0 {
				gauge(bytesDesc, float64(process.SentBytes)/total, process.Name, process.Node, "sent")
				gauge(bytesDesc, float64(process.ReceivedBytes)/total, process.Name, process.Node, "received")
			}
		}
	}
	return all
}
