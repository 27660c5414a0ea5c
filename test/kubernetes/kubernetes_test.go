package kubernetes_test

import (
	"os"
	"testing"

	"github.com/weir-ml/weir/test/kubernetes"
)

func TestMain(m *testing.M) { os.Exit(kubernetes.Main(m)) }

func TestKubernetes(t *testing.T) {
	c := kubernetes.Start(t, kubernetes.Config{Images: map[string]kubernetes.Image{
		"system": kubernetes.System(), image: kubernetes.Weir(),
	}})
	t.Run("the fake kubelet runs pods", func(t *testing.T) { testFakeKubelet(t, c.For(t)) })
	t.Run("pods are admitted under a ResourceQuota", func(t *testing.T) { quota(t, c.For(t)) })
	t.Run("training is deterministic despite pod loss", func(t *testing.T) { train(t, c.For(t)) })
}

func testFakeKubelet(t *testing.T, c *kubernetes.Cluster) {
	c.Apply(kubernetes.Read(t, []byte(`
apiVersion: v1
kind: Secret
metadata: {name: word}
stringData: {word: hello}
---
apiVersion: v1
kind: Pod
metadata: {name: speaker, labels: {app: stand-in}}
spec:
  restartPolicy: Never
  containers:
  - name: main
    image: system
    command: [sh, -c, 'echo "$WORD from $ADDRESS"; cat /secret/word > /dev/termination-log; exit 3']
    env:
    - {name: WORD, valueFrom: {secretKeyRef: {name: word, key: word}}}
    - {name: ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
    volumeMounts: [{name: secret, mountPath: /secret}]
  volumes: [{name: secret, secret: {secretName: word}}]
`))...)
	c.Await("the pod ends", func() bool {
		pods := c.Pods("app=stand-in")
		return len(pods) == 1 && pods[0].Status.Phase == "Failed"
	})
	terminated := c.Pods("app=stand-in")[0].Status.ContainerStatuses[0].State.Terminated
	if terminated.ExitCode != 3 || terminated.Message != "hello" {
		t.Errorf("container terminated with %+v, want exit code 3 and message hello", terminated)
	}
	t.Log(c.Log("speaker"))
}
