package consensus

import (
	"strings"
	"time"

	gometrics "github.com/armon/go-metrics"
	"github.com/prometheus/client_golang/prometheus"
)

// raftSeries maps the hashicorp/raft metrics that are useful for troubleshooting to Prometheus names. All others are
// dropped. The suffix selects the type: _total is a counter, _seconds a histogram, and anything else a gauge.
var raftSeries = map[string]struct{ name, help string }{
	"raft.apply":                           {"raft_applies_total", "Entries proposed to this peer while it was the leader."},
	"raft.state.candidate":                 {"raft_candidacies_total", "Times that this peer became a candidate in an election."},
	"raft.transition.heartbeat_timeout":    {"raft_heartbeat_timeouts_total", "Times that this peer timed out waiting for a heartbeat from the leader."},
	"raft.transition.leader_lease_timeout": {"raft_lease_timeouts_total", "Times that this leader stepped down because it could not reach a quorum."},
	"raft.peers":                           {"raft_peers", "Coordinators in the Raft configuration, as seen by the leader."},
	"raft.commitTime":                      {"raft_commit_seconds", "Time from the leader writing an entry until a quorum has stored it."},
	"raft.fsm.apply":                       {"raft_fsm_apply_seconds", "Time to apply an entry to the state."},
	"raft.leader.dispatchLog":              {"raft_leader_dispatch_log_seconds", "Time for the leader to write entries to its own disk."},
	"raft.leader.lastContact":              {"raft_leader_last_contact_seconds", "Time since the leader last had contact with a quorum, sampled at each lease check."},
	"raft.replication.appendEntries.rpc":   {"raft_replication_append_entries_seconds", "Latency of AppendEntries calls from the leader to a peer."},
	"raft.replication.heartbeat":           {"raft_replication_heartbeat_seconds", "Latency of heartbeats from the leader to a peer."},
	"raft.rpc.appendEntries.storeLogs":     {"raft_rpc_store_logs_seconds", "Time for a follower to write entries to its disk."},
	"raft.snapshot.takeSnapshot":           {"raft_snapshot_seconds", "Time to write a snapshot."},
	"raft.fsm.restore":                     {"raft_restore_seconds", "Time to load a snapshot."},
	storeLogsKey:                           {"raft_boltdb_store_logs_seconds", "Time to write entries to the store and sync them."},
	"raft.thread.main.saturation":          {"raft_main_saturation_ratio", "Fraction of time that the main Raft loop was busy; near 1, it is the bottleneck."},
	"raft.thread.fsm.saturation":           {"raft_fsm_saturation_ratio", "Fraction of time that the loop that applies entries was busy."},
}

// storeLogsKey was reported by raft-boltdb, which no longer stores the log. Alerts and dashboards use its series, so
// raftSink feeds it with the log writes of both the leader and the followers.
const storeLogsKey = "raft.boltdb.storeLogs"

// perPeer is the set of metrics that have a peer label.
var perPeer = map[string]bool{"raft_replication_append_entries_seconds": true, "raft_replication_heartbeat_seconds": true}

// CollectRaft registers the metrics of hashicorp/raft. That library uses a process-wide sink, so call CollectRaft once,
// before any Node is opened. All nodes in a process share the metrics.
func CollectRaft(registry prometheus.Registerer) error {
	sink := &raftSink{series: make(map[string]func(value float64, peer string))}
	for key, s := range raftSeries {
		collector, record := newRaftSeries(s.name, s.help)
		if err := registry.Register(collector); err != nil {
			return err
		}
		sink.series[key] = record
	}
	cfg := gometrics.DefaultConfig("")
	cfg.EnableHostname, cfg.EnableRuntimeMetrics = false, false
	cfg.TimerGranularity = time.Second
	_, err := gometrics.NewGlobal(cfg, sink)
	return err
}

// newRaftSeries returns a collector whose type depends on the suffix of name, and a function that records a value in
// it.
func newRaftSeries(name, help string) (prometheus.Collector, func(value float64, peer string)) {
	switch {
	case strings.HasSuffix(name, "_total"):
		counter := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		return counter, func(value float64, _ string) { counter.Add(value) }
	case strings.HasSuffix(name, "_seconds"):
		var labels []string
		if perPeer[name] {
			labels = []string{"peer"}
		}
		histogram := prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: name, Help: help, Buckets: []float64{.0005, .002, .01, .05, .2, 1, 5},
		}, labels)
		return histogram, func(value float64, peer string) {
			if perPeer[name] {
				histogram.WithLabelValues(peer).Observe(value)
			} else {
				histogram.WithLabelValues().Observe(value)
			}
		}
	}
	gauge := prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	return gauge, func(value float64, _ string) { gauge.Set(value) }
}

// raftSink implements gometrics.MetricSink. It is immutable.
type raftSink struct {
	series map[string]func(value float64, peer string) // by Raft's metric name
}

func (s *raftSink) record(key []string, value float32, labels []gometrics.Label) {
	name := strings.Join(key, ".")
	record := s.series[name]
	if record == nil {
		return
	}
	peer := ""
	for _, label := range labels {
		if label.Name == "peer_id" {
			peer = label.Value
		}
	}
	if name == "raft.leader.lastContact" {
		value /= 1000 // Unlike the timers, this sample is always in milliseconds.
	}
	record(float64(value), peer)
	if name == "raft.leader.dispatchLog" || name == "raft.rpc.appendEntries.storeLogs" {
		s.series[storeLogsKey](float64(value), "")
	}
}

func (s *raftSink) SetGauge(key []string, value float32) { s.record(key, value, nil) }

func (s *raftSink) IncrCounter(key []string, value float32) { s.record(key, value, nil) }

func (s *raftSink) AddSample(key []string, value float32) { s.record(key, value, nil) }

func (s *raftSink) EmitKey(key []string, value float32) { s.record(key, value, nil) }

func (s *raftSink) SetGaugeWithLabels(key []string, value float32, labels []gometrics.Label) {
	s.record(key, value, labels)
}

func (s *raftSink) IncrCounterWithLabels(key []string, value float32, labels []gometrics.Label) {
	s.record(key, value, labels)
}

func (s *raftSink) AddSampleWithLabels(key []string, value float32, labels []gometrics.Label) {
	s.record(key, value, labels)
}
