package cluster_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
)

// The records here contradict the model, so a step fails if and only if it can read them.
func TestVerificationRecordsStayWithTheirTeam(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSharingCluster(t)
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		found, err := imported.Inspect(t.Context(), "../../model/forest/lightgbm/testdata/model.txt", "")
		check(err)
		push := func() *weirv1.NamedVersion {
			version, err := client.StoreModel(t.Context(), s.vision.Control(), found.Description, found.Paths, nil)
			check(err)
			version.Name = "churn"
			response, err := s.vision.Control().AddVersion(t.Context(), &weirv1.AddVersionRequest{Version: version})
			check(err)
			return response.Version
		}
		plain := push()
		found.Description.Verification = []byte(`{"records": [{"inputs": [30, "secret", null], "prediction": [0.01]}]}`)
		if verified := push(); verified.Digest != plain.Digest || strings.Contains(verified.String(), "secret") {
			t.Errorf("the records changed the version from %v to %v", plain, verified)
		}
		s.share("model", "churn", true)

		const spec = `{apiVersion: weir/v1, kind: Workflow, name: score, inputs: {data: {type: file}},
  steps: {predict: {operator: predict, with: {model: churn@1, data: "${inputs.data}"}}}}`
		table := []byte("age,city,store\n30,,\n")
		for member, want := range map[*control.Client]weirv1.RunState{s.vision: weirv1.RunState_RUN_STATE_FAILED, s.speech: weirv1.RunState_RUN_STATE_SUCCEEDED} {
			_, err := member.Control().StoreObjects(t.Context(), &weirv1.StoreObjectsRequest{Contents: [][]byte{table}})
			check(err)
			data := fmt.Sprintf(`{"object": %q, "$file": "table.csv", "bytes": %d}`, cas.Digest(table), len(table))
			run := s.runToEnd(member, &weirv1.SubmitRunRequest{Spec: spec, Inputs: map[string]string{"data": data}}, want).String()
			if strings.Contains(run, "verification: record 1") != (member == s.vision) || strings.Contains(run, "secret") {
				t.Errorf("run: %s", run)
			}
			if strings.Contains(run, "not verified in this step") != (member == s.speech) {
				t.Errorf("only the other team's step must have a note: %s", run)
			}

			stream, err := member.Control().ReadFile(t.Context(), &weirv1.ReadFileRequest{Model: "churn@1"})
			check(err)
			var archive []byte
			for err == nil {
				var part *weirv1.ReadFileResponse
				part, err = stream.Recv()
				archive = append(archive, part.GetContent()...)
			}
			if !errors.Is(err, io.EOF) || !bytes.Contains(archive, []byte("num_leaves")) || bytes.Contains(archive, []byte("secret")) {
				t.Errorf("the download must have the model but not its records; it ended with %v", err)
			}
		}
	})
}

func TestVersionThatFailsItsVerificationGetsNoTraffic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		api := c.client(secret).Control()
		found := orFatal(imported.Inspect(t.Context(), "../../model/forest/lightgbm/testdata/model.txt", ""))(t)
		// LightGBM predicts 0.880701 for the record.
		deploy := func(number int, prediction float64) {
			found.Description.Source = fmt.Sprint(number) // Equal descriptions would be one version.
			found.Description.Verification = fmt.Appendf(nil, `{"records": [{"inputs": [31337, null, null], "prediction": [%v]}]}`, prediction)
			version := orFatal(client.StoreModel(t.Context(), api, found.Description, found.Paths, nil))(t)
			version.Name = "churn"
			orFatal(api.AddVersion(t.Context(), &weirv1.AddVersionRequest{Version: version}))(t)
			settings := fmt.Sprintf(`{"model": "churn@%d", "name": "churn"}`, number)
			orFatal(api.Deploy(t.Context(), &weirv1.DeployRequest{RequestId: rand.Text(), Deployments: []string{settings}}))(t)
		}
		show := func() *weirv1.ShowDeploymentResponse {
			return orFatal(api.ShowDeployment(t.Context(), &weirv1.ShowDeploymentRequest{Name: "churn"}))(t)
		}
		served := func() string {
			input := func(name, datatype string, value any) any {
				return map[string]any{"name": name, "shape": []int{1}, "datatype": datatype, "data": []any{value}}
			}
			endpoint := "http://" + show().Deployment.Tasks[0].Address
			return c.infer(endpoint, "churn", input("age", "FP64", 30), input("city", "BYTES", "Oslo"), input("store", "FP64", 10)).Version
		}
		deploy(1, 0.880701)
		time.Sleep(5 * time.Second)
		deploy(2, 0.01)
		for range 120 {
			if version := served(); version != "1" {
				t.Fatalf("version %s answered", version)
			}
			time.Sleep(time.Second / 2)
		}
		if shown := show().String(); !strings.Contains(shown, "verification: record 1") {
			t.Errorf("the deployment does not report the failure: %s", shown)
		}
		deploy(3, 0.880701)
		time.Sleep(5 * time.Second)
		if version := served(); version != "3" {
			t.Errorf("version %s answered after a correct one was deployed", version)
		}
	})
}
