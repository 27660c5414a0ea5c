package coordinator

import (
	"errors"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/metrics"
	"github.com/weir-ml/weir/coordinator/internal/divergence"
	"github.com/weir-ml/weir/coordinator/internal/notifier"
	"github.com/weir-ml/weir/coordinator/internal/profiler"
	"github.com/weir-ml/weir/internal/health"
	"github.com/weir-ml/weir/internal/telemetry"
	"github.com/weir-ml/weir/state"
)

// These metrics are computed from the state at scrape time.
var (
	isLeaderDesc = prometheus.NewDesc("weir_raft_is_leader", "1 if this coordinator is the leader, otherwise 0.", nil, nil)
	runsDesc     = prometheus.NewDesc("weir_runs", "Unfinished runs. Reported by the leader only.", []string{"state"}, nil)
	stepsDesc    = prometheus.NewDesc("weir_steps",
		"Steps of unfinished runs; queued steps are waiting for node capacity. Reported by the leader only.", []string{"state"}, nil)
	nodesDesc           = prometheus.NewDesc("weir_nodes", "Nodes that have joined the cluster. Reported by the leader only.", []string{"state"}, nil)
	desiredReplicasDesc = prometheus.NewDesc("weir_deployment_replicas_wanted",
		"Desired replicas of a deployment. With more than 1000 deployments, only those with missing "+
			"replicas are listed. Reported by the leader only.", []string{"deployment"}, nil)
	readyReplicasDesc = prometheus.NewDesc("weir_deployment_replicas_ready",
		"Replicas of a deployment that have the model loaded. Reported by the leader only.", []string{"deployment"}, nil)
	logWritableDesc = prometheus.NewDesc("weir_coordinator_log_writable",
		"0 while this coordinator cannot write its Raft log and commit changes, for example because its disk is full; otherwise 1.", nil, nil)
	archiveLagDesc = prometheus.NewDesc("weir_log_archive_lag_seconds",
		"Age of the oldest committed change that is not in the blob store yet, which a restore would lose. Reported by the leader only.", nil, nil)
	alarmDesc = prometheus.NewDesc("weir_alarm",
		"1 for each condition of the coordinators that needs an operator, with its remedy. Reported by the elected coordinator only.",
		[]string{"kind", "coordinator", "severity", "problem"}, nil)
	blockedTasksDesc = prometheus.NewDesc("weir_tasks_hindered",
		"Tasks that are blocked, for example because the blob store is full. Reported by the leader only.", nil, nil)
)

// stateCollector is a Prometheus collector for the replicated state. Only the leader exports the cluster-wide metrics,
// so that a sum over all coordinators counts each value once.
type stateCollector struct{ *Coordinator }

func (c stateCollector) Describe(descriptions chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		isLeaderDesc, runsDesc, stepsDesc, nodesDesc, desiredReplicasDesc, readyReplicasDesc, alarmDesc,
		logWritableDesc, archiveLagDesc, blockedTasksDesc, nodeFaultDesc, labelEventsDesc, availableGatewaysDesc, missingGatewayDesc, withheldGPUDesc,
	} {
		descriptions <- d
	}
	notifier.Describe(descriptions)
	profiler.Describe(descriptions)
}

func (c stateCollector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value int, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), labels...)
	}
	writable := 1
	if c.opened.Load() && c.node.DiskError() != nil {
		writable = 0
	}
	gauge(logWritableDesc, writable)
	for kind, a := range c.alarms.All {
		severity := "critical"
		if a.IsWarning {
			severity = "warning"
		}
		gauge(alarmDesc, 1, string(kind), a.Coordinator, severity, a.Text)
	}
	t := c.currentLeader()
	if t == nil {
		gauge(isLeaderDesc, 0)
		return
	}
	gauge(isLeaderDesc, 1)
	ch <- prometheus.MustNewConstMetric(archiveLagDesc, prometheus.GaugeValue, t.LogArchiveStatus().Lag.Seconds())
	var census state.Census
	c.store.View(func(m *state.Machine) { census = m.Census() })
	for _, s := range []weirv1.RunState{weirv1.RunState_RUN_STATE_PENDING, weirv1.RunState_RUN_STATE_RUNNING} {
		gauge(runsDesc, census.Runs[s], metrics.Label(s.String(), "RUN_STATE_"))
	}
	for _, s := range []weirv1.StepState{
		weirv1.StepState_STEP_STATE_WAITING, weirv1.StepState_STEP_STATE_QUEUED, weirv1.StepState_STEP_STATE_RUNNING,
	} {
		gauge(stepsDesc, census.Steps[s], metrics.Label(s.String(), "STEP_STATE_"))
	}
	gauge(nodesDesc, census.Connected, "connected")
	gauge(nodesDesc, census.Lost, "lost")
	collectNodeFaults(ch, census.Unhealthy)
	collectWithheldGPUs(ch, census.WithheldGPUs)
	collectGateways(ch, t.routing.Gateways())
	notifier.Collect(ch, t.Term)
	t.profiler.Collect(ch)
	gauge(blockedTasksDesc, len(t.blockedReasons.Current().Tasks))
	for name, s := range t.rollout.LabelStatuses() {
		collectLabels(ch, name, s)
	}
	for name, replicas := range t.routing.ReplicaCounts() {
		gauge(desiredReplicasDesc, replicas.Wanted, name)
		gauge(readyReplicasDesc, replicas.Ready, name)
	}
}

