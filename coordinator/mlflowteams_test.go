package coordinator_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
)

// asTeam sends a request as the MLflow client does, on behalf of a team.
func (c *mlflowCluster) asTeam(team, method, path, body string) (int, string) {
	c.t.Helper()
	request, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.host+":1/api/"+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	request.SetBasicAuth("ann", "secret")
	request.Header.Set("Weir-Team", team)
	response, err := c.client.Do(request)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	got, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return response.StatusCode, string(got)
}

// MLflow clients see only their team's experiments, runs, files and models, and may reuse another team's experiment
// names.
func TestMLflowClientsOfTeams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMLflowCluster(t)
		must := func(team, method, path, body string) map[string]any {
			t.Helper()
			code, text := c.asTeam(team, method, path, body)
			got := make(map[string]any)
			if code != http.StatusOK || json.Unmarshal([]byte(text), &got) != nil {
				t.Fatalf("%s %s for %s: %d %s", method, path, team, code, text)
			}
			return got
		}
		if code, text := c.asTeam("vision", "POST", "2.0/mlflow/experiments/create", `{"name":"vista"}`); code != http.StatusNotFound {
			t.Errorf("an experiment of a team that does not exist: %d %s", code, text)
		}
		admin, err := control.New(control.Config{Addresses: []string{c.leader + ":1"}, Token: "secret", Dial: c.network.Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer admin.Close()
		for _, team := range []string{"vision", "speech"} {
			if _, err := admin.Control().ChangeTeam(t.Context(), &weirv1.ChangeTeamRequest{Team: team}); err != nil {
				t.Fatal(err)
			}
		}
		experiment := must("vision", "POST", "2.0/mlflow/experiments/create", `{"name":"vista","tags":[{"key":"vista","value":"vista"}]}`)["experiment_id"].(string)
		created := must("vision", "POST", "2.0/mlflow/runs/create", `{"experiment_id":"`+experiment+`","run_name":"vista"}`)
		run := created["run"].(map[string]any)["info"].(map[string]any)["run_id"].(string)
		file := "2.0/mlflow-artifacts/artifacts/" + experiment + "/" + run + "/artifacts/vista.txt"
		must("vision", "PUT", file, "vista")
		must("vision", "POST", "2.0/mlflow/runs/log-metric", `{"run_id":"`+run+`","key":"vista","value":1,"timestamp":1,"step":0}`)
		must("vision", "POST", "2.0/mlflow/registered-models/create", `{"name":"vista"}`)
		logged := must("vision", "POST", "2.0/mlflow/logged-models", `{"experiment_id":"`+experiment+`","name":"vista"}`)
		model := logged["model"].(map[string]any)["info"].(map[string]any)["model_id"].(string)

		before := fmt.Sprint(must("vision", "GET", "2.0/mlflow/runs/get?run_id="+run, ""))
		for _, request := range []struct{ method, path, body string }{
			{"POST", "2.0/mlflow/experiments/search", `{"max_results":100}`},
			{"GET", "2.0/mlflow/experiments/get?experiment_id=" + experiment, ""},
			{"GET", "2.0/mlflow/experiments/get-by-name?experiment_name=vista", ""},
			{"POST", "2.0/mlflow/experiments/update", `{"experiment_id":"` + experiment + `","new_name":"mine"}`},
			{"POST", "2.0/mlflow/experiments/delete", `{"experiment_id":"` + experiment + `"}`},
			{"POST", "2.0/mlflow/runs/search", `{"experiment_ids":["` + experiment + `","0"]}`},
			{"GET", "2.0/mlflow/runs/get?run_id=" + run, ""},
			{"POST", "2.0/mlflow/runs/update", `{"run_id":"` + run + `","status":"FAILED"}`},
			{"POST", "2.0/mlflow/runs/delete", `{"run_id":"` + run + `"}`},
			{"POST", "2.0/mlflow/runs/log-metric", `{"run_id":"` + run + `","key":"m","value":1,"timestamp":1,"step":0}`},
			{"POST", "2.0/mlflow/runs/log-batch", `{"run_id":"` + run + `","params":[{"key":"a","value":"b"}]}`},
			{"POST", "2.0/mlflow/runs/set-tag", `{"run_id":"` + run + `","key":"a","value":"b"}`},
			{"GET", "2.0/mlflow/metrics/get-history?metric_key=vista&run_id=" + run, ""},
			{"GET", "2.0/mlflow/metrics/get-history-bulk?metric_key=vista&run_id=" + run, ""},
			{"GET", "2.0/mlflow/artifacts/list?run_id=" + run, ""},
			{"GET", "2.0/mlflow-artifacts/artifacts?path=" + experiment + "/" + run + "/artifacts", ""},
			{"GET", file, ""},
			{"PUT", file, "other"},
			{"DELETE", file, ""},
			{"GET", "2.0/mlflow/registered-models/get?name=vista", ""},
			{"GET", "2.0/mlflow/registered-models/search", ""},
			{"DELETE", "2.0/mlflow/registered-models/delete", `{"name":"vista"}`},
			{"GET", "2.0/mlflow/model-versions/search", ""},
			{"POST", "2.0/mlflow/model-versions/create", `{"name":"mine","source":"runs:/` + run + `/vista.txt"}`},
			{"GET", "2.0/mlflow/logged-models/" + model, ""},
			{"POST", "2.0/mlflow/logged-models/search", `{"experiment_ids":["` + experiment + `"]}`},
			{"DELETE", "2.0/mlflow/logged-models/" + model, ""},
		} {
			code, got := c.asTeam("speech", request.method, request.path, request.body)
			scrubbed := strings.NewReplacer(run, "", experiment, "").Replace(got)
			if (code == http.StatusOK && strings.Contains(scrubbed, "vista")) || (code != http.StatusOK && code != http.StatusNotFound && code != http.StatusBadRequest) {
				t.Errorf("%s %s leaks to another team: %d %s", request.method, request.path, code, got)
			}
		}
		if after := fmt.Sprint(must("vision", "GET", "2.0/mlflow/runs/get?run_id="+run, "")); after != before {
			t.Errorf("another team has changed a run:\n%s\n%s", before, after)
		}
		if code, content := c.asTeam("vision", "GET", file, ""); code != http.StatusOK || content != "vista" {
			t.Errorf("another team has changed a file: %d %s", code, content)
		}
		must("speech", "POST", "2.0/mlflow/experiments/create", `{"name":"vista"}`) // Experiment names are per team.
	})
}
