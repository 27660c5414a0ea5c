package cli

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	dto "github.com/prometheus/client_model/go"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/telemetry"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/serve"
	"github.com/weir-ml/weir/serve/gateway"
	"github.com/weir-ml/weir/worker"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the golden files, such as docs/reference/metrics.md")

// metricCatalog is a registry that also gathers metrics that have no value yet.
type metricCatalog struct {
	*prometheus.Registry
	labels map[string][]string // variable labels, by metric name
	helps  map[string]string
}

func newMetricCatalog() *metricCatalog {
	return &metricCatalog{prometheus.NewRegistry(), make(map[string][]string), make(map[string]string)}
}

var description = regexp.MustCompile(`^Desc\{fqName: ("(?:[^"\\]|\\.)*"), help: ("(?:[^"\\]|\\.)*"),.* variableLabels: \{(.*)\}\}$`)

func (c *metricCatalog) Register(collector prometheus.Collector) error {
	descriptions := make(chan *prometheus.Desc, 100)
	collector.Describe(descriptions)
	close(descriptions)
	var labels []string
	for d := range descriptions {
		parts := description.FindStringSubmatch(d.String())
		if parts == nil {
			return fmt.Errorf("cannot read %s", d)
		}
		name, err := strconv.Unquote(parts[1])
		if err != nil {
			return err
		}
		if c.helps[name], err = strconv.Unquote(parts[2]); err != nil {
			return err
		}
		labels = nil
		if parts[3] != "" {
			labels = strings.Split(parts[3], ",")
		}
		c.labels[name] = labels
	}
	switch vector := collector.(type) { // Create a series, so that Gather reports the type.
	case *prometheus.CounterVec:
		vector.WithLabelValues(labels...)
	case *prometheus.HistogramVec:
		vector.WithLabelValues(labels...)
	}
	if err := c.Registry.Register(collector); !errors.As(err, new(prometheus.AlreadyRegisteredError)) {
		return err
	}
	return nil // Several kinds of task may export the same metric.
}

func (c *metricCatalog) MustRegister(collectors ...prometheus.Collector) {
	for _, collector := range collectors {
		if err := c.Register(collector); err != nil {
			panic(err)
		}
	}
}

