package cluster_test

import (
	"strings"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const secretSpec = `
apiVersion: weir/v1
kind: Workflow
name: secret
steps:
  read: {operator: command, secrets: {TOKEN: HF_TOKEN}, with: {command: [getenv, TOKEN]}}
`

// A step receives the secret that it names, and the API never returns its value.
func TestSecretsAreVisibleOnlyToSteps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startNode("n1")
		client := c.client(secret).Control()
		submitted := &weirv1.SubmitRunRequest{RequestId: "without", SpecName: "secret.yaml", Spec: secretSpec}
		if _, err := client.SubmitRun(t.Context(), submitted); err == nil || !strings.Contains(err.Error(), "weir secret set HF_TOKEN") {
			t.Errorf("submit without the secret: %v", err)
		}
		const value = "hf_of_a_person"
		if _, err := client.SetSecret(t.Context(), &weirv1.SetSecretRequest{Name: "HF_TOKEN", Value: []byte(value)}); err != nil {
			t.Fatal(err)
		}
		listed, err := client.ListSecrets(t.Context(), &weirv1.ListSecretsRequest{})
		if err != nil || len(listed.Secrets) != 1 || listed.Secrets[0].Name != "HF_TOKEN" || len(listed.Secrets[0].Sealed) > 0 {
			t.Errorf("the list is %v, %v", listed, err)
		}
		run := c.submit(c.client(secret), secretSpec, nil)
		run = c.watch(c.client(secret), run.Id, nil)
		if outputs := run.Steps[0].Outputs; outputs["length"] != "14" || outputs["value"] != `"***"` || strings.Contains(run.String(), value) {
			t.Errorf("the step outputs %v\n%s", outputs, describe(run))
		}
	})
}

func TestUsersTokenReplacesTheMLflowToken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		if _, err := c.client(secret).Control().SetSecret(t.Context(), &weirv1.SetSecretRequest{Name: "MINE", Value: []byte("of_a_user")}); err != nil {
			t.Fatal(err)
		}
		run := c.submit(c.client(secret), `
apiVersion: weir/v1
kind: Workflow
name: mlflow
steps:
  read: {operator: command, secrets: {MLFLOW_TRACKING_TOKEN: MINE}, with: {command: [getenv, MLFLOW_TRACKING_TOKEN], mlflow: true}}
`, nil)
		run = c.watch(c.client(secret), run.Id, nil)
		if run.Steps[0].Outputs["length"] != "9" {
			t.Errorf("the step outputs %v\n%s", run.Steps[0].Outputs, describe(run))
		}
	})
}
