package coordinator_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/memnet"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the golden files in testdata")

// mlflowCluster is a cluster that receives MLflow requests through a follower.
type mlflowCluster struct {
	t       *testing.T
	network *memnet.Network
	leader  string
	host    string // a follower
	client  *http.Client
	token   string
	stop    map[string]func() error
}

func newMLflowCluster(t *testing.T) *mlflowCluster { return newMLflowClusterOn(t, memnet.New()) }

func newMLflowClusterOn(t *testing.T, network *memnet.Network) *mlflowCluster {
	store, stops := openStore(t), make(map[string]func() error)
	for _, id := range []string{"c1", "c2", "c3"} {
		stop := startWith(t, network, id, t.TempDir(), nil, store)
		stops[id] = stop
		t.Cleanup(func() {
			if err := stop(); err != nil {
				t.Error(err)
			}
		})
	}
	c := &mlflowCluster{t: t, network: network, leader: leader(t, network), host: "c1", token: "secret", stop: stops}
	if c.leader == c.host {
		c.host = "c2"
	}
	transport := &http.Transport{DialContext: tlsDialer(network)}
	t.Cleanup(transport.CloseIdleConnections)
	c.client = &http.Client{Transport: transport, Timeout: time.Minute}
	return c
}

// asAdminAndMember runs a test on two clusters: with the cluster secret, and with the token of an ordinary member of the
// default team.
func asAdminAndMember(t *testing.T, test func(t *testing.T, c *mlflowCluster)) {
	t.Run("admin", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, newMLflowCluster(t)) })
	})
	t.Run("member", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := newMLflowCluster(t)
			code, response := c.do("POST", "/api/v1/tokens", `{"person": "ann", "team": "default", "right": "operator"}`)
			var created struct{ Token string }
			if err := json.Unmarshal([]byte(response), &created); err != nil || created.Token == "" {
				t.Fatalf("create a token: %d %s", code, response)
			}
			c.token = created.Token
			test(t, c)
		})
	})
}

func openStore(t *testing.T) blob.Store {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func (c *mlflowCluster) do(method, path, body string) (int, string) {
	c.t.Helper()
	request, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.host+":1"+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	request.SetBasicAuth("ann", c.token) // The MLflow client sends the token as its password.
	if strings.HasPrefix(path, "/api/v1/") {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}
	response, err := c.client.Do(request)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	reply, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return response.StatusCode, string(bytes.TrimSpace(reply))
}

// volatilePattern matches the parts of a response that vary between test runs: ids of runs and logged models, and
// timestamps.
var volatilePattern = regexp.MustCompile(`\b(?:m-)?[0-9a-f]{32}\b|\b9466\d{8}\b`)

// TestMLflowTranscript replays the requests in testdata/mlflow.txt and compares the responses. -rewrite regenerates the
// file.
func TestMLflowTranscript(t *testing.T) {
	const file = "testdata/mlflow.txt"
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	asAdminAndMember(t, func(t *testing.T, c *mlflowCluster) {
		names, ids := make(map[string]string), make(map[string]string)
		normalize := func(match string) string {
			switch {
			case strings.HasPrefix(match, "9466"):
				return "T"
			case match == "0123456789abcdef0123456789abcdef":
				return match
			case names[match] == "":
				mark, n := "$", 0
				if strings.HasPrefix(match, "m-") {
					mark = "$m"
				}
				for name := range ids {
					if strings.HasPrefix(name, "$m") == (mark == "$m") {
						n++
					}
				}
				name := fmt.Sprint(mark, n+1)
				names[match], ids[name] = name, match
			}
			return names[match]
		}
		var got strings.Builder
		inResponse := false
		for line := range strings.SplitSeq(string(want), "\n") {
			request, isRequest := strings.CutPrefix(line, "> ")
			inResponse = inResponse && line != ""
			if inResponse {
				continue // the recorded response
			}
			fmt.Fprintln(&got, line)
			if !isRequest {
				continue
			}
			for name, id := range ids {
				request = strings.ReplaceAll(request, name, id)
			}
			method, rest, _ := strings.Cut(request, " ")
			path, body, _ := strings.Cut(rest, " ")
			code, reply := c.do(method, "/api/2.0/mlflow/"+path, body)
			fmt.Fprintf(&got, "%d %s\n", code, volatilePattern.ReplaceAllStringFunc(reply, normalize))
			inResponse = true
		}
		text := strings.TrimRight(got.String(), "\n") + "\n"
		if *rewrite && c.token == "secret" {
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
			return
		}
		if text != string(want) && !*rewrite {
			t.Errorf("the responses differ from %s; -rewrite would write:\n%s", file, text)
		}
	})
}

// Artifacts can be uploaded, replaced, listed and downloaded through a follower.
func TestMLflowArtifacts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMLflowCluster(t)
		_, reply := c.do("POST", "/api/2.0/mlflow/runs/create", `{"run_name": "first"}`)
		id := volatilePattern.FindString(reply)
		address := "/api/2.0/mlflow-artifacts/artifacts/0/" + id + "/artifacts"
		content := strings.Repeat("all work and no play\n", 400_000) // more than a chunk
		for path, content := range map[string]string{"/a%20b/c.txt": content, "/a%20b/c.txt.gz": "zip", "/top": "old"} {
			if code, reply := c.do("PUT", address+path, content); code != http.StatusOK {
				t.Fatalf("%s: %d %s", path, code, reply)
			}
		}
		if code, _ := c.do("PUT", address+"/top", "new"); code != http.StatusOK {
			t.Fatal("a file could not be replaced")
		}
		if _, got := c.do("GET", address+"/top", ""); got != "new" {
			t.Errorf("a file that was replaced has %q", got)
		}
		if _, got := c.do("GET", address+"/a%20b/c.txt", ""); got != strings.TrimSpace(content) {
			t.Errorf("downloaded %d of %d bytes", len(got), len(content))
		}
		want := `{"files":[{"path":"a b","is_dir":true},{"path":"top","is_dir":false,"file_size":3}]}`
		if _, got := c.do("GET", "/api/2.0/mlflow-artifacts/artifacts?path=0/"+id+"/artifacts", ""); got != want {
			t.Errorf("files %s", got)
		}
		for _, path := range []string{"/..%2f..%2fx", "/a/../../b", "/" + strings.Repeat("x", 2000)} {
			if code, reply := c.do("PUT", address+path, "x"); code == http.StatusOK {
				t.Errorf("%.20s was stored: %s", path, reply)
			}
		}
		if code, reply := c.do("GET", address+"/none", ""); code != http.StatusNotFound || !strings.Contains(reply, "RESOURCE_DOES_NOT_EXIST") {
			t.Errorf("missing file: %d %s", code, reply)
		}
		if _, got := c.do("GET", "/version", ""); !strings.HasPrefix(got, "3.") {
			t.Errorf("version %q", got)
		}
	})
}

