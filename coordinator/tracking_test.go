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

var rewrite = flag.Bool("rewrite", false, "write the answers that MLflow's client gets to testdata")

// tracked is a cluster whose follower is asked as MLflow's client does it.
type tracked struct {
	t       *testing.T
	network *memnet.Network
	leader  string
	host    string // a follower
	client  *http.Client
	stop    map[string]func() error
}

func newTracked(t *testing.T) *tracked {
	network, store, stops := memnet.New(), openStore(t), make(map[string]func() error)
	for _, id := range []string{"c1", "c2", "c3"} {
		stop := startWith(t, network, id, t.TempDir(), nil, store)
		stops[id] = stop
		t.Cleanup(func() {
			if err := stop(); err != nil {
				t.Error(err)
			}
		})
	}
	c := &tracked{t: t, network: network, leader: leader(t, network), host: "c1", stop: stops}
	if c.leader == c.host {
		c.host = "c2"
	}
	transport := &http.Transport{DialContext: safely(network)}
	t.Cleanup(transport.CloseIdleConnections)
	c.client = &http.Client{Transport: transport, Timeout: time.Minute}
	return c
}

func openStore(t *testing.T) blob.Store {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func (c *tracked) ask(method, path, body string) (int, string) {
	c.t.Helper()
	request, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.host+":1"+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	request.SetBasicAuth("ann", "secret") // A password is a token for MLflow's client.
	if strings.HasPrefix(path, "/api/v1/") {
		request.Header.Set("Authorization", "Bearer secret")
	}
	response, err := c.client.Do(request)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return response.StatusCode, string(bytes.TrimSpace(answer))
}

// random matches what differs from time to time: ids of runs and logged models, and times.
var random = regexp.MustCompile(`\b(?:m-)?[0-9a-f]{32}\b|\b9466\d{8}\b`)

// TestMLflowTranscript holds the interface to testdata/mlflow.txt, which is rewritten by -rewrite.
func TestMLflowTranscript(t *testing.T) {
	const file = "testdata/mlflow.txt"
	wanted, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := newTracked(t)
		names, ids := make(map[string]string), make(map[string]string)
		hide := func(found string) string {
			switch {
			case strings.HasPrefix(found, "9466"):
				return "T"
			case found == "0123456789abcdef0123456789abcdef":
				return found
			case names[found] == "":
				mark, n := "$", 0
				if strings.HasPrefix(found, "m-") {
					mark = "$m"
				}
				for name := range ids {
					if strings.HasPrefix(name, "$m") == (mark == "$m") {
						n++
					}
				}
				name := fmt.Sprint(mark, n+1)
				names[found], ids[name] = name, found
			}
			return names[found]
		}
		var got strings.Builder
		answered := false
		for _, line := range strings.Split(string(wanted), "\n") {
			request, asks := strings.CutPrefix(line, "> ")
			if answered = answered && line != ""; answered {
				continue // the answer of before
			}
			fmt.Fprintln(&got, line)
			if !asks {
				continue
			}
			for name, id := range ids {
				request = strings.ReplaceAll(request, name, id)
			}
			method, rest, _ := strings.Cut(request, " ")
			path, body, _ := strings.Cut(rest, " ")
			code, answer := c.ask(method, "/api/2.0/mlflow/"+path, body)
			fmt.Fprintf(&got, "%d %s\n", code, random.ReplaceAllStringFunc(answer, hide))
			answered = true
		}
		text := strings.TrimRight(got.String(), "\n") + "\n"
		if *rewrite {
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
			return
		}
		if text != string(wanted) {
			t.Errorf("the client gets other answers than %s has; -rewrite writes these:\n%s", file, text)
		}
	})
}

