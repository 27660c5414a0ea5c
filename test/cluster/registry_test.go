package cluster_test

import (
	"context"
	"crypto/rand"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// TestModelsOutliveTheirRuns evaluates a model in a later run, referring to it by version, by alias, through a
// command's output, and after another export.
func TestModelsOutliveTheirRuns(t *testing.T) {
	t.Parallel()
	asAdminAndMember(t, 1, func(t *testing.T, c *cluster, client *control.Client) {
		c.startNode("n1")
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		for { // Wait until the current log format is active.
			_, err := client.Control().SetAlias(ctx, &weirv1.SetAliasRequest{RequestId: rand.Text(), Kind: "model", Name: "m", Alias: "x"})
			if status.Code(err) != codes.FailedPrecondition {
				break
			}
			<-time.After(time.Second)
		}
		first := c.watch(client, c.submit(client, trainingSpec+`
  export: {operator: export, with: {model: "${steps.train.model}", name: m, alias: champion}}
`, digitsInputs(t)).Id, nil)
		if first.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Fatal(describe(first))
		}
		second := c.watch(client, c.submit(client, `
apiVersion: weir/v1
kind: Workflow
name: again
inputs: {data: {type: file}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: label}}
  number: {operator: evaluate, with: {data: "${steps.split.test}", model: m@1}}
  alias: {operator: evaluate, with: {data: "${steps.split.test}", model: m@champion}}
  export: {operator: export, with: {model: m@latest, name: n}}
  exported: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.export.model}"}}
  hand: {operator: command, with: {command: [output, '{"model": ${steps.export.model}}']}}
  handed: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.hand.model}"}}
  table: {operator: evaluate, with: {data: "${inputs.data}", model: m@1}}
  compare: {operator: compare, with: {data: "${steps.split.test}", model: m@1, against: unborn@challenger or none}}
`, digitsInputs(t)).Id, nil)
		if second.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Fatal(describe(second))
		}
		if report, err := client.Control().GetReport(ctx, &weirv1.GetReportRequest{Model: "m@1"}); err != nil || report.Report == "" {
			t.Errorf("report of m@1: %v, %v", report, err)
		}
		found, err := client.Control().ListRuns(ctx, &weirv1.ListRunsRequest{Summaries: true, Filter: "metrics.log_loss > 0 and params.epochs = 3"})
		if err != nil || len(found.Summaries) != 1 || found.Summaries[0].Id != first.Id {
			t.Errorf("search by metric and parameter: %v, %v; want the first run", found, err)
		}
		outputs := make(map[string]map[string]string)
		for _, step := range append(first.Steps, second.Steps...) {
			outputs[step.Name] = step.Outputs
		}
		want := outputs["evaluate"]["log_loss"]
		for _, step := range []string{"number", "alias", "exported", "handed"} {
			if got := outputs[step]["log_loss"]; got != want || want == "" {
				t.Errorf("%s: log loss %s, in the first run %s", step, got, want)
			}
		}
		if got := outputs["table"]["records"]; got != outputs["number"]["records"] {
			t.Errorf("a table with %s records that are not training records was scored on %s", outputs["number"]["records"], got)
		}
		if outputs["compare"]["better"] != "true" {
			t.Errorf("without a challenger: %v", outputs["compare"])
		}
		models, err := client.Control().ListModels(ctx, &weirv1.ListModelsRequest{Model: "n"})
		if err != nil {
			t.Fatal(err)
		}
		if from := models.Versions[0].Lineage.GetMadeFrom(); len(from) != 1 || from[0].Name != "m" || from[0].Version != 1 {
			t.Errorf("n@1 was made from %v", from)
		}

		// A registered workflow keeps its code separate from that of the workflow that uses it.
		if _, err := client.Control().StoreObjects(ctx, &weirv1.StoreObjectsRequest{Contents: [][]byte{[]byte("scripts")}}); err != nil {
			t.Fatal(err)
		}
		digest := cas.Digest([]byte("scripts"))
		_, err = client.Control().AddVersion(ctx, &weirv1.AddVersionRequest{RequestId: rand.Text(), Version: &weirv1.NamedVersion{
			Kind: "workflow", Name: "prep",
			Value: `{"spec": "apiVersion: weir/v1\nkind: Workflow\nname: prep\nsteps: {a: {operator: command, with: {command: [a]}}}", ` +
				`"code": {"": {"$file": "code", "bytes": 7, "folder": true, "object": "` + digest + `"}}}`,
		}})
		if err != nil {
			t.Fatal(err)
		}
		submitted, err := client.Control().SubmitRun(ctx, &weirv1.SubmitRunRequest{
			RequestId: rand.Text(), SpecName: "test.yaml", OwnFolders: true,
			Code: []*weirv1.CodeFolder{{Content: &weirv1.Content{Digest: digest, Bytes: 7}}},
			Spec: "apiVersion: weir/v1\nkind: Workflow\nname: use\nsteps: {a: {operator: prep@1}}",
		})
		if code := submitted.GetRun().GetCode(); err != nil || len(code) != 2 || code[0].Name != "" || code[1].Name != "prep@1" || code[1].Content.Digest != digest {
			t.Errorf("the run has the code %v, %v", code, err)
		}

		_, err = client.Control().SubmitRun(ctx, &weirv1.SubmitRunRequest{RequestId: rand.Text(), SpecName: "test.yaml", Spec: `
apiVersion: weir/v1
kind: Workflow
name: misspelt
steps:
  export: {operator: export, with: {model: m@champoin, name: n}}
`})
		if err == nil || !strings.Contains(err.Error(), `did you mean "champion"`) || !strings.Contains(err.Error(), "test.yaml:6:44") {
			t.Errorf("a misspelt alias: %v", err)
		}
	})
}