// Checks returns the readiness checks: the Raft log is open and its state has not diverged, its disk is writable, and a leader is known.
func (c *Coordinator) Checks() []telemetry.Check {
	running := func() error {
		if !c.opened.Load() {
			return errors.New("the Raft log is not open yet")
		}
		return nil
	}
	return []telemetry.Check{
		{Name: "log", Fails: func() error {
			if index := c.node.DivergedAt(); index != 0 {
				return errors.New(divergence.Problem(c.cfg.ID, index))
			}
			return running()
		}},
		{Name: "disk", Fails: func() error {
			if err := running(); err != nil {
				return err
			}
			return c.node.DiskError()
		}},
		{Name: "leader", Fails: func() error {
			if err := running(); err != nil {
				return err
			}
			if behind := c.behindArchive.Load(); behind != nil {
				return behind
			}
			if c.node.Leader() == "" {
				return errors.New("no leader is known")
			}
			// Heartbeats reach a restarted follower seconds before log entries do. A rolling restart must wait for the
			// entries.
			if c.node.Raft().CommitIndex() == 0 {
				return errors.New("the leader has not replicated its log to this coordinator yet")
			}
			return nil
		}},
	}
}

var labelEventsDesc = prometheus.NewDesc("weir_label_events_total",
	"Outcomes of the join of a deployment's logged requests with feedback. Reported by the leader only.", []string{"deployment", "event"}, nil)

func collectLabels(ch chan<- prometheus.Metric, deployment string, s *weirv1.LabelStatus) {
	for event, n := range map[string]uint64{
		"labeled_record": s.Records, "unlabeled_record": s.UnlabeledRecords, "lost_request": s.LostRequests,
		"request_without_id": s.RequestsWithoutId, "repeated_request": s.RepeatedRequests, "damaged_segment": s.DamagedSegments,
		"conflicting_request": s.ConflictingRequests,
		"matched":             s.Matched, "late": s.Late, "duplicate": s.Duplicate, "malformed": s.Malformed, "unmatched": s.Unmatched, "rejected": s.Rejected,
	} {
		ch <- prometheus.MustNewConstMetric(labelEventsDesc, prometheus.CounterValue, float64(n), deployment, event)
	}
}

var nodeFaultDesc = prometheus.NewDesc("weir_node_fault",
	"1 for each connected node that fails a health probe. Reported by the leader only.", []string{"node", "probe", "quarantined", "reason"}, nil)

func collectNodeFaults(ch chan<- prometheus.Metric, unhealthy []*weirv1.Node) {
	for _, node := range unhealthy {
		ch <- prometheus.MustNewConstMetric(nodeFaultDesc, prometheus.GaugeValue, 1,
			node.Name, node.Fault.Probe, strconv.FormatBool(node.Quarantined), node.Fault.Reason)
	}
}

var withheldGPUDesc = prometheus.NewDesc("weir_gpu_withheld",
	"1 for each withheld GPU of a connected node. Reported by the leader only.", []string{"node", "gpu", "reason"}, nil)

func collectWithheldGPUs(ch chan<- prometheus.Metric, byNode map[string][]*weirv1.WithheldGpu) {
	for node, gpus := range byNode {
		for _, gpu := range gpus {
			ch <- prometheus.MustNewConstMetric(withheldGPUDesc, prometheus.GaugeValue, 1, node, gpu.Id, gpu.Reason)
		}
	}
}

var (
	availableGatewaysDesc = prometheus.NewDesc("weir_gateways_available",
		"Gateways of connected nodes, except missing ones. Absent without deployments. Reported by the leader only.", nil, nil)
	missingGatewayDesc = prometheus.NewDesc("weir_node_gateway_missing",
		"1 for each connected node whose gateway does not respond. Absent without deployments. Reported by the leader only.", []string{"node"}, nil)
)

func collectGateways(ch chan<- prometheus.Metric, gateways health.Gateways) {
	if !gateways.AreNeeded {
		return
	}
	ch <- prometheus.MustNewConstMetric(availableGatewaysDesc, prometheus.GaugeValue, float64(len(gateways.Available)))
	for _, gateway := range gateways.Missing {
		ch <- prometheus.MustNewConstMetric(missingGatewayDesc, prometheus.GaugeValue, 1, gateway.Node)
	}
}
