package coordinator_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/memnet"
)

const helloSpec = `apiVersion: weir/v1
kind: Workflow
name: hello
inputs:
  greeting: {type: string, default: hi}
steps:
  greet: {operator: command, with: {command: [echo, "${inputs.greeting}"]}}
`

// TestHTTP exercises the HTTP API through a follower.
func TestHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		for _, id := range []string{"c1", "c2", "c3"} {
			stop := start(t, network, id, t.TempDir(), nil)
			defer func() {
				if err := stop(); err != nil {
					t.Error(err)
				}
			}()
		}
		follower := "c1"
		if leader(t, network) == follower {
			follower = "c2"
		}
		transport := &http.Transport{DialContext: tlsDialer(network)}
		defer transport.CloseIdleConnections()
		do := func(method, path, body string, header ...string) (int, map[string]any) {
			t.Helper()
			request, err := http.NewRequestWithContext(t.Context(), method, "http://"+follower+":1/api/v1"+path, strings.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			request.Header.Set("Authorization", "Bearer secret")
			for i := 0; i < len(header); i += 2 {
				request.Header.Set(header[i], header[i+1])
				if header[i] == "Host" {
					request.Host = header[i+1]
				}
			}
			response, err := (&http.Client{Transport: transport, Timeout: time.Minute}).Do(request)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			reply := make(map[string]any)
			if err := json.NewDecoder(response.Body).Decode(&reply); err != nil {
				t.Fatalf("%s %s: %v", method, path, err)
			}
			return response.StatusCode, reply
		}

		spec, _ := json.Marshal(helloSpec)
		submission := `{"spec": ` + string(spec) + `, "inputs": {"greeting": "hello"}}`
		code, reply := do("POST", "/runs", submission, "Idempotency-Key", "once")
		run, _ := reply["run"].(map[string]any)
		if code != http.StatusOK || run["number"] != 1.0 || run["inputs"].(map[string]any)["greeting"] != "hello" {
			t.Fatalf("%d %v", code, reply)
		}
		if _, reply := do("POST", "/runs", submission, "Idempotency-Key", "once"); reply["run"].(map[string]any)["id"] != run["id"] {
			t.Error("a repeated request with the same idempotency key created a second run")
		}
		conflicting := edit.First(submission, `"hello"}`, `"bye"}`)
		if code, reply := do("POST", "/runs", conflicting, "Idempotency-Key", "once"); code != http.StatusConflict {
			t.Errorf("a different request with the same idempotency key: %d %v", code, reply)
		}
		if code, reply := do("GET", "/runs?limit=5", ""); code != http.StatusOK || len(reply["runs"].([]any)) != 1 {
			t.Errorf("%d %v", code, reply)
		}

		// Overview, filter completion and list columns.
		if _, reply := do("GET", "/overview?since=2000-01-01T00:00:00Z", ""); reply["total"] != 1.0 || reply["total_running"] != 1.0 ||
			reply["running"].([]any)[0].(map[string]any)["run"].(map[string]any)["workflow"] != "hello" {
			t.Errorf("overview: %v", reply)
		}
		if _, reply := do("GET", "/filter?text=hel", ""); reply["proposals"].([]any)[0].(map[string]any)["filter"] != "workflow = 'hello'" {
			t.Errorf("proposals: %v", reply)
		}
		if _, reply := do("GET", "/runs?summaries&columns=params.greeting&newest=1&order=number+desc", ""); reply["summaries"].([]any)[0].(map[string]any)["params"].(map[string]any)["greeting"] != "hello" {
			t.Errorf("a list with a column: %v", reply)
		}
		if code, _ := do("GET", "/runs?summaries&columns=greeting", ""); code != http.StatusBadRequest {
			t.Errorf("unknown column: got status %d, want 400", code)
		}

		// Uploading the same data twice creates one version.
		for range 2 {
			code, reply := do("PUT", "/data/clicks/monday.csv", "user,click\nu1,1\n")
			version, _ := reply["version"].(map[string]any)
			if code != http.StatusOK || version["version"] != 1.0 || version["bytes"] != 16.0 || !strings.Contains(fmt.Sprint(version["value"]), "monday.csv") {
				t.Fatalf("%d %v", code, reply)
			}
		}

		for _, c := range []struct {
			name, method, path, body string
			header                   []string
			code                     int
			want                     string
		}{
			{"no token", "GET", "/runs", "", []string{"Authorization", ""}, 401, "a token is required"},
			{"a wrong token", "GET", "/runs", "", []string{"Authorization", "Bearer guess"}, 401, "not valid"},
			{"DNS rebinding", "GET", "/runs", "", []string{"Host", "evil.example:7070"}, 421, "evil.example"},
			{"a cross-origin request", "GET", "/runs", "", []string{"Origin", "http://evil.example"}, 403, "evil.example"},
			{"an unknown run", "GET", "/runs/99", "", nil, 404, "99"},
			{"an unknown parameter", "GET", "/runs?limt=5", "", nil, 400, "unknown field limt"},
			{"an unknown path", "GET", "/rums", "", nil, 404, "openapi.json"},
			{"a mistake in the spec", "POST", "/runs", `{"spec_name": "a.yaml", "spec": "name: x"}`, nil, 400, "a.yaml:1:1: "},
			{"a run that is too long", "POST", "/runs", `{"spec_name": "a.yaml", "spec": "` + strings.Repeat("#", 2<<20) + `"}`, nil, 400, "a.yaml has 2097152 bytes"},
			{"a schedule that is too long", "POST", "/schedules", `{"run": {"spec": "` + strings.Repeat("#", 2<<20) + `"}}`, nil, 400, "the workflow has 2097152 bytes"},
			{"a workflow that is too long", "POST", "/workflows/needs", `{"spec": "` + strings.Repeat("#", 2<<20) + `"}`, nil, 400, "the limit for a workflow is 1048576"},
			{"a setting of a schedule without its step", "POST", "/schedules", `{"run": {"spec": ` + string(spec) + `, "settings": {"none.timeout": "1m"}}}`, nil, 400, "has no such step"},
			{"data that is not JSON", "POST", "/versions", `{"version": {"kind": "data", "name": "clicks", "value": "/data/monday.csv"}}`, nil, 400, "/data/NAME/FILE"},
			{
				"data that was not uploaded", "POST", "/versions",
				`{"version": {"kind": "data", "name": "clicks", "value": "{\"$file\": \"a.csv\", \"bytes\": 1, \"object\": \"` + strings.Repeat("0", 64) + `\"}"}}`,
				nil, 400, "not found; upload the file first",
			},
			{"data without a format", "PUT", "/data/clicks/.csv", "x", nil, 400, "invalid file name"},
			{"no object", "POST", "/runs", `[]`, nil, 400, "not a JSON object"},
		} {
			code, reply := do(c.method, c.path, c.body, c.header...)
			if message, _ := reply["error"].(string); code != c.code || !strings.Contains(message, c.want) {
				t.Errorf("%s: %d %v, want %d and %q", c.name, code, reply, c.code, c.want)
			}
		}

		// The event stream reports the end of the run.
		request, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+follower+":1/api/v1/runs/1/events", nil)
		request.Header.Set("Authorization", "Bearer secret")
		request.Header.Set("Accept", "text/event-stream")
		response, err := (&http.Client{Transport: transport}).Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		lines := bufio.NewScanner(response.Body)
		lines.Buffer(nil, 1<<20)
		next := func() string {
			for lines.Scan() {
				if line := lines.Text(); line != "" && !strings.HasPrefix(line, ":") {
					return line
				}
			}
			t.Fatal("the stream ended: ", lines.Err())
			return ""
		}
		if first := next(); !strings.HasPrefix(first, "data: {") || !strings.Contains(first, `"state":"running"`) {
			t.Errorf("the first event is %.200s", first)
		}
		if code, reply := do("POST", "/runs/1/cancel", ""); code != http.StatusOK {
			t.Errorf("%d %v", code, reply)
		}
		last := ""
		for line := next(); line != "event: end"; line = next() {
			last = line
		}
		if !strings.Contains(last, `"state":"cancelled"`) {
			t.Errorf("the last event before the end is %.200s", last)
		}
		_, _ = io.Copy(io.Discard, response.Body)
	})
}
