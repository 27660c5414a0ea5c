package agent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry"
)

// Gather implements prometheus.Gatherer. It returns the metrics of all tasks that have run on this node, aggregated by
// role.
func (a *Agent) Gather() ([]*dto.MetricFamily, error) { return a.telemetry.Gather() }

// collectTelemetry gives a Weir process a file for its Prometheus metrics. The returned function adds the file's final
// values to the node's totals.
func (r *runner) collectTelemetry(launch *process.Launch) (end func()) {
	if launch.Spec.GetRole() == weirv1.Role_ROLE_COMMAND {
		return func() {}
	}
	dir, err := os.MkdirTemp(r.cfg.Directory, "metrics-")
	if err != nil {
		r.logger.Warn("metrics are unavailable for this task", "task", launch.Spec.GetTaskId(), "error", err)
		return func() {}
	}
	path := filepath.Join(dir, "task.prom")
	launch.Environment = append(launch.Environment, "WEIR_METRICS="+path)
	r.telemetry.Begin(path, roleName(launch.Spec.GetRole()))
	return func() {
		r.telemetry.End(path)
		_ = os.RemoveAll(dir) // best effort
	}
}

func roleName(role weirv1.Role) string {
	return strings.ToLower(strings.TrimPrefix(role.String(), "ROLE_"))
}

var (
	tasksSeries     = prometheus.NewDesc("weir_agent_tasks", "Tasks that are running or starting on this node.", []string{"role"}, nil)
	connectedSeries = prometheus.NewDesc("weir_agent_connected", "1 if this agent is connected to a leader, otherwise 0.", nil, nil)
	healthySeries   = prometheus.NewDesc("weir_agent_healthy", "1 if this node passes all health probes, otherwise 0.", nil, nil)
	cpuSeries       = prometheus.NewDesc("weir_agent_capacity_cores", "CPUs that this node offers to tasks.", nil, nil)
	memorySeries    = prometheus.NewDesc("weir_agent_capacity_bytes", "Memory that this node offers to tasks.", nil, nil)
)

// nodeCollector exports the agent's state as Prometheus metrics at scrape time.
type nodeCollector struct{ *Agent }

func (c nodeCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{tasksSeries, connectedSeries, healthySeries, cpuSeries, memorySeries} {
		ch <- d
	}
}

func (c nodeCollector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	tasks := make(map[weirv1.Role]int)
	c.mu.Lock()
	for _, t := range c.tasks {
		if !t.ended {
			tasks[t.spec.GetRole()]++
		}
	}
	c.mu.Unlock()
	for _, role := range []weirv1.Role{
		weirv1.Role_ROLE_WORKER, weirv1.Role_ROLE_PS, weirv1.Role_ROLE_SERVE, weirv1.Role_ROLE_COMMAND,
	} {
		gauge(tasksSeries, float64(tasks[role]), roleName(role))
	}
	connected := 0.0
	if c.connected.Load() {
		connected = 1
	}
	capacity := c.capacity()
	gauge(connectedSeries, connected)
	healthy := 1.0
	if c.health.Fault() != nil {
		healthy = 0
	}
	gauge(healthySeries, healthy)
	gauge(cpuSeries, float64(capacity.GetCpuMillis())/1000)
	gauge(memorySeries, float64(capacity.GetMemoryBytes()))
}

// Checks returns the node's readiness checks.
func (a *Agent) Checks() []telemetry.Check {
	return []telemetry.Check{{Name: "leader", Fails: func() error {
		if !a.connected.Load() {
			return errors.New("not connected to a leader; tasks keep running")
		}
		return nil
	}}, {Name: "health", Fails: a.checkHealth}, {Name: "gateway", Fails: a.checkGateway}}
}
