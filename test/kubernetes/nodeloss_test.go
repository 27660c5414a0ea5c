//go:build linux

package kubernetes_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/lab"
	"github.com/weir-ml/weir/test/kubernetes"
	"github.com/weir-ml/weir/test/python"
)

// moveToSecondNode leaves the quorum on node1. The loss of node2 then also takes a coordinator, a gateway and the engine's agent.
func (w weir) moveToSecondNode() {
	w.t.Helper()
	w.Sh(`kubectl cordon node1
		kubectl -n weir delete pod/weir-2 pod/weir-serving-1 $(kubectl -n weir get pods -o name | grep engine)`)
	w.Await("[ $(kubectl -n weir get pods --field-selector spec.nodeName=node2 -o name | wc -l) = 3 ]")
	w.Sh("kubectl uncordon node1; " + awaitRollouts)
}

// spread is the part of a pod template that puts tasks on both nodes.
const spread = `affinity: {podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: ` +
	`{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app.kubernetes.io/managed-by: weir}}}}]}}`

// mountPython gives all tasks the conda environment of the tests. Loading it into both nodes as an image would take minutes.
// resources is that field of the task's container.
func (w weir) mountPython(interpreter, resources string) {
	w.t.Helper()
	const image = "local.test/libc:1"
	w.AddImage(image, w.systemLibraries(interpreter)...)
	w.Apply(fmt.Sprintf(`
apiVersion: v1
kind: PersistentVolume
metadata: {name: %[1]s}
spec: {capacity: {storage: 1Gi}, accessModes: [ReadOnlyMany], hostPath: {path: %[2]s}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: python, namespace: weir-tasks}
spec: {volumeName: %[1]s, storageClassName: "", accessModes: [ReadOnlyMany], resources: {requests: {storage: 1Gi}}}`,
		strings.ToLower(w.t.Name()), filepath.Dir(filepath.Dir(interpreter))))
	w.setTemplate(`{containers: [{name: task, image: "` + image + `", resources: ` + resources + `, ` +
		`volumeMounts: [{name: python, mountPath: /opt/python, readOnly: true}]}], ` +
		`volumes: [{name: python, persistentVolumeClaim: {claimName: python, readOnly: true}}], ` + spread + "}")
}

// tasksOnSecondNode lists the running task pods of node2, and fails if there are none.
const tasksOnSecondNode = "kubectl -n weir-tasks get pods --field-selector spec.nodeName=node2,status.phase=Running -o name | grep ."

func TestPythonScriptSurvivesADrain(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "torch")
	w := install(t)
	w.AddNode()
	w.mountPython(interpreter, "{}")
	l := lab.New(t, w.member("vision"))
	l.Start()
	l.RequireSaveOnNotice(120, func() {
		t.Log(w.Sh(tasksOnSecondNode))
		w.Sh("kubectl drain node2 --force --delete-emptydir-data --ignore-daemonsets; kubectl uncordon node2")
	})
	l.RequireExact(1)
	l.RequireFork()
	w.requireNoCrashes()
}

func TestPythonScriptSurvivesALostNode(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "torch")
	w := install(t)
	w.AddNode()
	w.mountPython(interpreter, "{}")
	w.moveToSecondNode()
	member := w.member("vision")
	l := lab.New(t, member)
	l.Start()
	member.awaitCheckpoint("last")
	l.AwaitStep(1, 150)
	old := w.Sh(tasksOnSecondNode)
	lostAt := time.Now()
	w.Disconnect()
	next := l.AwaitStep(2, 1)
	t.Logf("step %d ran %v after the loss of %s", next.Number, next.At.Sub(lostAt).Round(time.Second), old)
	w.Reconnect()
	w.Sh("kubectl -n weir-tasks wait --for delete --timeout 5m " + old)
	l.RequireExact(1)
	if last := l.AwaitStep(1, 440); last.Start != next.Start {
		t.Errorf("the return of the node has restarted the script: start %d ran the last step", last.Start)
	}
}

