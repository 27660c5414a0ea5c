// Package metrics defines the Prometheus counters and histograms that a coordinator updates as events happen. Gauges
// that are computed from the replicated state at scrape time are in package coordinator.
package metrics

import (
	"path"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
	"google.golang.org/grpc/status"
)

// Metrics holds a coordinator's event-driven metrics. Only the leader commits, so a sum over all coordinators counts
// each event once.
type Metrics struct {
	ApplySeconds    prometheus.Histogram
	requestSeconds  *prometheus.HistogramVec
	runsEnded       *prometheus.CounterVec
	tasksLost       *prometheus.CounterVec
	NodesLost       prometheus.Counter
	Checkpoints     prometheus.Counter
	CheckpointBytes *prometheus.CounterVec
	PassSeconds     prometheus.Histogram
	waitingGangs    *prometheus.GaugeVec
	preemptions     prometheus.Counter
}

// New registers the series with registry, which may be nil.
func New(registry prometheus.Registerer) *Metrics {
	factory := promauto.With(registry)
	m := &Metrics{
		ApplySeconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name: "weir_raft_apply_seconds", Help: "Time from proposing an entry until it was committed and applied.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5},
		}),
		requestSeconds: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name: "weir_api_request_seconds", Help: "Latency of API requests from users and programs, by method and gRPC code.",
			Buckets: []float64{.001, .01, .1, 1, 10},
		}, []string{"method", "code"}),
		runsEnded: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "weir_runs_ended_total", Help: "Finished runs, by final state.",
		}, []string{"state"}),
		tasksLost: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "weir_tasks_lost_total", Help: "Tasks that exited unexpectedly. Each is replaced until its step exhausts its restart budget.",
		}, []string{"role", "reason"}),
		NodesLost: factory.NewCounter(prometheus.CounterOpts{
			Name: "weir_nodes_lost_total", Help: "Nodes declared lost because they missed heartbeats for longer than their lease.",
		}),
		Checkpoints: factory.NewCounter(prometheus.CounterOpts{
			Name: "weir_checkpoints_total", Help: "Committed checkpoints.",
		}),
		CheckpointBytes: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "weir_checkpoint_bytes_total", Help: "Size of committed checkpoints: the full state (raw) and the bytes written to the store (stored).",
		}, []string{"kind"}),
		PassSeconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name: "weir_queue_pass_seconds", Help: "Duration of one scheduler pass over the queue.",
			Buckets: []float64{.001, .01, .05, .25, 1},
		}),
		waitingGangs: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "weir_queue_gangs", Help: "Gangs waiting for nodes, by cause. Nonzero only on the leader.",
		}, []string{"cause"}),
		preemptions: factory.NewCounter(prometheus.CounterOpts{
			Name: "weir_preemptions_total", Help: "Steps and spare workers that were preempted.",
		}),
	}
	m.SetWaitingGangs(nil)
	// Initialize the series to zero, or Prometheus's increase() would miss their first event.
	for _, s := range []weirv1.RunState{
		weirv1.RunState_RUN_STATE_SUCCEEDED, weirv1.RunState_RUN_STATE_FAILED, weirv1.RunState_RUN_STATE_CANCELLED,
	} {
		m.runsEnded.WithLabelValues(Label(s.String(), "RUN_STATE_"))
	}
	for _, role := range []weirv1.Role{
		weirv1.Role_ROLE_WORKER, weirv1.Role_ROLE_PS, weirv1.Role_ROLE_SERVE, weirv1.Role_ROLE_COMMAND,
	} {
		for _, reason := range []string{reasonMemory, reasonKilled, reasonFailed, reasonVanished} {
			m.tasksLost.WithLabelValues(taskid.RoleName(role), reason)
		}
	}
	return m
}

// CountEvents counts the events of a committed entry.
func (m *Metrics) CountEvents(events []state.RunEvent) {
	for _, event := range events {
		if event.Ended != 0 {
			m.runsEnded.WithLabelValues(Label(event.Ended.String(), "RUN_STATE_")).Inc()
		}
		if event.Event.Kind == weirv1.EventKind_EVENT_KIND_PREEMPTED {
			m.preemptions.Inc()
		}
		if event.Event.Kind != weirv1.EventKind_EVENT_KIND_TASK_LOST {
			continue
		}
		if id, err := taskid.Parse(event.Event.TaskId); err == nil {
			m.tasksLost.WithLabelValues(taskid.RoleName(id.Role), lossReason(event.Event.Exit)).Inc()
		}
	}
}

// SetWaitingGangs updates the queue gauges from the complete list of waiting gangs.
func (m *Metrics) SetWaitingGangs(waiting []schedule.Waiting) {
	counts := make([]int, len(weirv1.WaitCause_name))
	for i := range waiting {
		counts[waiting[i].Cause]++
	}
	for cause := 1; cause < len(counts); cause++ {
		m.waitingGangs.WithLabelValues(Label(weirv1.WaitCause(cause).String(), "WAIT_CAUSE_")).Set(float64(counts[cause]))
	}
}

// ObserveRequest records the latency of an admitted API call.
func (m *Metrics) ObserveRequest(method string, start time.Time, err error) {
	m.requestSeconds.WithLabelValues(path.Base(method), status.Code(err).String()).Observe(time.Since(start).Seconds())
}

// Values of the reason label of lost tasks.
const (
	reasonMemory   = "out_of_memory"
	reasonKilled   = "killed"
	reasonFailed   = "failed"
	reasonVanished = "vanished" // lost with its node, or no exit status
)

func lossReason(exit *weirv1.Exit) string {
	switch {
	case exit.GetOutOfMemory():
		return reasonMemory
	case exit.GetSignal() != "":
		return reasonKilled
	case exit.GetCode() != 0:
		return reasonFailed
	}
	return reasonVanished
}

// Label converts the name of a protobuf enum value to a label value.
func Label(constant, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(constant, prefix))
}
