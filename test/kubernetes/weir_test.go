//go:build linux

package kubernetes_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/test/kubernetes"
)

func TestMain(m *testing.M) { os.Exit(kubernetes.Main(m)) }

// weir is a Kubernetes cluster with an installation of Weir.
type weir struct {
	*kubernetes.Cluster
	t *testing.T
}

func (w weir) run(name string, test func(weir)) {
	w.t.Run(name, func(t *testing.T) { test(weir{w.For(t), t}) })
}

const installPage = "kubernetes.md"

// commands returns the shell blocks in a section of a page of docs/operations.
func (w weir) commands(page, heading string) (blocks []string) {
	w.t.Helper()
	content, err := os.ReadFile("../../docs/operations/" + page)
	if err != nil {
		w.t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(content), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range regexp.MustCompile("(?ms)^```sh\n(.*?)^```$").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, block[1])
	}
	if len(blocks) == 0 {
		w.t.Fatalf("%s has no commands under %q", page, heading)
	}
	return blocks
}

// writeValues writes the chart's values for a node with two CPUs. engine has further lines for that section.
func (w weir) writeValues(engine string) {
	w.Write("values.yaml", fmt.Sprintf(`
image: %s
storage: %s
coordinators: {storageClass: local, resources: {requests: {cpu: 50m}}}
serving: {resources: {requests: {cpu: 50m}}}
engine:
  resources: {requests: {cpu: 50m}}
  %s`, kubernetes.WeirImage, w.Sh("echo $STORAGE"), engine))
}

// install installs Weir with the commands of its documentation, and logs in as an admin.
func install(t *testing.T) weir {
	w := weir{kubernetes.Start(t), t}
	w.writeValues("")
	w.Sh(w.commands(installPage, "Install")[0])
	w.logIn(w.Sh(w.commands(installPage, "Log in")[0]))
	return w
}

// setTemplate upgrades the installation to a pod template with the given spec.
func (w weir) setTemplate(spec string) {
	w.t.Helper()
	w.writeValues("podTemplate: {spec: " + spec + "}")
	w.Sh(w.commands(installPage, "Upgrade and restart")[0])
}

var loginCommand = regexp.MustCompile(`weir login \S+`)

// logIn runs the command in the output of 'weir token create'.
func (w weir) logIn(output string) {
	w.t.Helper()
	command := loginCommand.FindString(output)
	if command == "" {
		w.t.Fatalf("there is no login command in:\n%s", output)
	}
	w.Sh(command)
}

// member returns the cluster as a new operator of a team sees it.
func (w weir) member(team string) weir {
	created := w.Sh(fmt.Sprintf("weir team add %[1]s >&2; weir token create --user %[1]s-user --team %[1]s --role operator", team))
	c := *w.Cluster
	c.Environment = append(c.Environment[:len(c.Environment):len(c.Environment)], "WEIR_CONTEXT="+w.Dir+"/context-"+team)
	member := weir{&c, w.t}
	member.logIn(created)
	return member
}

var runNumber = regexp.MustCompile(`"number": *(\d+)`)

// submit starts a run and returns its number.
func (w weir) submit(arguments string) string {
	w.t.Helper()
	return runNumber.FindStringSubmatch(w.Sh("weir submit -o json " + arguments))[1]
}

// submitCommand starts a run whose only step runs a script in an image. settings has further lines for "with".
func (w weir) submitCommand(image, script, settings string) string {
	w.t.Helper()
	w.Write("command/workflow.yaml", fmt.Sprintf(`
apiVersion: weir/v1
kind: Workflow
name: command
steps:
  main:
    operator: command
    image: %s
    resources: {cpu: 0.1, memory: 64MiB}
    with:
      command: [sh, script.sh]
      %s`, image, settings))
	w.Write("command/script.sh", script)
	return w.submit("command/workflow.yaml")
}

// output waits for a run to succeed, and returns one of its outputs.
func (w weir) output(run, name string) string {
	w.t.Helper()
	shown := w.Sh(fmt.Sprintf("weir run watch %[1]s >&2 && weir run show %[1]s", run))
	found := regexp.MustCompile(regexp.QuoteMeta(name) + ` +(\S+)`).FindStringSubmatch(shown)
	if found == nil {
		w.t.Fatalf("run %s has no output %s:\n%s", run, name, shown)
	}
	return found[1]
}

// awaitShown waits until 'weir run show' prints a text.
func (w weir) awaitShown(run, text string) {
	w.t.Helper()
	w.Write("wanted", text)
	w.Await("weir run show " + run + " > shown; cat shown; grep -qFf wanted shown")
}

// awaitCheckpoint waits until a run has saved another checkpoint.
func (w weir) awaitCheckpoint(run string) {
	w.t.Helper()
	w.Await(w.nextCheckpoint(run))
}

// nextCheckpoint returns a script that succeeds once a run has more checkpoints than now.
func (w weir) nextCheckpoint(run string) string {
	w.t.Helper()
	count := "weir run show " + run + " -o json | { grep -c '\"kind\": *\"checkpoint\"' || true; }"
	return fmt.Sprintf("[ $(%s) -gt %s ]", count, w.Sh(count))
}

