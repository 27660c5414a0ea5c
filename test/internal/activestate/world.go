// Package activestate is the table of every kind of work that can be in progress in a cluster. Each feature must work for
// a member of a team, through a restore, beside agents of earlier releases, and during garbage collection. The tests of
// those conditions run every row, and TestEveryOperatorAndEntryHasARow fails until a new feature has one.
//
// Start with Rows. The rows use only the public API, so they run on in-process and on real clusters.
package activestate

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/workflow"
)

// World is a cluster in which one row runs.
type World struct {
	T *testing.T
	// API has the role operator in one team.
	API, Admin weirv1.ControlClient
	// Output is the start of a command that outputs its next argument, as the elements of a YAML list.
	Output string
	// Webhook is the URL of a receiver that is down until Listen is called.
	Webhook string
	Listen  func()
	// Serve sends a request with an ID to a deployment, and then feedback if it is clicked.
	Serve func(d *weirv1.Deployment, id string, isClicked bool)

	run   string // the id of the last submitted run
	first string // the id of an earlier run that a row needs again
}

// must returns a function that fails the test on an error, and returns the value otherwise.
func must[T any](value T, err error) func(*World) T {
	return func(w *World) T {
		w.T.Helper()
		if err != nil {
			w.T.Fatal(err)
		}
		return value
	}
}

// await polls until a condition holds. The API has no notification for most of them.
func (w *World) await(what string, holds func() bool) {
	w.T.Helper()
	for deadline := time.Now().Add(hang.Timeout); !holds(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			w.T.Fatalf("timed out waiting for %s; the last run is %v", what, w.getRun())
		}
	}
}

func spec(name, fields string) *weirv1.SubmitRunRequest {
	text := fmt.Sprintf("{apiVersion: weir/v1, kind: Workflow, name: %s, seed: 1, %s}", name, fields)
	return &weirv1.SubmitRunRequest{RequestId: rand.Text(), SpecName: name + ".yaml", Spec: text}
}

// submit submits a workflow, and waits until its first step satisfies isActive or the run has ended.
func (w *World) submit(request *weirv1.SubmitRunRequest, step string, isActive func(*weirv1.Step) bool) error {
	response, err := w.API.SubmitRun(w.T.Context(), request)
	if err != nil {
		return err
	}
	w.run = response.Run.Id
	w.await("step "+step, func() bool { return isActive(w.step(step)) || w.hasEnded() })
	return nil
}

func (w *World) getRun() *weirv1.Run {
	response, _ := w.API.GetRun(w.T.Context(), &weirv1.GetRunRequest{Run: w.run}) // The caller waits while there is none.
	return response.GetRun()
}

func (w *World) hasEnded() bool { return workflow.RunEnded(w.getRun().GetState()) }

func (w *World) step(name string) *weirv1.Step {
	for _, step := range w.getRun().GetSteps() {
		if step.Name == name {
			return step
		}
	}
	return nil
}

// result waits for the end of the last run, and returns its state with an output of a step.
func (w *World) result(step, output string) string {
	w.await("the end of the run", w.hasEnded)
	return fmt.Sprint(w.getRun().State, " ", w.step(step).GetOutputs()[output])
}

// addClicks adds 60 records as a version of the dataset clicks.
func (w *World) addClicks(day int) {
	content := []byte("ad,price,click\n")
	for i := range 60 {
		content = fmt.Appendf(content, "a%d,%d,%d\n", day+i%5, i%9, i%9/5)
	}
	must(w.API.StoreObjects(w.T.Context(), &weirv1.StoreObjectsRequest{Contents: [][]byte{content}}))(w)
	value := fmt.Sprintf(`{"$file": "day%d.csv", "object": %q, "bytes": %d}`, day, cas.Digest(content), len(content))
	must(w.API.AddVersion(w.T.Context(), &weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "data", Name: "clicks", Value: value}}))(w)
}

// train submits a workflow that exports a version of the model clicks.
func (w *World) train(epochs int, isActive func(*weirv1.Step) bool) error {
	w.addClicks(0)
	return w.submit(spec("train", fmt.Sprintf(`inputs: {data: {type: file, default: clicks@latest}}, steps: {
		split: {operator: split, with: {data: "${inputs.data}", label: click, categories: [ad]}},
		train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}, epochs: %d, batch: 4, checkpoint_every: 10},
			resources: {cpu: 0.1, memory: 256MiB}},
		evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}},
		export: {operator: export, with: {model: "${steps.train.model}", name: clicks}}}`, epochs)), "train", isActive)
}

// continueClicks submits a warm start on the records of a day. It begins with the step gate.
func (w *World) continueClicks(day int, gate string, isActive func(*weirv1.Step) bool) error {
	w.addClicks(day)
	return w.submit(spec("daily", `inputs: {data: {type: file, default: clicks@latest}}, steps: {gate: `+gate+`,
		split: {operator: split, after: [gate], with: {data: "${inputs.data}", label: click, categories: [ad]}},
		train: {operator: train, with: {data: "${steps.split.train}", from: clicks@latest or none, optimizer: {name: sgd, rate: 0.1}},
			resources: {cpu: 0.1, memory: 256MiB}},
		export: {operator: export, with: {model: "${steps.train.model}", name: clicks}}}`), "gate", isActive)
}

// deploy trains a new version and deploys it with further settings.
func (w *World) deploy(epochs int, settings string, isReady func(*weirv1.Deployment) bool) error {
	if err := w.train(epochs, func(*weirv1.Step) bool { return false }); err != nil {
		return err
	}
	request := &weirv1.DeployRequest{RequestId: rand.Text(), Deployments: []string{`{"model": "clicks@latest"` + settings + "}"}}
	if _, err := w.API.Deploy(w.T.Context(), request); err != nil {
		return err
	}
	w.await("the deployment", func() bool { return isReady(w.show().GetDeployment()) })
	return nil
}

func (w *World) show() *weirv1.ShowDeploymentResponse {
	response, _ := w.API.ShowDeployment(w.T.Context(), &weirv1.ShowDeploymentRequest{Name: "clicks"}) // The caller waits while there is none.
	return response
}
