package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
)

// prometheusServer is the base URL of a Prometheus server.
type prometheusServer string

// installPrometheus unpacks Debian's package, which starts no service, and returns the path of the program.
func installPrometheus(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("apt-get"); err != nil {
		t.Skip("SKIPPED: needs apt-get to download Debian's Prometheus")
	}
	install := exec.Command("sh", "-c", "apt-get download prometheus && dpkg -x prometheus_*.deb .")
	install.Dir = t.TempDir()
	if output, err := install.CombinedOutput(); err != nil {
		t.Fatalf("install Prometheus: %v; run 'apt-get update' first\n%s", err, output)
	}
	return filepath.Join(install.Dir, "usr", "bin", "prometheus")
}

// startPrometheus starts a server with a configuration and the shipped rules.
func startPrometheus(t *testing.T, program, config string) prometheusServer {
	t.Helper()
	dir, address := t.TempDir(), freePorts(t, 1)[0]
	writeTestFile(t, filepath.Join(dir, "prometheus.yml"), config)
	writeTestFile(t, filepath.Join(dir, "weir.rules.yml"), shippedFile(t, "deploy/prometheus/weir.rules.yml"))
	server := exec.Command(program, "--config.file", "prometheus.yml", "--storage.tsdb.path", "data", "--web.listen-address", address, "--log.level", "warn")
	server.Dir, server.Env, server.SysProcAttr = dir, []string{}, exitWithParent()
	startUntilCleanup(t, server)
	return prometheusServer("http://" + address)
}

func shippedFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(absPath(t, "..", "..", path))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// get decodes the data of an API response.
func (p prometheusServer) get(path string, data any) error {
	response, err := http.Get(string(p) + "/api/v1/" + path)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(&struct{ Data any }{data})
}

// check returns an error unless a query yields a number.
func (p prometheusServer) check(query string) error {
	var data struct{ Result []struct{ Value [2]any } }
	if err := p.get("query?query="+url.QueryEscape(query), &data); err != nil {
		return err
	}
	for _, series := range data.Result {
		if series.Value[1] != "NaN" {
			return nil
		}
	}
	return fmt.Errorf("no data for %s", query)
}

func (p prometheusServer) await(t *testing.T, query string) {
	t.Helper()
	t.Log("waiting for", query)
	awaitSuccess(t, func() error { return p.check(query) })
}

// scrapeConfigs returns the shipped configuration, and the manual's for another machine. Both get the cluster's addresses
// and short intervals.
func scrapeConfigs(t *testing.T, c *cluster) (shipped, manual string) {
	t.Helper()
	const intervals = "scrape_interval: 1s\n  evaluation_interval: 1s"
	address := func(process string) string {
		return strings.TrimSuffix(strings.TrimPrefix(c.metricsURL(t, process), "http://"), "/metrics")
	}
	dir := t.TempDir()
	var created struct{ Token string }
	c.decode(t, &created, "token", "create", "--user", "prometheus", "--team", "everywhere", "--role", "viewer", "--ttl", "never")
	writeTestFile(t, filepath.Join(dir, "weir.token"), created.Token+"\n")
	writeTestFile(t, filepath.Join(dir, "weir.pem"), c.weir(t, "api", "--certificate").stdout)

	// adapt replaces all targets, so that an edit of the files cannot make the test scrape anything but its cluster.
	adapt := func(config string, lists ...string) string {
		return regexp.MustCompile(`targets: .*`).ReplaceAllStringFunc(config, func(string) string {
			next := lists[0]
			lists = lists[1:]
			return "targets: [" + next + "]"
		})
	}
	coordinators, agent := fmt.Sprintf("%q, %q, %q", address("c1"), address("c2"), address("c3")), fmt.Sprintf("%q", address("agent"))
	shipped = edit.First(shippedFile(t, "deploy/prometheus/prometheus.yml"), "scrape_interval: 15s", intervals)
	_, manual, _ = strings.Cut(shippedFile(t, "docs/operations/monitoring.md"), "```yaml\n")
	manual, _, _ = strings.Cut(manual, "```")
	manual = "global:\n  " + intervals + "\n" + strings.ReplaceAll(manual, "/etc/prometheus", dir)
	return adapt(shipped, coordinators, agent), adapt(manual, coordinators+", "+agent)
}

