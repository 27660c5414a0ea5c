//go:build linux

package kubernetes_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/kubernetes"
	"github.com/weir-ml/weir/test/python"
)

const torchImage = "local.test/torch:1"

// addTorchImage loads an image with the interpreter of the tests, which must be in a conda environment, and PyTorch.
func (w weir) addTorchImage(interpreter string) {
	needed := strings.Fields("filelock fsspec functorch jinja2 markupsafe mpmath networkx numpy optree sympy torch torchgen typing_extensions.py")
	files := []kubernetes.File{{Source: filepath.Dir(filepath.Dir(interpreter)), Target: "/opt/python", Skip: func(path string) bool {
		dir, name := filepath.Split(path)
		return (strings.HasSuffix(dir, "/site-packages/") && !slices.Contains(needed, name) && !strings.HasPrefix(name, "torch-")) ||
			slices.Contains([]string{"include", "share", "conda-meta"}, name)
	}}}
	w.AddImage(torchImage, append(files, w.systemLibraries(interpreter)...)...)
}

// systemLibraries returns what the interpreter and PyTorch load from outside their environment.
func (w weir) systemLibraries(interpreter string) (files []kubernetes.File) {
	for _, program := range []string{interpreter, filepath.Join(interpreter, "../../lib/libtorch_cpu.so")} {
		files = append(files, w.withLibraries(program)[1:]...)
	}
	return files
}

const moduleArguments = "module/workflow.yaml -p data=examples/digits/digits.csv.gz"

const moduleWorkflow = `
apiVersion: weir/v1
kind: Workflow
name: module
inputs: {data: {type: file}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: label, holdout: 0.2}}
  train:
    operator: train
    image: ` + torchImage + `
    resources: {cpu: 0.25, memory: 1GiB}
    with:
      data: ${steps.split.train}
      model: {class: "net:Net"}
      optimizer: {name: adam, learning_rate: 0.003}
      epochs: 60
      batch: 32
      replicas: 2
      workers: 2
      checkpoint_every: 100
  evaluate:
    operator: evaluate
    image: ` + torchImage + `
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}
`

const module = `import torch

class Net(torch.nn.Sequential):
    def __init__(self, inputs, outputs):
        super().__init__(torch.nn.Linear(inputs, 32), torch.nn.ReLU(), torch.nn.Dropout(0.1), torch.nn.Linear(32, outputs))
`

// withoutGraph is a method that keeps the module from being exported to ONNX, so that serving it needs Python.
const withoutGraph = `
    def forward(self, x):
        with torch.autocast("cpu", torch.bfloat16):
            return super().forward(x).float()
`

func TestPythonJobsSurviveDeletedPods(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "torch")
	admin := install(t)
	admin.addTorchImage(interpreter)
	w := admin.member("vision")
	w.run("a module in its own image", func(w weir) {
		w.Write("module/workflow.yaml", moduleWorkflow)
		w.Write("module/net.py", module)
		clean := w.submit(moduleArguments)
		want := w.output(clean, "train.digest")
		run := w.submit(moduleArguments)
		w.deletePodAfterCheckpoint(run, "-train-worker-1-", "--force --grace-period=0")
		w.deletePodAfterCheckpoint(run, "-train-ps-0-", "")
		if got := w.output(run, "train.digest"); got != want || w.output(run, "evaluate.accuracy") != w.output(clean, "evaluate.accuracy") {
			w.t.Errorf("the digest is %s with deleted pods, and %s without", got, want)
		}
		w.requireDeletedPods(run, 2)
	})
	w.run("the module is served in a task pod", func(w weir) {
		w.Write("module/net.py", module+withoutGraph)
		w.Write("module/workflow.yaml", edit.First(moduleWorkflow, "epochs: 60", "epochs: 5")+`
  deploy: {operator: deploy, image: `+torchImage+`, with: {model: "${steps.train.model}", name: module}}`)
		w.Sh("weir submit --watch " + moduleArguments)
		if response := w.Sh("kubectl -n weir-tasks get pods | grep -e -serve-; weir predict module " + zero); !strings.Contains(response, "\n0 ") {
			w.t.Errorf("prediction for an image of a zero:\n%s", response)
		}
		w.Sh("weir deployment rm module")
		if _, err := w.Try("weir deploy module@1"); err == nil || !strings.Contains(err.Error(), "with an 'image'") {
			w.t.Errorf("in Weir's image, which has no Python: got %v", err)
		}
	})
	w.run("a distributed script with two ranks", func(w weir) {
		w.Sh("cp -rL examples/ddp ddp")
		w.Write("ddp/ddp.yaml", edit.First(w.Sh("cat ddp/ddp.yaml"), "resources: {cpu: 1,", "image: "+torchImage+"\n    resources: {cpu: 0.5,"))
		weights := func(run string) string {
			return w.Sh(fmt.Sprintf("weir run watch %[1]s >&2; weir run fetch %[1]s train.model model-%[1]s.pt >&2; sha256sum < model-%[1]s.pt", run))
		}
		const arguments = "ddp/ddp.yaml -p steps=1500"
		want := weights(w.submit(arguments))
		run := w.submit(arguments)
		w.deletePodAfterCheckpoint(run, "-train-command-1-", "")
		if got := weights(run); got != want {
			w.t.Errorf("the weights have the digest %s with a deleted pod, and %s without", got, want)
		}
		if log := w.Sh("weir run logs " + run); !strings.Contains(log, "resuming from step") {
			w.t.Errorf("the script did not resume:\n%s", log)
		}
	})
}
