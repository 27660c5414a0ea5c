package e2e

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/hang"
)

const redeploySpec = `apiVersion: weir/v1
kind: Workflow
name: NAME
inputs: {data: {type: file, default: parcels.csv}, epochs: {type: integer, default: 1}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: late, missing: mean}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: adam, rate: 0.1}, epochs: "${inputs.epochs}"}}
  export: {operator: export, with: {model: "${steps.train.model}", name: NAME}}
  deploy: {operator: deploy, with: {model: "${steps.export.model}"}}
  alias: {operator: export, after: [deploy], with: {model: "${steps.export.model}", name: NAME, alias: champion}}
`

// TestRedeploy follows one deployment through new versions, rollbacks, drifting inputs and invalid requests.
func TestRedeploy(t *testing.T) {
	t.Parallel()
	c, directory := pooledCluster(t), t.TempDir()
	name := "parcels-" + strings.ToLower(rand.Text()[:8]) // The cluster outlives the test, and keeps its models.
	table := "weight,distance,late\n"
	for i := range 500 {
		table += fmt.Sprintf("%d,%d,%t\n", i%17, i%29, i%29 > 14)
	}
	for file, content := range map[string]string{
		"parcels.csv": table, "parcels.yaml": redeploySpec, "sliced.yaml": "[{model: NAME@2, slices: [distance], change_inputs: true}]",
		"imported.yaml": `{apiVersion: weir/v1, kind: Workflow, name: imported, steps: {deploy: {operator: deploy,
  with: {model: imported-NAME@1, name: NAME, change_inputs: true}}}}`,
	} {
		if err := os.WriteFile(filepath.Join(directory, file), []byte(strings.ReplaceAll(content, "NAME", name)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	must := func(want string, arguments ...string) string {
		t.Helper()
		r := c.weir(t, arguments...)
		if r.code != 0 || !strings.Contains(r.stdout, want) {
			t.Fatalf("weir %v: exit code %d, want output with %q:\n%s%s", arguments, r.code, want, r.stdout, r.stderr)
		}
		return r.stdout
	}
	var endpoint string
	post := func(path, body string) (*http.Response, string) {
		t.Helper()
		response, err := http.Post(endpoint+path, "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		content, _ := io.ReadAll(response.Body) // A truncated body fails the comparison.
		return response, string(content)
	}
	predict, record := "/v1/models/"+name+":predict", `{"weight": null, "distance": 3}`

	c.mustSucceed(t, filepath.Join(directory, "parcels.yaml")).step(t, "deploy").output(t, "endpoint", &endpoint)
	defer c.weir(t, "deployment", "rm", name)
	if out := must(name+": log 0 -> 1", "deploy", name+"@1", "--replicas", "1..2", "--log", "1"); !strings.Contains(out, name+": replicas 1 -> 1..2") {
		t.Errorf("the change of the replicas is not printed:\n%s", out)
	} else if strings.Contains(out, "rollback") {
		t.Errorf("a rollback is advised, but there is no earlier version:\n%s", out)
	}
	var aliased struct{ Version int }
	c.mustSucceed(t, filepath.Join(directory, "parcels.yaml"), "-p", "epochs=2").step(t, "alias").output(t, "model", &aliased)
	if aliased.Version != 2 {
		t.Errorf("the alias is on version %d, and version 2 is deployed", aliased.Version)
	}
	rollback := regexp.MustCompile(`weir (deployment rollback .*)`).FindStringSubmatch(must("weir deployment rollback", "deploy", name+"@2"))
	for range 3 {
		for i, command := range [][]string{strings.Fields(rollback[1]), {"deploy", name + "@2"}} {
			out := must("", command...)
			if response, _ := post(predict, `{"instances": [`+record+`]}`); response.Header.Get("Weir-Version") != fmt.Sprint(i+1) || strings.Contains(out, "->") {
				t.Errorf("version %s responds after %v:\n%s", response.Header.Get("Weir-Version"), command, out)
			}
		}
	}
	must("does not check prediction quality", "deploy", name+"@1", "--canary")
	if response, _ := post(predict, `{"instances": [`+record+`]}`); response.Header.Get("Weir-Prediction") == "" {
		t.Error("the gateway has not applied the rollout yet")
	}
	must("", "deployment", "rollback", name)
	must("from 1 to 2", "deployment", "show", name)
	must(name+": log 1 -> 0", "deploy", name+"@2", "--log", "0")

	// The error for a plain record shows a request that works.
	_, body := post("/v2/models/"+name+"/infer", record)
	var refusal struct{ Error string }
	_ = json.Unmarshal([]byte(body), &refusal) // An error makes the match below fail.
	advice := regexp.MustCompile(`POST (\[.*\]) to (\S+)`).FindStringSubmatch(refusal.Error)
	if advice == nil {
		t.Fatalf("no advice in %s", body)
	}
	for deadline := time.Now().Add(hang.Timeout); !strings.Contains(must("", "deployment", "show", name), "400 "+refusal.Error); {
		if time.Now().After(deadline) { // Gateways report once a second.
			t.Fatal("the 4xx response is not shown")
		}
		post("/v2/models/"+name+"/infer", record) // An agent drops a report that the next one overtakes.
		time.Sleep(250 * time.Millisecond)
	}
	must(`"top_rejection": {`, "deployment", "show", name, "-o", "json")
	batch := edit.First(advice[1], "RECORD, ...", record+strings.Repeat(","+record, 49))
	for range 10 {
		if response, body := post(edit.First(advice[2], "NAME", name), batch); response.StatusCode != http.StatusOK {
			t.Fatalf("the advised request fails: %s", body)
		}
	}
	must("missing in 100% of records, 0% in training", "deployment", "show", name)
	if r := c.weir(t, "deploy", name+"@2", "--drift", "{mute: [wieght]}"); r.code == 0 || !strings.Contains(r.stderr, `did you mean "weight"?`) {
		t.Errorf("a misspelled column: exit code %d: %s", r.code, r.stderr)
	}
	must(name+": drift {} -> {thresholds: {distance: 90}, mute: [weight, weir_prediction]}",
		"deploy", name+"@2", "--drift", "{mute: [weight, weir_prediction], thresholds: {distance: 90}}")
	for deadline := time.Now().Add(hang.Timeout); !strings.Contains(must("Muted: weight", "deployment", "show", name), "No drift detected in 5"); {
		if time.Now().After(deadline) {
			t.Fatal("the serving process does not apply the drift settings")
		}
		time.Sleep(250 * time.Millisecond)
	}

	// This imported model has no named columns, so it cannot have slices. Deploying it removes them, from the CLI and
	// from a step.
	must("", "model", "pull", name, filepath.Join(directory, "pulled"), "--format", "onnx")
	must("", "model", "push", "imported-"+name, filepath.Join(directory, "pulled", "model.onnx"))
	for _, command := range [][]string{
		{"deploy", "imported-" + name, "--name", name, "--change-inputs"}, {"submit", filepath.Join(directory, "imported.yaml"), "--watch"},
	} {
		must("slices [] -> [distance]", "deploy", "--file", filepath.Join(directory, "sliced.yaml"))
		if r := c.weir(t, command...); r.code != 0 || !strings.Contains(r.stdout+r.stderr, name+": slices [distance] -> []") {
			t.Errorf("weir %v: exit code %d:\n%s%s", command, r.code, r.stdout, r.stderr)
		}
	}
	must("Drift is not measured", "deployment", "show", name)
}