// Gather implements prometheus.Gatherer.
func (c *metricCatalog) Gather() ([]*dto.MetricFamily, error) {
	families, err := c.Registry.Gather()
	missing := maps.Clone(c.helps)
	for _, family := range families {
		delete(missing, family.GetName())
	}
	for name, help := range missing {
		// A description has no type. Weir's custom collectors export gauges, and counters that are named as such.
		family := &dto.MetricFamily{Name: &name, Help: &help, Type: dto.MetricType_GAUGE.Enum(), Metric: []*dto.Metric{{Gauge: &dto.Gauge{}}}}
		if strings.HasSuffix(name, "_total") {
			family.Type, family.Metric = dto.MetricType_COUNTER.Enum(), []*dto.Metric{{Counter: &dto.Counter{}}}
		}
		for _, label := range c.labels[name] {
			family.Metric[0].Label = append(family.Metric[0].Label, &dto.LabelPair{Name: &label, Value: &label})
		}
		families = append(families, family)
	}
	slices.SortFunc(families, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
	return families, err
}

// nopSession is a task session that receives no orders and discards all reports.
type nopSession struct{}

func (nopSession) Orders() <-chan *weirv1.TaskOrder { return nil }

func (nopSession) Tell(*weirv1.TaskReport) {}

func (nopSession) Deliver(context.Context, *weirv1.TaskReport) error { return nil }

// catalogsByRole returns the metrics that are registered by "coordinator", "agent" and "task".
func catalogsByRole(t *testing.T) map[string]*metricCatalog {
	coordinators, agents, tasks := newMetricCatalog(), newMetricCatalog(), newMetricCatalog()
	if err := coordinator.CollectRaft(coordinators); err != nil {
		t.Fatal(err)
	}
	if _, err := coordinator.New(coordinator.Config{
		ID: "c1", Token: "secret", Registry: coordinators, Peers: []coordinator.Peer{{ID: "c1"}},
	}, coordinator.Network{}, nil, nil, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := agent.New(agent.Config{
		Node: "n", Host: "h", Registry: agents, Resources: &weirv1.Resources{CpuMillis: 1, MemoryBytes: 1},
	}, nil, nil, nil); err != nil {
		t.Fatal(err)
	}

	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	logger := slog.New(slog.DiscardHandler)
	// Each Run registers its metrics before it notices the canceled context.
	_ = worker.Run(canceled, worker.Config{Registry: tasks, Logger: logger}, nopSession{})
	_ = paramserver.Run(canceled, paramserver.Config{Registry: tasks, Logger: logger, Listener: listen()}, nopSession{})
	_ = serve.Run(canceled, serve.Config{Registry: tasks, Logger: logger, Listener: listen()}, nopSession{})
	if _, err := gateway.New(gateway.Config{Registry: tasks, Logger: logger, Dir: t.TempDir()}); err != nil {
		t.Fatal(err)
	}
	taskRegistry := telemetry.NewTaskRegistry()
	families, err := taskRegistry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		tasks.helps[family.GetName()] = family.GetHelp()
	}
	tasks.Registry.MustRegister(taskRegistry)
	return map[string]*metricCatalog{"coordinator": coordinators, "agent": agents, "task": tasks}
}

func TestSeriesAreLintedAndDocumented(t *testing.T) {
	all := catalogsByRole(t)
	known := make(map[string]bool)
	var page strings.Builder
	page.WriteString(metricsIntroduction)
	for _, role := range []string{"coordinator", "agent", "task"} {
		fmt.Fprintf(&page, "\n%s\n\n| Metric | Type | Labels | Description |\n| --- | --- | --- | --- |\n", metricsSections[role])
		gatherers := prometheus.Gatherers{telemetry.NewRegistry("v1", "f32"), all[role]}
		problems, err := testutil.GatherAndLint(gatherers)
		if err != nil {
			t.Fatal(err)
		}
		for _, problem := range problems {
			t.Errorf("%s: %s: %s", role, problem.Metric, problem.Text)
		}
		families, err := all[role].Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, family := range families {
			name, labels := family.GetName(), slices.Clone(all[role].labels[family.GetName()])
			known[name] = true
			if family.GetType() == dto.MetricType_HISTOGRAM {
				known[name+"_bucket"], known[name+"_sum"], known[name+"_count"] = true, true, true
			}
			if role == "task" {
				labels = append(labels, "role")
			}
			fmt.Fprintf(&page, "| `%s` | %s | %s | %s |\n",
				name, strings.ToLower(family.GetType().String()), strings.Join(labels, ", "), family.GetHelp())
		}
	}
	checkMetricsPage(t, page.String())
	known["up"] = true // generated by Prometheus
	for _, query := range append(ruleQueries(t, "../../../../deploy/prometheus/weir.rules.yml"), dashboardQueries(t, "../../../../deploy/prometheus/dashboard.json")...) {
		for _, name := range regexp.MustCompile(`\b(weir|raft|go|process)_\w+`).FindAllString(query, -1) {
			if !known[name] {
				t.Errorf("unknown metric %s in query %s", name, query)
			}
		}
	}
}

const metricsCommand = "go test ./cmd/weir/internal/cli -run TestSeries -rewrite"

const metricsIntroduction = "<!-- Generated by " + metricsCommand + ". Do not edit. -->\n" + `
# Prometheus metrics

This page lists the metrics that coordinators and agents export at ` + "`/metrics`" + `. Every process also exports
` + "`weir_build_info` and the standard `go_*` and `process_*`" + ` metrics. For the scrape configuration, alerts and the Grafana
dashboard, see [Monitoring](../operations/monitoring.md).

Only the gauges of running training jobs have a run label, which keeps the number of series bounded. For a single
run, use ` + "`weir run show`" + `.
`

// metricsSections holds the heading and the introduction of each table of the metrics page.
var metricsSections = map[string]string{
	"coordinator": "## Coordinator metrics\n\n" +
		"Only the leader exports the cluster-wide metrics, so you can sum them over all coordinators.\n\n" +
		"The `raft_*` metrics come from hashicorp/raft, whose documentation uses names such as `raft.commitTime`.\n" +
		"`raft_boltdb_store_logs_seconds` measures log writes on leaders and followers; despite its name, the log is not stored\n" +
		"in BoltDB.",
	"agent": "## Agent metrics\n\nEach agent exports these metrics for its node.",
	"task": "## Task metrics\n\n" +
		"An agent also exports the metrics of its tasks, so each node is one scrape target. Each value is the sum over the\n" +
		"node's tasks with the same `role` label, and counters keep the counts of tasks that have exited. Values are up to two\n" +
		"seconds old, and the last two seconds of a killed task are lost.",
}

// checkMetricsPage fails if the generated page is stale. With -rewrite, it writes the page instead.
func checkMetricsPage(t *testing.T, want string) {
	const path = "../../../../docs/reference/metrics.md"
	if *rewrite {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is stale; run '%s'", path, metricsCommand)
	}
}

func ruleQueries(t *testing.T, path string) (queries []string) {
	var file struct {
		Groups []struct{ Rules []struct{ Expr string } }
	}
	content, err := os.ReadFile(path)
	if err == nil {
		err = yaml.Unmarshal(content, &file)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			queries = append(queries, rule.Expr)
		}
	}
	if len(queries) == 0 {
		t.Errorf("%s has no rules", path)
	}
	return queries
}

func dashboardQueries(t *testing.T, path string) (queries []string) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	content, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(content, &dashboard)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, target.Expr)
		}
	}
	if len(queries) == 0 {
		t.Errorf("%s has no queries", path)
	}
	return queries
}
