package kubernetes_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/kubernetes"
)

const (
	image = "weir" // the image name in the manifests
	token = "0123456789abcdef0123456789abcdef"
)

// secretAndStorage holds the objects that a user adds to the manifests: a volume that all pods share, and the Secret.
// The pods wait for the Secret, so it comes last.
const secretAndStorage = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared, namespace: weir}
spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared, namespace: weir-tasks}
spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: weir-engine, namespace: weir}
data:
  pod.yaml: |
    spec:
      volumes: [{name: storage, persistentVolumeClaim: {claimName: shared}}]
      containers: [{name: task, volumeMounts: [{name: storage, mountPath: /srv/weir}]}]
---
apiVersion: v1
kind: Secret
metadata: {name: weir, namespace: weir}
stringData: {WEIR_TOKEN: ` + token + `, WEIR_STORAGE: "file:///srv/weir"}
`

// manifests returns the objects in deploy/kubernetes, with the shared volume mounted in every pod.
func manifests(t *testing.T) (objects []map[string]any) {
	t.Helper()
	files, err := filepath.Glob("../../deploy/kubernetes/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("there are no manifests: %v", err)
	}
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, object := range kubernetes.Read(t, content) {
			if kind := object["kind"]; kind == "StatefulSet" || kind == "Deployment" {
				spec := object["spec"].(map[string]any)["template"].(map[string]any)["spec"].(map[string]any)
				spec["volumes"] = append(spec["volumes"].([]any), map[string]any{"name": "storage", "persistentVolumeClaim": map[string]any{"claimName": "shared"}})
				container := spec["containers"].([]any)[0].(map[string]any)
				container["volumeMounts"] = append(container["volumeMounts"].([]any), map[string]any{"name": "storage", "mountPath": "/srv/weir"})
			}
			objects = append(objects, object)
		}
	}
	return objects
}

// ready reports whether exactly count pods match labels and all of them are ready.
func ready(c *kubernetes.Cluster, labels string, count int) bool {
	pods := c.Pods(labels)
	for _, pod := range pods {
		if !pod.Ready() {
			return false
		}
	}
	return len(pods) == count
}

// digestPattern matches the model digest in the output of 'weir run show' for examples/digits.
var digestPattern = regexp.MustCompile(`train\.digest +([0-9a-f]{64})`)

// digest waits for a run to finish and returns its model digest.
func digest(t *testing.T, run func(arguments ...string) string, number string) string {
	t.Helper()
	run("run", "watch", number) // fails if the run does
	output := run("run", "show", number)
	found := digestPattern.FindStringSubmatch(output)
	if found == nil {
		t.Fatalf("the run has no model:\n%s", output)
	}
	return found[1]
}

// variableRef returns the digest of the same training job on a regular agent.
func variableRef(t *testing.T, c *kubernetes.Cluster) string {
	t.Helper()
	dir := t.TempDir()
	environment := []string{"WEIR_CONTEXT=" + filepath.Join(dir, "context")}
	c.Background(environment, "dev", "--port", "0", "--serve-port", "0", "--dir", filepath.Join(dir, "data"))
	c.Await("weir dev responds", func() bool {
		_, err := c.Run(environment, "node", "ls")
		return err == nil
	})
	run := c.Runner(environment)
	return digest(t, run, submit(t, run))
}

// firstDigit is the first image in examples/digits.
const firstDigit = "0,0,5,13,9,1,0,0,0,0,13,15,10,15,5,0,0,3,15,2,0,11,8,0,0,4,12,0,0,8,8,0,0,5,8,0,0,9,8,0,0,4,11,0,1,12,7,0,0,2,14,5,10,12,0,0,0,0,6,13,10,0,0,0"

// submit starts a training job that runs long enough for pods to be deleted during it.
func submit(t *testing.T, run func(arguments ...string) string) (number string) {
	t.Helper()
	var created struct{ Number json.Number }
	if err := json.Unmarshal([]byte(run("submit", "../../examples/digits/digits.yaml", "-p", "epochs=400", "-o", "json")), &created); err != nil {
		t.Fatal(err)
	}
	return created.Number.String()
}

func train(t *testing.T, c *kubernetes.Cluster) {
	c.Apply(manifests(t)...)
	c.Apply(kubernetes.Read(t, []byte(secretAndStorage))...)
	want := variableRef(t, c)
	c.Await("coordinators and engine are ready", func() bool {
		return ready(c, "app.kubernetes.io/component=coordinator", 3) && ready(c, "app.kubernetes.io/component=engine", 1)
	})
	run := c.Runner([]string{"WEIR_ADDR=weir.weir.svc:7070", "WEIR_TOKEN=" + token, "WEIR_CONTEXT=" + filepath.Join(t.TempDir(), "context")})
	number := submit(t, run)
	for _, victim := range []string{"-train-worker-0-", "-train-ps-1-"} {
		checkpoints := strings.Count(run("run", "show", number, "-o", "json"), "saved a checkpoint")
		c.Await("the job saves another checkpoint", func() bool {
			return strings.Count(run("run", "show", number, "-o", "json"), "saved a checkpoint") > checkpoints
		})
		for _, pod := range c.Pods("app.kubernetes.io/managed-by=weir") {
			if strings.Contains(pod.Metadata.Name, victim) {
				c.Delete(pod)
			}
		}
	}
	if got := digest(t, run, number); got != want {
		t.Errorf("the model has the digest %s on Kubernetes, and %s on an agent", got, want)
	}
	if shown := run("run", "show", number, "-o", "json"); strings.Count(shown, "its pod was deleted") < 2 {
		t.Errorf("the run does not report two deleted pods:\n%s", shown)
	}
	c.Await("gateways are ready", func() bool { return ready(c, "app.kubernetes.io/component=serving", 2) })
	if response := run("predict", "digits", firstDigit); !strings.Contains(response, "\n0 ") {
		t.Errorf("prediction for an image of a zero:\n%s", response)
	}
	run("submit", "testdata/image.yaml", "--watch")
	if log := run("run", "logs", "last"); !strings.Contains(log, "hello from greet") {
		t.Errorf("the step did not run in its image:\n%s", log)
	}
	c.Await("the run's pods and secrets are deleted", func() bool {
		var secrets struct{ Items []any }
		if err := c.Client.Get(t.Context(), "/api/v1/namespaces/weir-tasks/secrets", nil, &secrets); err != nil {
			t.Fatal(err)
		}
		return len(secrets.Items) == 0 && len(c.Pods("app.kubernetes.io/managed-by=weir")) == 0
	})
}