// deletePodAfterCheckpoint deletes the pod whose name contains a text, once the run has saved another checkpoint.
func (w weir) deletePodAfterCheckpoint(run, text, flags string) {
	w.t.Helper()
	w.awaitCheckpoint(run)
	w.Sh(fmt.Sprintf("kubectl -n weir-tasks delete %s $(kubectl -n weir-tasks get pods -o name | grep -e '%s')", flags, text))
}

// requireDeletedPods fails unless a run has lost a number of processes to deleted pods.
func (w weir) requireDeletedPods(run string, count int) {
	w.t.Helper()
	if shown := w.Sh("weir run show -o json " + run); strings.Count(shown, "its pod was deleted") < count {
		w.t.Errorf("run %s does not report %d deleted pods:\n%s", run, count, shown)
	}
}

// requireNoCrashes fails if a container of Weir's own pods has been restarted.
func (w weir) requireNoCrashes() {
	w.t.Helper()
	if counts := w.Sh("kubectl -n weir get pods -o jsonpath='{..restartCount}'"); strings.Trim(counts, "0 ") != "" {
		w.t.Errorf("the containers have restarted %s times:\n%s", counts, w.Describe())
	}
}

// localDigest returns the digest of the digits example on a development cluster.
func (w weir) localDigest(arguments string) string {
	return regexp.MustCompile(`train\.digest +(\S+)`).FindStringSubmatch(w.Sh(`
		export WEIR_CONTEXT=$PWD/context-dev
		weir dev --port 0 --serve-port 0 --dir dev > dev.log 2>&1 &
		trap "kill $!; wait" EXIT
		until weir node ls >/dev/null 2>&1; do sleep 0.2; done
		weir submit examples/digits/digits.yaml --watch ` + arguments + ` >&2
		weir run show last`))[1]
}

// zero is the first image in examples/digits.
const zero = "0,0,5,13,9,1,0,0,0,0,13,15,10,15,5,0,0,3,15,2,0,11,8,0,0,4,12,0,0,8,8,0,0,5,8,0,0,9,8,0,0,4,11,0,1,12,7,0,0,2,14,5,10,12,0,0,0,0,6,13,10,0,0,0"

const predictionsURL = "https://predictions.weir.svc:8000"

func TestInstallation(t *testing.T) {
	w := install(t)
	w.run("the digits example survives a deleted pod, and is served", testDigits)
	w.run("a command finds nothing of another team", testIsolation)
	w.run("a served model finds nothing of another team", testServedCode)
	w.run("a pod that cannot start fails its step", func(w weir) {
		run := w.submitCommand("local.test/Team/Shell:1", "true", "")
		if _, err := w.Try("weir run watch " + run); err == nil || !strings.Contains(err.Error(), "InvalidImageName") {
			w.t.Errorf("got %v", err)
		}
	})
	w.run("a command that exceeds its memory does not blame the node", func(w weir) {
		run := w.submitCommand(kubernetes.ShellImage, `exec sh -c 'x=1; while :; do x=$x$x; done'`, "")
		if _, err := w.Try("weir run watch " + run); err == nil || !strings.Contains(err.Error(), "memory limit") || strings.Contains(err.Error(), "the node ran out") {
			w.t.Errorf("got %v", err)
		}
	})
	w.run("a pod that waits shows the reason", func(w weir) {
		w.setTemplate(`{containers: [{name: task, volumeMounts: [{name: ca, mountPath: /ca}]}], volumes: [{name: ca, secret: {secretName: company-ca}}]}`)
		run := w.submitCommand(kubernetes.ShellImage, "true", "")
		w.awaitShown(run, `secret "company-ca" not found`)
		w.Sh("kubectl -n weir-tasks create secret generic company-ca; weir run watch " + run)
	})
	w.run("pods are admitted under a ResourceQuota", testQuota)
	w.requireNoCrashes()
	w.Await(`[ -z "$(kubectl -n weir-tasks get pods,secrets -l app.kubernetes.io/managed-by=weir -o name)" ]`)
}

func testDigits(w weir) {
	const arguments = "-p epochs=600" // long enough to delete a pod meanwhile
	want := w.localDigest(arguments)
	run := w.submit("examples/digits/digits.yaml " + arguments)
	w.deletePodAfterCheckpoint(run, "-train-worker-0-", "--wait=false")
	if got := w.output(run, "train.digest"); got != want {
		w.t.Errorf("the model has the digest %s on Kubernetes, and %s on a development cluster", got, want)
	}
	w.requireDeletedPods(run, 1)
	if endpoint := w.output(run, "deploy.endpoint"); endpoint != predictionsURL {
		w.t.Errorf("the endpoint is %s, want the Service", endpoint)
	}
	w.Sh(strings.TrimSpace(edit.First(w.commands(installPage, "Call a model")[0], "weir submit", "# weir submit")) + " --fail")
	if response := w.Sh(w.Sh("weir model show digits | grep 'curl .*"+predictionsURL+"'") + " --fail"); !strings.Contains(response, `"outputs"`) {
		w.t.Errorf("the printed curl command returns:\n%s", response)
	}
	if response := w.Sh("weir predict digits " + zero); !strings.Contains(response, "\n0 ") {
		w.t.Errorf("prediction for an image of a zero:\n%s", response)
	}
}