// Files go through any coordinator, and each side finds what the other one has.
func TestMLflowFilesAndOwnInterface(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTracked(t)
		_, answer := c.ask("POST", "/api/2.0/mlflow/runs/create", `{"run_name": "first"}`)
		id := random.FindString(answer)
		address := "/api/2.0/mlflow-artifacts/artifacts/0/" + id + "/artifacts"
		content := strings.Repeat("all work and no play\n", 400_000) // more than a chunk
		for path, content := range map[string]string{"/a%20b/c.txt": content, "/a%20b/c.txt.gz": "zip", "/top": "old"} {
			if code, answer := c.ask("PUT", address+path, content); code != http.StatusOK {
				t.Fatalf("%s: %d %s", path, code, answer)
			}
		}
		if code, _ := c.ask("PUT", address+"/top", "new"); code != http.StatusOK {
			t.Fatal("a file could not be replaced")
		}
		if _, got := c.ask("GET", address+"/top", ""); got != "new" {
			t.Errorf("a file that was replaced has %q", got)
		}
		if _, got := c.ask("GET", address+"/a%20b/c.txt", ""); got != strings.TrimSpace(content) {
			t.Errorf("%d of %d bytes came back", len(got), len(content))
		}
		want := `{"files":[{"path":"a b","is_dir":true},{"path":"top","is_dir":false,"file_size":3}]}`
		if _, got := c.ask("GET", "/api/2.0/mlflow-artifacts/artifacts?path=0/"+id+"/artifacts", ""); got != want {
			t.Errorf("files %s", got)
		}
		for _, path := range []string{"/..%2f..%2fx", "/a/../../b", "/" + strings.Repeat("x", 2000)} {
			if code, answer := c.ask("PUT", address+path, "x"); code == http.StatusOK {
				t.Errorf("%.20s was stored: %s", path, answer)
			}
		}
		if code, answer := c.ask("GET", address+"/none", ""); code != http.StatusNotFound || !strings.Contains(answer, "RESOURCE_DOES_NOT_EXIST") {
			t.Errorf("a file that is not there: %d %s", code, answer)
		}
		if _, got := c.ask("GET", "/version", ""); !strings.HasPrefix(got, "3.") {
			t.Errorf("version %q", got)
		}
	})
}

// Programs that start together set the same new experiment. Each has to get it, since MLflow's client logs to another one if it is refused.
func TestMLflowClientsCreateAnExperimentTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTracked(t)
		look := func() (int, string) {
			return c.ask("GET", "/api/2.0/mlflow/experiments/get-by-name?experiment_name=sweep", "")
		}
		create := func() (int, string) { return c.ask("POST", "/api/2.0/mlflow/experiments/create", `{"name": "sweep"}`) }
		for range 3 {
			if code, answer := look(); code != http.StatusNotFound {
				t.Fatalf("%d %s", code, answer)
			}
		}
		_, first := create()
		for range 2 {
			if code, answer := create(); code != http.StatusOK || answer != first {
				t.Errorf("a client that was told that there is no experiment gets %d %s, and the first one %s", code, answer, first)
			}
		}
		if code, answer := create(); code != http.StatusBadRequest || !strings.Contains(answer, "RESOURCE_ALREADY_EXISTS") {
			t.Errorf("a client that has not looked gets %d %s", code, answer)
		}
	})
}

// What was acknowledged is there, in lists too, whoever leads and however the run is.
func TestLoggedValuesOutliveTheirLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTracked(t)
		_, answer := c.ask("POST", "/api/2.0/mlflow/runs/create", `{"run_name": "outer"}`)
		outer := random.FindString(answer)
		_, answer = c.ask("POST", "/api/2.0/mlflow/runs/create", `{"run_name": "inner", "tags": [{"key": "mlflow.parentRunId", "value": "`+outer+`"}]}`)
		inner := random.FindString(answer)
		log := func(run string, value int) {
			t.Helper()
			body := fmt.Sprintf(`{"run_id": %q, "key": "auc", "value": %d, "timestamp": %[2]d, "step": %[2]d}`, run, value)
			if code, answer := c.ask("POST", "/api/2.0/mlflow/runs/log-metric", body); code != http.StatusOK {
				t.Fatalf("%d %s", code, answer)
			}
		}
		check := func(when string, want int) {
			t.Helper()
			for path, part := range map[string]string{
				"/api/v1/runs?summaries": fmt.Sprintf(`"metrics":{"auc":%d}`, want), "/api/v1/runs/" + outer: fmt.Sprintf(`"value":%d`, want),
				fmt.Sprintf("/api/v1/runs?summaries&filter=metrics.auc=%d", want): `"total":1`,
				"/api/v1/runs/" + outer + "/points":                               fmt.Sprintf(`"auc":%d`, want),
				"/api/v1/curves?runs=1":                                           `"metric":"auc"`,
			} {
				if _, answer := c.ask("GET", path, ""); !strings.Contains(answer, part) {
					t.Errorf("%s: %s has no %s: %s", when, path, part, answer)
				}
			}
		}
		log(outer, 1)
		log(inner, 9)
		check("while it goes on", 1)
		if _, answer := c.ask("GET", "/api/v1/runs?summaries", ""); !strings.Contains(answer, `"children":1`) || strings.Contains(answer, `"inner"`) {
			t.Errorf("a run does not stand for its inner one: %s", answer)
		}
		if err := c.stop[c.leader](); err != nil {
			t.Fatal(err)
		}
		check("after an election", 1)
		log(outer, 2)
		if code, answer := c.ask("POST", "/api/2.0/mlflow/runs/update", `{"run_id": "`+outer+`", "status": "FINISHED"}`); code != http.StatusOK {
			t.Fatalf("%d %s", code, answer)
		}
		check("when it has ended", 2)
		log(outer, 3)
		time.Sleep(time.Minute) // The clock is that of the test: the record of the run is brought up to date.
		check("behind its end", 3)
	})
}

