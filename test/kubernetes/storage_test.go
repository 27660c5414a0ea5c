//go:build linux

package kubernetes_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/kubernetes"
	"github.com/weir-ml/weir/test/python"
)

func TestProxyReachesBuckets(t *testing.T) {
	soak.Only(t)
	admin := install(t)
	w := admin.member("vision")
	w.run("a step reads a bucket only if it is allowed", func(w weir) {
		admin := weir{admin.For(w.t), w.t}
		bucket := w.NewBucket()
		name, options, _ := strings.Cut(strings.TrimPrefix(bucket, "s3://"), "?")
		w.Sh(fmt.Sprintf("%s -T examples/digits/digits.csv.gz %s/%s/days/1.csv.gz", kubernetes.CurlS3, kubernetes.S3Endpoint, name))
		w.Write("split.yaml", `
apiVersion: weir/v1
kind: Workflow
name: split
inputs: {data: {type: file}}
steps: {split: {operator: split, with: {data: "${inputs.data}", label: label}}}`)
		submit := fmt.Sprintf("weir submit split.yaml --watch -p data='s3://%s/days/*.csv.gz?%s'", name, options)
		if _, err := w.Try(submit); err == nil || !strings.Contains(err.Error(), "not on the cluster's allow-list") {
			w.t.Errorf("without a grant: got %v", err)
		}
		admin.Sh("weir admin buckets allow '" + bucket + "'")
		w.Sh(submit)
	})
	w.run("files larger than the proxy's memory pass between steps", func(w weir) {
		w.Write("large/workflow.yaml", `
apiVersion: weir/v1
kind: Workflow
name: large
steps:
  write:
    operator: command
    image: `+kubernetes.ShellImage+`
    with: {command: [sh, -c, "head -c 400000000 /dev/urandom > data; sha256sum < data > sum"], files: {data: data, sum: sum}}
  check:
    operator: command
    image: `+kubernetes.ShellImage+`
    with: {command: [sh, -c, '[ "$(sha256sum < $0)" = "$(cat $1)" ]', "${steps.write.data}", "${steps.write.sum}"]}`)
		w.Sh("weir submit large/workflow.yaml --watch")
	})
	w.run("the template's key replaces the engine's", func(w weir) {
		admin := weir{admin.For(w.t), w.t}
		const template = "{containers: [{name: task, env: [{name: AWS_ACCESS_KEY_ID, value: TASKTESTKEY}, {name: AWS_SECRET_ACCESS_KEY, value: wrong}]}]}"
		admin.setTemplate(template)
		run := w.submitCommand(kubernetes.ShellImage, "true", "")
		w.awaitShown(run, "SignatureDoesNotMatch")
		w.Sh("weir run cancel " + run)
		admin.setTemplate(edit.First(template, "wrong", "the-templates-secret-key"))
		w.Sh("weir run watch " + w.submitCommand(kubernetes.ShellImage, "! cat /proc/[0-9]*/environ | grep -e 'templates-[s]ecret'", ""))
	})
}

func TestStoreOnASharedVolume(t *testing.T) {
	soak.Only(t)
	w := weir{kubernetes.Start(t), t}
	w.writeValues("")
	w.Write("values.yaml", edit.First(w.Sh("cat values.yaml"), w.Sh("echo $STORAGE"), "file:///srv/weir\nstorageClaim: shared"))
	create, installChart, _ := strings.Cut(w.commands(installPage, "Install")[0], "\nhelm")
	// The pods still write to it when the test ends, so it is removed with the node.
	shared := w.Sh("mktemp -d")
	w.Sh("chmod 777 " + shared + "; kubectl create namespace weir-tasks\n" + create)
	for _, namespace := range []string{"weir", "weir-tasks"} {
		w.Apply(fmt.Sprintf(`
apiVersion: v1
kind: PersistentVolume
metadata: {name: shared-%[1]s}
spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteMany], hostPath: {path: %[2]s}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared, namespace: %[1]s}
spec: {volumeName: shared-%[1]s, storageClassName: "", accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}`, namespace, shared))
	}
	w.logIn(w.Sh("helm" + installChart + w.commands(installPage, "Log in")[0]))
	w.Sh(w.commands(installPage, "Call a model")[0])
	w.Sh("weir run watch " + w.submitCommand(kubernetes.ShellImage, "[ ! -e /srv/weir ]", ""))
	w.Sh("helm uninstall weir --namespace weir; kubectl -n weir-tasks get pvc shared -o jsonpath='{.status.phase}{.metadata.deletionTimestamp}' | grep -x Bound")
}

func TestPythonSaveLargerThanThePodsStorageIsSkipped(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "torch")
	admin := install(t)
	admin.mountPython(interpreter, "{limits: {ephemeral-storage: 150Mi}}")
	w := admin.member("vision")
	w.Write("large/train.py", `
import time, torch, weir
model = torch.nn.Linear(8000, 8000)
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
for step in weir.checkpoint().steps(8):
    model(torch.ones(8000)).sum().backward()
    optimizer.step()
    time.sleep(5)  # The kubelet measures a container every ten seconds.
`)
	run := w.submit(`large/train.py --reproducible --set train.resources.cpu=0.5 --set train.resources.memory=2GiB ` +
		`--set 'train.environment={"WEIR_CHECKPOINT_EVERY": "1"}'`)
	shown := w.Sh(fmt.Sprintf("timeout 100 weir run watch %[1]s >&2 || true; weir run show %[1]s; weir run logs %[1]s; weir queue; weir node ls", run))
	if !strings.Contains(shown, "succeeded") || strings.Contains(shown, "Evicted") || !strings.Contains(strings.Join(strings.Fields(shown), " "), "evicts the pod at 150 MiB") {
		t.Errorf("want a success with a warning:\n%s", shown)
	}
}