// Programs that start together race to create the same experiment. Each must succeed, because the MLflow client logs to
// a different experiment after an error.
func TestMLflowClientsCreateAnExperimentTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMLflowCluster(t)
		lookUp := func() (int, string) {
			return c.do("GET", "/api/2.0/mlflow/experiments/get-by-name?experiment_name=sweep", "")
		}
		create := func() (int, string) { return c.do("POST", "/api/2.0/mlflow/experiments/create", `{"name": "sweep"}`) }
		for range 3 {
			if code, reply := lookUp(); code != http.StatusNotFound {
				t.Fatalf("%d %s", code, reply)
			}
		}
		_, first := create()
		for range 2 {
			if code, reply := create(); code != http.StatusOK || reply != first {
				t.Errorf("a client that saw no experiment got %d %s, but the first client got %s", code, reply, first)
			}
		}
		if code, reply := create(); code != http.StatusBadRequest || !strings.Contains(reply, "RESOURCE_ALREADY_EXISTS") {
			t.Errorf("a client that did not look up the experiment got %d %s", code, reply)
		}
	})
}

// Acknowledged metrics stay visible, in lists too, across an election and after the run ends.
func TestLoggedValuesOutliveTheirLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMLflowCluster(t)
		_, reply := c.do("POST", "/api/2.0/mlflow/runs/create", `{"run_name": "outer"}`)
		outer := volatilePattern.FindString(reply)
		_, reply = c.do("POST", "/api/2.0/mlflow/runs/create", `{"run_name": "inner", "tags": [{"key": "mlflow.parentRunId", "value": "`+outer+`"}]}`)
		inner := volatilePattern.FindString(reply)
		log := func(run string, value int) {
			t.Helper()
			body := fmt.Sprintf(`{"run_id": %q, "key": "auc", "value": %d, "timestamp": %[2]d, "step": %[2]d}`, run, value)
			if code, reply := c.do("POST", "/api/2.0/mlflow/runs/log-metric", body); code != http.StatusOK {
				t.Fatalf("%d %s", code, reply)
			}
		}
		check := func(phase string, want int) {
			t.Helper()
			for path, part := range map[string]string{
				"/api/v1/runs?summaries": fmt.Sprintf(`"metrics":{"auc":%d}`, want), "/api/v1/runs/" + outer: fmt.Sprintf(`"value":%d`, want),
				fmt.Sprintf("/api/v1/runs?summaries&filter=metrics.auc=%d", want): `"total":1`,
				"/api/v1/runs/" + outer + "/points":                               fmt.Sprintf(`"auc":%d`, want),
				"/api/v1/curves?runs=1":                                           `"metric":"auc"`,
			} {
				if _, reply := c.do("GET", path, ""); !strings.Contains(reply, part) {
					t.Errorf("%s: %s has no %s: %s", phase, path, part, reply)
				}
			}
		}
		log(outer, 1)
		log(inner, 9)
		check("while running", 1)
		if _, reply := c.do("GET", "/api/v1/runs?summaries", ""); !strings.Contains(reply, `"children":1`) || strings.Contains(reply, `"inner"`) {
			t.Errorf("the list does not fold the nested run into its parent: %s", reply)
		}
		if err := c.stop[c.leader](); err != nil {
			t.Fatal(err)
		}
		check("after an election", 1)
		log(outer, 2)
		if code, reply := c.do("POST", "/api/2.0/mlflow/runs/update", `{"run_id": "`+outer+`", "status": "FINISHED"}`); code != http.StatusOK {
			t.Fatalf("%d %s", code, reply)
		}
		check("when finished", 2)
		log(outer, 3)
		time.Sleep(time.Minute) // Virtual time, during which the run's record is updated.
		check("logged after the run finished", 3)
	})
}