func TestPrometheusEvaluatesTheShippedRulesAndDashboard(t *testing.T) {
	soak.Only(t)
	program := installPrometheus(t)
	interpreter := filepath.Join(t.TempDir(), "python3")
	if err := os.WriteFile(interpreter, []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, "WEIR_PYTHON="+interpreter, "CUDA_VISIBLE_DEVICES=0")
	c.stopPauses()
	shipped, manual := scrapeConfigs(t, c)
	t.Run("TLS", func(t *testing.T) { startPrometheus(t, program, manual).await(t, "sum(up) == 4") })
	p := startPrometheus(t, program, shipped)
	p.await(t, "sum(up) == 4")

	// Many series appear only with their first event, and a rate needs a second one.
	receiver := httptest.NewServer(http.NotFoundHandler())
	defer receiver.Close()
	c.mustPrint(t, "notify add oncall --file "+writeTestFile(t, filepath.Join(t.TempDir(), "url"), receiver.URL))
	digits := absPath(t, "..", "..", "examples", "digits")
	for range 2 {
		c.mustSucceed(t, filepath.Join(digits, "digits.yaml"))
		p.await(t, "weir_worker_steps_total")
	}
	for range 2 {
		c.mustPrint(t, "predict digits --file "+filepath.Join(digits, "digits.csv.gz"))
		p.await(t, "weir_inference_seconds_count")
	}
	c.mustPrint(t, "submit --watch testdata/broken.yaml", "load failed")
	p.await(t, `ALERTS{alertname="WeirRunFailed", alertstate="firing"}`)
	if err := os.Remove(interpreter); err != nil {
		t.Fatal(err)
	}

	const gatewayAlerts = `alertname=~"WeirNoGateway|WeirGatewayMissing"`
	if p.check("count_over_time(ALERTS{"+gatewayAlerts+`, alertstate="firing"}[1h])`) == nil {
		t.Error("a gateway alert has fired while the gateway was running")
	}
	gateways := c.processes()
	maps.DeleteFunc(gateways, func(_ int, command string) bool { return !slices.Contains(strings.Fields(command), "gateway") })
	signalGateways := func(signal syscall.Signal) {
		for pid := range gateways {
			if err := syscall.Kill(pid, signal); err != nil {
				t.Error(err)
			}
		}
	}
	signalGateways(syscall.SIGSTOP) // The agent would restart a killed gateway.
	defer signalGateways(syscall.SIGCONT)
	p.await(t, "count(ALERTS{"+gatewayAlerts+`, alertstate="firing"}) == 2`)
	signalGateways(syscall.SIGCONT)
	p.await(t, "absent(ALERTS{"+gatewayAlerts+"})")
	p.await(t, `ALERTS{alertname="WeirNodeUnhealthy"}`)
	var nodes []struct{ Name string }
	c.decode(t, &nodes, "node", "ls")
	c.mustPrint(t, "node drain --gpu 0 "+nodes[0].Name, "withheld")
	p.await(t, `ALERTS{alertname="WeirGPUWithheld", alertstate="firing"}`)
	if err := os.RemoveAll(filepath.Join(c.directory, "data", "storage", "models")); err != nil {
		t.Fatal(err)
	}
	p.await(t, `ALERTS{alertname="WeirAlarm", kind="missing_data"}`)

	p.checkRules(t)
	p.checkDashboard(t)
}

// checkRules checks that each rule evaluates, and that each of its metrics has been scraped.
func (p prometheusServer) checkRules(t *testing.T) {
	var data struct {
		Groups []struct {
			Rules []struct{ Name, Query, Health, LastError string }
		}
	}
	if err := p.get("rules", &data); err != nil || len(data.Groups) != 1 {
		t.Fatalf("rules: %+v, %v", data, err)
	}
	metricName := regexp.MustCompile(`\b(weir|raft)_\w+`)
	for _, rule := range data.Groups[0].Rules {
		if rule.Health != "ok" {
			t.Errorf("%s is %s: %s", rule.Name, rule.Health, rule.LastError)
		}
		for _, metric := range metricName.FindAllString(rule.Query, -1) {
			if err := p.check("count_over_time(" + metric + "[1h])"); err != nil {
				t.Errorf("%s: %v", rule.Name, err)
			}
		}
	}
	t.Logf("checked %d rules", len(data.Groups[0].Rules))
}

// checkDashboard checks that each query of the dashboard returns data.
func (p prometheusServer) checkDashboard(t *testing.T) {
	content := shippedFile(t, "deploy/prometheus/dashboard.json")
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(content), &dashboard); err != nil {
		t.Fatal(err)
	}
	checked := 0
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			checked++
			if err := p.check(strings.ReplaceAll(target.Expr, "$__rate_interval", "1h")); err != nil {
				t.Error(err)
			}
		}
	}
	if total := strings.Count(content, `"expr"`); checked != total {
		t.Errorf("checked %d of %d queries", checked, total)
	}
}
