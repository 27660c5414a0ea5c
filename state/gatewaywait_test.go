package state_test

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestDeployStepWaitsForTheGateways(t *testing.T) {
	for _, extra := range []string{"", `,"traffic":0.1`} {
		for _, warning := range []string{"", "n2 lags"} {
			l := priceCluster(t)
			l.lagging = true
			next := commandStep("next")
			next.Needs = []string{"deploy"}
			l.mustApply(t, submit("T", stepDeploying(2, extra), next))
			if steps := l.Switching(); len(steps) > 0 {
				t.Fatalf("%v wait for the gateways before the version is loaded", steps)
			}
			l.serve(t, 2)
			steps := l.Switching()
			if run := l.run(t, "T"); len(steps) != 1 || run.Steps[1].State != weirv1.StepState_STEP_STATE_WAITING {
				t.Fatalf("%q: the next step does not wait for the gateways: %v", extra, run.Steps)
			}
			steps[0].Problem = warning
			l.mustApply(t, deployEntry("", steps...))
			run := l.run(t, "T")
			if outputs := run.Steps[0].Outputs; run.Steps[1].State != weirv1.StepState_STEP_STATE_QUEUED ||
				outputs["version"] != "2" || !strings.Contains(outputs["notes"], warning) || len(l.Switching()) > 0 {
				t.Errorf("%q, %q: after the switch: %v", extra, warning, run.Steps)
			}
		}
	}
}

func TestDeployStepSkipsGatewayWaitUnderFormat5(t *testing.T) {
	l := newLog()
	l.format, l.lagging = 5, true
	l.mustApply(t, submit("T", stepDeploying(1, `,"replicas":0`)))
	if run := l.run(t, "T"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Errorf("run: %v", run)
	}
}

func TestCancellingTheWaitForGatewaysKeepsTheVersion(t *testing.T) {
	l := priceCluster(t)
	l.lagging = true
	l.mustApply(t, submit("T", stepDeploying(2, "")))
	l.serve(t, 2)
	late := l.Switching()
	l.mustApply(t, cancel("T"))
	l.mustApply(t, deployEntry("", late...))
	l.want(t, "2")
	step := l.run(t, "T").Steps[0]
	if step.State != weirv1.StepState_STEP_STATE_CANCELLED || len(step.Outputs) > 0 || !strings.Contains(step.Reason, "version 2 was already deployed") {
		t.Errorf("step: %v", step)
	}
}

func TestLeaderReplacesTheEndpointOfADeployStep(t *testing.T) {
	l := priceCluster(t)
	l.lagging = true
	l.mustApply(t, submit("T", stepDeploying(2, "")))
	l.serve(t, 2)
	steps := l.Switching()
	steps[0].Gateway = "other:8000"
	l.mustApply(t, deployEntry("", steps...))
	if got := l.run(t, "T").Steps[0].Outputs["endpoint"]; got != `"http://other:8000"` {
		t.Errorf("the endpoint is %s", got)
	}
}
