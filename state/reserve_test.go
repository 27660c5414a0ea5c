package state_test

import (
	"fmt"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
)

// Twelve deployments without explicit resources leave a node's CPUs free for a training job.
func TestDeploymentsLeaveCPUForTraining(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1")) // four cores and 4 GiB
	for i := range 12 {
		spec := fmt.Sprintf(`{apiVersion: weir/v1, kind: Workflow, name: w, inputs: {data: {type: file, default: a.csv}}, steps: {
			split: {operator: split, with: {data: "${inputs.data}", label: y}},
			train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}}},
			export: {operator: export, with: {model: "${steps.train.model}", name: m}},
			deploy: {operator: deploy, with: {model: "${steps.export.model}", name: d%d}}}}`, i)
		compiled, err := workflow.Compile("spec.yaml", spec, workflow.Options{})
		if err != nil {
			t.Fatal(err)
		}
		steps := compiled.Steps()
		export, deploy := exportStep(), steps[len(steps)-1]
		run := fmt.Sprintf("R%d", i)
		l.mustApply(t, submit(run, export, deploy))
		l.start(t)
		l.mustApply(t, outputs(run+"/export/1/worker/0/1", map[string]string{"model": `{"name": "m", "prefix": "models/m/1", "digest": "d"}`}))
		l.mustApply(t, taskStatus(run+"/export/1/worker/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
		if started := l.start(t); len(started) != 1 {
			t.Fatalf("deployment %d starts %v", i, started)
		}
	}
	l.mustApply(t, submit("T", trainStep(0)))
	if started := l.start(t); len(started) != 4 {
		t.Errorf("the training job started %v, want 4 tasks", started)
	}
}

func TestReservationOfADeploymentChangesWhileItServes(t *testing.T) {
	l := newLog()
	l.format = uint32(rules.Reservation)
	l.mustApply(t, nodeJoined("n1"))
	ids := l.export(t, "A")
	idle := stateview.PossiblyIdle(l.Machine, func(string, string) bool { return false })
	if len(idle) != 1 || idle[0].Deployment != "d" || idle[0].Step != "deploy" {
		t.Fatalf("deployments with the reservation of the first release: %+v", idle)
	}
	reserve := func(run string) *weirv1.Entry {
		return &weirv1.Entry{Command: &weirv1.Entry_Reservation{Reservation: &weirv1.Reservation{
			Deployment: "d", RunId: run, Resources: &weirv1.Resources{MemoryBytes: 256 << 20},
		}}}
	}
	if l.apply(reserve("B")).Err == nil {
		t.Error("a reservation for another run's deployment is accepted")
	}
	l.mustApply(t, reserve("A"))
	if used := l.Nodes()[0].Used.CpuMillis; used != 0 || len(stateview.PossiblyIdle(l.Machine, func(string, string) bool { return false })) != 0 {
		t.Errorf("the idle model reserves %d millicores", used)
	}
	if desired := stateview.Desired(l.Machine); len(desired) != 1 || desired[0].TaskId != ids[0] {
		t.Errorf("the process was not kept: %v", desired)
	}
}
