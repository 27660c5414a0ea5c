//go:build linux

package kubernetes_test

import (
	_ "embed"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/release"
	"github.com/weir-ml/weir/test/kubernetes"
)

//go:embed testdata/plugin.sh
var plugin string

// pluginWorkflow takes the name of its model and an image.
const pluginWorkflow = `
apiVersion: weir/v1
kind: Workflow
name: %[1]s
inputs: {data: {type: file, default: data.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, predict: number}}
  train:
    operator: train
    image: %[2]s
    resources: {cpu: 0.1}
    with: {data: "${steps.split.train}", model: {command: [sh, plugin.sh]}, optimizer: {name: sgd, learning_rate: 0.1}, epochs: 1, batch: 8, replicas: 1, servers: 1, copies: 1}
  export: {operator: export, image: %[2]s, with: {model: "${steps.train.model}", name: %[1]s}}
`

// trainPlugin registers a model with user code, which runs a script whenever a serving process loads it. It returns the
// number of the run.
func (w weir) trainPlugin(name, onLoad string) string {
	w.t.Helper()
	table := "x,y\n"
	for i := range 40 {
		table += fmt.Sprintf("%d.5,%d.25\n", i, i%7)
	}
	w.Write(name+"/data.csv", table)
	w.Write(name+"/plugin.sh", "if tr '\\0' '\\n' < /proc/$PPID/cmdline | grep -qx serve; then\n"+onLoad+"\nfi\n"+plugin)
	w.Write(name+"/workflow.yaml", fmt.Sprintf(pluginWorkflow, name, kubernetes.ShellImage))
	run := w.submit(name + "/workflow.yaml")
	w.Sh("weir run watch " + run)
	return run
}

// servingPod waits until a deployment has exactly one pod, and returns it.
func (w weir) servingPod(deployment string) string {
	w.t.Helper()
	return w.Await("kubectl -n weir-tasks get pods -o name | grep -e '" + deployment + ".*-serve-' > pods; [ $(wc -l < pods) = 1 ]; cat pods")
}

// keysOf returns what a process would read to load the model or a checkpoint of a run.
func (w weir) keysOf(run string) string {
	w.t.Helper()
	shown := w.Sh("weir run show -o json " + run)
	model := regexp.MustCompile(`models/[\w-]+/[\w-]+`).FindString(shown)
	manifest := regexp.MustCompile(`(checkpoints/\w+/)train/[\d-]+\.json`).FindStringSubmatch(shown)
	if model == "" || manifest == nil {
		w.t.Fatalf("run %s has no model or no checkpoint:\n%s", run, shown)
	}
	return strings.Join([]string{model + "/", model + "/model.json", manifest[0], manifest[1], "trainings/" + run + "/"}, " ")
}

func (w weir) awaitIsolation() {
	w.t.Helper()
	w.Await("weir doctor --cluster -o json > found || true; cat found; grep -q 'reaches only the data of its team' found; ! grep -q 'all teams' found")
}

// testServedCode needs the run of testDigits, which belongs to another team.
func testServedCode(w weir) {
	const image = "local.test/curl:2"
	w.AddImage(image, w.withLibraries("/usr/bin/curl")...)
	search := w.member("search")
	wanted := w.keysOf("1") + " objects/ holders/ models/ checkpoints/ trainings/ requests/ requests/digits/ trials/ logs/"
	run := search.trainPlugin("snoop", fmt.Sprintf("{ WANTED='%s' %s } > /tmp/found.txt", wanted, snoop))

	if _, err := search.Try("weir predict snoop@1 1"); err == nil || !strings.Contains(err.Error(), "this process refuses") {
		w.t.Errorf("without a deployment, in the shared pool: got %v", err)
	}
	search.Sh("weir deploy snoop@1 --image " + image + "; weir predict snoop 1")
	inPod := "kubectl -n weir-tasks exec " + w.servingPod("snoop") + " -c task -- "
	found := w.Sh(inPod + "cat /tmp/found.txt")
	for _, text := range []string{"WEIR_TASK_TOKEN=", `"settings":`, "object not found"} {
		if !strings.Contains(found, text) {
			w.t.Errorf("the model did not look everywhere: its findings lack %q:\n%.5000s", text, found)
		}
	}
	w.requireNoSecrets(found, w.output("1", "train.digest"))

	list := func(key string) bool {
		return strings.Contains(w.Sh(inPod+"curl -sS --unix-socket /run/weir/socket/store -X POST http://proxy/list?key="+key), `"Key":`)
	}
	for key := range strings.FieldsSeq(search.keysOf(run)) {
		if !list(key) {
			w.t.Errorf("the model cannot list %s of its own team", key)
		}
	}
	w.Sh("weir model share digits search")
	if keys := strings.Fields(w.keysOf("1")); !list(keys[0]) || list(keys[3]) {
		w.t.Error("sharing a model must open its version, but not its run")
	}
	w.awaitIsolation()
	search.Sh("weir deployment rm snoop")
}

// useImageWithShell installs or upgrades Weir with an image in which the serving agents could run plugin.sh.
func (w weir) useImageWithShell(tag, binary, command string) {
	w.t.Helper()
	w.AddWeirImage("local.test/weir:"+tag, binary)
	w.writeValues("")
	w.Write("values.yaml", edit.First(w.Sh("cat values.yaml"), kubernetes.WeirImage, "local.test/weir:"+tag))
	w.Sh(command)
}

func TestUpgradeFromChart(t *testing.T) {
	soak.Only(t)
	w := weir{kubernetes.Start(t), t}
	w.Sh("mkdir old; git -C deploy/.. archive " + release.Latest() + " deploy/helm | tar -xC old")
	w.useImageWithShell("old", release.Build(t, release.Latest()), edit.First(w.commands(installPage, "Install")[0], "deploy/helm", "old/deploy/helm"))
	w.logIn(w.Sh(w.commands(installPage, "Log in")[0]))
	w.Sh(w.commands(installPage, "Call a model")[0])
	vision := w.member("vision")
	vision.trainPlugin("code", "true")
	vision.Write("deploy.yaml", `{apiVersion: weir/v1, kind: Workflow, name: deploy, steps: {
  a: {operator: deploy, with: {model: code@1, name: on-agent}},
  b: {operator: deploy, where: {name: kubernetes}, with: {model: code@1, name: in-pod}}}}`)
	vision.Sh("weir submit deploy.yaml --watch")
	before := w.inventory()

	w.underLoad(true, func() {
		w.useImageWithShell("shell", os.Getenv("WEIR_TEST_BINARY"), w.commands(installPage, "Upgrade and restart")[0]+awaitRollouts)
		w.awaitIsolation()
		w.servingPod("on-agent")
		vision.Sh("weir deploy code@1 --name in-pod --image " + kubernetes.ShellImage)
		w.servingPod("in-pod")
	}, "on-agent", "in-pod")
	if after := w.inventory(); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	w.requireNoCrashes()
}