// The kubelets stop reporting one after the other, as in an outage of the control plane, and recover in the opposite order.
func TestHealthyRanksOutlastUnreachableNodes(t *testing.T) {
	soak.Only(t)
	admin := install(t)
	admin.AddNode()
	admin.setTemplate("{" + spread + "}")
	w := admin.member("vision")
	run := w.submitCommand(kubernetes.ShellImage, "echo started; sleep 1h", "processes: 2")
	starts := "weir run logs " + run + " | grep -c 'started$'"
	w.Await("[ $(" + starts + ") = 2 ]")
	w.Await(tasksOnSecondNode) // The kubelet reports a pod as running only after it has started.
	const livePods = `kubectl -n weir-tasks get pods -o jsonpath='{range .items[*]}{.metadata.uid}{.metadata.deletionTimestamp} {end}'`
	before := w.Sh(livePods)
	awaitReady := func(node, status string) { w.Await("kubectl wait --for condition=Ready=" + status + " node/" + node) }
	awaitProbes := func(count int) {
		w.Await(fmt.Sprintf(`[ $(grep -h 'but its task responds' "$TMPDIR"/log/pods/*engine*/*/*.log | wc -l) -ge %d ] || [ "$(%s)" != '%s' ]`,
			count, livePods, before))
	}

	resumeSecond := w.PauseKubelet("node2")
	awaitReady("node2", "Unknown")
	awaitProbes(1)
	resumeFirst := w.PauseKubelet("node1")
	awaitReady("node1", "Unknown")
	resumeFirst()
	awaitReady("node1", "True")
	awaitProbes(2)
	resumeSecond()
	awaitReady("node2", "True")

	w.Sh(awaitRollouts)
	if after := w.Sh(livePods); after != before || w.Sh(starts) != "2" {
		t.Errorf("the pods %s have become %s:\n%s", before, after, w.Sh("weir run show "+run))
	}
}

func TestTrainingAndServingSurviveALostNode(t *testing.T) {
	soak.Only(t)
	const arguments = "-p epochs=600"
	admin := install(t)
	want := admin.localDigest(arguments)
	admin.AddNode()
	admin.setTemplate("{" + spread + "}")
	admin.moveToSecondNode()
	w := admin.member("vision")
	w.Sh("weir submit examples/digits/digits.yaml --watch; weir deploy digits@1 --replicas 2")
	t.Log(w.Sh("weir deployment show digits"))

	run := w.submit("examples/digits/digits.yaml " + arguments)
	w.awaitCheckpoint(run)
	t.Log(w.Sh(tasksOnSecondNode))
	// Until Kubernetes notices the loss, the Service also sends connections to the lost gateway. The other one must not fail.
	gateway := w.Sh("kubectl -n weir get pod weir-serving-0 -o jsonpath='{.status.podIP}'")
	w.underLoadAt("https://"+gateway+":8000", false, func() {
		lostAt := time.Now()
		w.Disconnect()
		w.Await("kubectl -n weir wait --for condition=Ready=false pod/weir-serving-1")
		t.Logf("the lost gateway left the Service after %v", time.Since(lostAt).Round(time.Second))
		t.Log(w.Sh("weir run show " + run))
		// If no task needs a new pod, the run may have ended before Kubernetes noticed the loss.
		hasEnded := fmt.Sprintf(`weir run ls "number = %s and state = 'succeeded'" -o name | grep .`, run)
		w.Await(w.nextCheckpoint(run) + " || " + hasEnded)
		t.Logf("training had continued within %v", time.Since(lostAt).Round(time.Second))
	})
	w.underLoad(false, func() {
		w.Reconnect()
		if got := w.output(run, "train.digest"); got != want {
			t.Errorf("the digest is %s, and %s on a development cluster", got, want)
		}
		w.Sh(awaitRollouts)
	})
	t.Log(w.Sh("weir run show " + run))
}