// Extreme numbers and lengths must not harm the cluster. Values that could not be read back are rejected.
func TestMLflowHandlesExtremeValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMLflowCluster(t)
		for _, request := range []struct {
			method, path, body string
			code               int
			want               string
		}{
			{"POST", "/api/2.0/mlflow/experiments/create", `{"name": "fraud"}`, http.StatusOK, `"experiment_id"`},
			{"GET", "/api/2.0/mlflow/experiments/search?page_token=1&max_results=9223372036854775807", "", http.StatusOK, `"Default"`},
			{"GET", "/api/2.0/mlflow/experiments/search?page_token=9223372036854775807&max_results=1", "", http.StatusOK, `"experiments":[]`},
			// Microseconds instead of milliseconds.
			{"POST", "/api/2.0/mlflow/runs/create", `{"run_name": "first", "start_time": 1766590000000000}`, http.StatusOK, `"run_id"`},
			{"POST", "/api/2.0/mlflow/runs/log-metric", `{"run_id": "1", "key": "auc", "value": 0.5, "timestamp": 1766590000000000000}`, http.StatusOK, "{}"},
			{"GET", "/api/v1/runs/1", "", http.StatusOK, `"started_at":"2000-`},
			{"GET", "/api/v1/runs/1/points", "", http.StatusOK, `"auc":0.5`},
			{"POST", "/api/2.0/mlflow/runs/log-metric", `{"run_id": "1", "key": "auc", "dataset_name": "` + strings.Repeat("x", 2<<20) + `"}`, http.StatusBadRequest, "exceeds 500 bytes"},
			{"GET", "/api/2.0/mlflow/metrics/get-history?run_id=1&metric_key=auc", "", http.StatusOK, `"value":0.5`},
			{"PUT", "/api/2.0/mlflow-artifacts/artifacts/0/1/artifacts/model.bin", "x", http.StatusNotFound, "by run id"},
		} {
			if code, reply := c.do(request.method, request.path, request.body); code != request.code || !strings.Contains(reply, request.want) {
				t.Errorf("%s %s %.100s: %d %s, want %d with %s", request.method, request.path, request.body, code, reply, request.code, request.want)
			}
		}
	})
}

func TestEventFilesHaveLoggedValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMLflowCluster(t)
		c.do("POST", "/api/2.0/mlflow/runs/create", `{"run_name": "first"}`)
		c.do("POST", "/api/2.0/mlflow/runs/log-metric", `{"run_id": "1", "key": "auc", "value": 0.5, "timestamp": 946684800001, "step": 1}`)
		_, reply := c.do("GET", "/api/v1/runs/1/tensorboard", "")
		var events struct{ Files []struct{ Content []byte } }
		if err := json.Unmarshal([]byte(reply), &events); err != nil || len(events.Files) != 1 || !bytes.Contains(events.Files[0].Content, []byte("auc")) {
			t.Errorf("%v: %s", err, reply)
		}
	})
}