// What programs send may be any number and of any length. It does no harm to the cluster, and is refused if nobody could read it later.
func TestMLflowBearsOddRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTracked(t)
		for _, request := range []struct {
			method, path, body string
			code               int
			want               string
		}{
			{"POST", "/api/2.0/mlflow/experiments/create", `{"name": "fraud"}`, http.StatusOK, `"experiment_id"`},
			{"GET", "/api/2.0/mlflow/experiments/search?page_token=1&max_results=9223372036854775807", "", http.StatusOK, `"Default"`},
			{"GET", "/api/2.0/mlflow/experiments/search?page_token=9223372036854775807&max_results=1", "", http.StatusOK, `"experiments":[]`},
			// Microseconds, where milliseconds are asked for.
			{"POST", "/api/2.0/mlflow/runs/create", `{"run_name": "first", "start_time": 1766590000000000}`, http.StatusOK, `"run_id"`},
			{"POST", "/api/2.0/mlflow/runs/log-metric", `{"run_id": "1", "key": "auc", "value": 0.5, "timestamp": 1766590000000000000}`, http.StatusOK, "{}"},
			{"GET", "/api/v1/runs/1", "", http.StatusOK, `"started_at":"2000-`},
			{"GET", "/api/v1/runs/1/points", "", http.StatusOK, `"auc":0.5`},
			{"POST", "/api/2.0/mlflow/runs/log-metric", `{"run_id": "1", "key": "auc", "dataset_name": "` + strings.Repeat("x", 2<<20) + `"}`, http.StatusBadRequest, "exceeds 500 bytes"},
			{"GET", "/api/2.0/mlflow/metrics/get-history?run_id=1&metric_key=auc", "", http.StatusOK, `"value":0.5`},
			{"PUT", "/api/2.0/mlflow-artifacts/artifacts/0/1/artifacts/model.bin", "x", http.StatusNotFound, "by run id"},
		} {
			if code, answer := c.ask(request.method, request.path, request.body); code != request.code || !strings.Contains(answer, request.want) {
				t.Errorf("%s %s %.100s: %d %s, want %d with %s", request.method, request.path, request.body, code, answer, request.code, request.want)
			}
		}
	})
}

func TestEventFilesHaveLoggedValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTracked(t)
		c.ask("POST", "/api/2.0/mlflow/runs/create", `{"run_name": "first"}`)
		c.ask("POST", "/api/2.0/mlflow/runs/log-metric", `{"run_id": "1", "key": "auc", "value": 0.5, "timestamp": 946684800001, "step": 1}`)
		_, answer := c.ask("GET", "/api/v1/runs/1/tensorboard", "")
		var events struct{ Files []struct{ Content []byte } }
		if err := json.Unmarshal([]byte(answer), &events); err != nil || len(events.Files) != 1 || !bytes.Contains(events.Files[0].Content, []byte("auc")) {
			t.Errorf("%v: %s", err, answer)
		}
	})
}
