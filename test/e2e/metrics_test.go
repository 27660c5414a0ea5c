package e2e

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
)

// A node is a single Prometheus target: its agent exports the metrics of its tasks, including tasks that have exited.
func TestAgentExportsTaskMetrics(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	train(t, c)
	url := c.metricsURL(t, "agent")
	for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(50 * time.Millisecond) {
		page := get(t, url)
		missing := ""
		for _, series := range []string{`weir_worker_steps_total{role="worker"}`, `weir_ps_versions_total{role="ps"}`, "weir_agent_connected"} {
			if !regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` [1-9]`).MatchString(page) {
				missing = series
			}
		}
		if missing == "" {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s is missing in\n%s", missing, page)
		}
	}
	for _, process := range []string{"c1", "c2", "c3"} {
		if page := get(t, c.metricsURL(t, process)); !strings.Contains(page, "\nraft_fsm_apply_seconds_count ") {
			t.Errorf("coordinator %s exports no Raft metrics:\n%s", process, page)
		}
	}
}

func TestTaskLogsShowResultsWithoutInternals(t *testing.T) {
	t.Parallel()
	c := newCluster(t) // Cached steps have no logs.
	c.mustSucceed(t, filepath.Join("..", "..", "examples", "digits", "digits.yaml"))
	logs := c.weir(t, "run", "logs", "--follow").stdout
	for _, want := range []string{`msg="train finished" loss=0\.\d+ `, `msg="evaluate finished" accuracy=0\.\d{1,6} `} {
		if !regexp.MustCompile(want).MatchString(logs) {
			t.Errorf("no line matches %s in\n%s", want, logs)
		}
	}
	if noise := regexp.MustCompile(`/metrics|fence=|map\[|\.\d{10}`).FindString(logs); noise != "" {
		t.Errorf("found %q in\n%s", noise, logs)
	}
}

// metricsURL returns the metrics URL that the named process logged most recently.
func (c *cluster) metricsURL(t *testing.T, process string) string {
	t.Helper()
	log, err := os.ReadFile(filepath.Join(c.directory, "data", "logs", process+".log"))
	if err != nil {
		t.Fatal(err)
	}
	urls := regexp.MustCompile(`url=(http://\S+/metrics)`).FindAllSubmatch(log, -1)
	if len(urls) == 0 {
		t.Fatalf("%s did not log a metrics URL:\n%s", process, log)
	}
	return string(urls[len(urls)-1][1])
}

func get(t *testing.T, url string) string {
	t.Helper()
	response, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("GET %s: %s, %v", url, response.Status, err)
	}
	return string(page)
}
