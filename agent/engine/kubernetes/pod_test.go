package kubernetes

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// buildPod returns the manifest of a task's pod after a JSON round trip.
func buildPod(t *testing.T, yaml string, spec *weirv1.TaskSpec) map[string]any {
	t.Helper()
	return buildPodWith(t, Config{}, yaml, spec)
}

func buildPodWith(t *testing.T, cfg Config, yaml string, spec *weirv1.TaskSpec) (pod map[string]any) {
	t.Helper()
	template, err := parseTemplate([]byte(yaml))
	if err != nil {
		t.Fatal(err)
	}
	cfg.Node, cfg.Image = "kubernetes", "weir:1"
	task := engine.Task{Spec: spec}
	content, err := json.Marshal(cfg.manifest(template, engine.Gang{Name: "digits-7-train", Tasks: []engine.Task{task, task}}, "a1", task, deviceNames{gpu: "amd.com/gpu"}))
	if err == nil {
		err = json.Unmarshal(content, &pod)
	}
	if err != nil {
		t.Fatal(err)
	}
	return pod
}

// lookup returns the value at a space-separated path. A list item is selected by its name field.
func lookup(value any, path string) any {
	for name := range strings.SplitSeq(path, " ") {
		switch v := value.(type) {
		case map[string]any:
			value = v[name]
		case []any:
			found := any(nil)
			for _, item := range v {
				if m, ok := item.(map[string]any); ok && m["name"] == name {
					found = m
				}
			}
			value = found
		}
	}
	return value
}

var worker = &weirv1.TaskSpec{
	TaskId: "01J/train/1/worker/0/1", GraceMs: 20_000, Resources: &weirv1.Resources{CpuMillis: 1500, MemoryBytes: 1 << 30, Gpus: 2},
}

func TestManifest(t *testing.T) {
	plain := buildPod(t, "", worker)
	script := buildPod(t, "", &weirv1.TaskSpec{TaskId: "01J/train/1/command/0/1", Role: weirv1.Role_ROLE_COMMAND, Config: `{"reproducible": true}`})
	custom := buildPod(t, `
metadata: {labels: {team: vision, kueue.x-k8s.io/queue-name: gpus}}
spec:
  nodeSelector: {gpu: h100}
  securityContext: {runAsUser: 1000}
  terminationGracePeriodSeconds: 5
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  containers:
  - {name: logs, image: logs:1}
  - name: task
    image: python:3.12
    env: [{name: HTTP_PROXY, value: "http://proxy"}]
    volumeMounts: [{name: data, mountPath: /data}]
    resources: {limits: {ephemeral-storage: 10Gi}}
`, worker)
	for _, test := range []struct {
		name string
		pod  map[string]any
		path string
		want any
	}{
		{"descriptive name", plain, "metadata name", "digits-7-train-worker-0-" + hash(worker.TaskId)},
		{"no restarts", plain, "spec restartPolicy", "Never"},
		{"no service account token", plain, "spec automountServiceAccountToken", false},
		{"non-root user", plain, "spec securityContext runAsNonRoot", true},
		{"CPU request", plain, "spec containers task resources requests cpu", "1500m"},
		{"no CPU limit", plain, "spec containers task resources limits cpu", nil},
		{"memory limit includes the runner", plain, "spec containers task resources limits memory", "1207959552"},
		{"GPU limit", plain, "spec containers task resources limits amd.com/gpu", "2"},
		{"grace period includes the uploads", plain, "spec terminationGracePeriodSeconds", 80.0},
		{"grace period allows for a script's longest save", script, "spec terminationGracePeriodSeconds", 960.0},
		{"Weir's image keeps its entry point", plain, "spec containers task command", nil},
		{"another image runs the copied binary", custom, "spec containers task command", []any{"/run/weir/program/weir"}},
		{"the binary comes from Weir's image", custom, "spec initContainers weir-program image", "weir:1"},
		{"template sets the node selector", custom, "spec nodeSelector gpu", "h100"},
		{"template sets the user", custom, "spec securityContext runAsUser", 1000.0},
		{"other defaults remain", custom, "spec securityContext runAsNonRoot", true},
		{"template cannot shorten the grace period", custom, "spec terminationGracePeriodSeconds", 80.0},
		{"template variables are kept", custom, "spec containers task env HTTP_PROXY value", "http://proxy"},
		{"Weir's variables are added", custom, "spec containers task env TMPDIR value", workDir},
		{"template mounts are kept", custom, "spec containers task volumeMounts data mountPath", "/data"},
		{"template limits are kept", custom, "spec containers task resources limits ephemeral-storage", "10Gi"},
		{"sidecars are kept", custom, "spec containers logs image", "logs:1"},
		{"Kueue gets the gang size", custom, "metadata annotations kueue.x-k8s.io/pod-group-total-count", "2"},
		{"no Kueue annotation without a queue", plain, "metadata annotations kueue.x-k8s.io/pod-group-total-count", nil},
	} {
		got, _ := json.Marshal(lookup(test.pod, test.path))
		want, _ := json.Marshal(test.want)
		if string(got) != string(want) {
			t.Errorf("%s: %s is %s, want %s", test.name, test.path, got, want)
		}
	}
}

func TestInvalidTemplates(t *testing.T) {
	for text, want := range map[string]string{
		"kind: Deployment":             "invalid kind Deployment: expected Pod",
		"spec: {containers: [task]}":   "each item of 'containers' must be a mapping",
		"spec: {containers: [{name: }": "pod template",
	} {
		if _, err := parseTemplate([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestLabelValues(t *testing.T) {
	for _, name := range []string{"gpu1", "Host.example-1"} {
		if got := labelValue(name); got != name {
			t.Errorf("%s became %s", name, got)
		}
	}
	long := strings.Repeat("long", 30)
	for _, name := range []string{"a/b", "-a", long} {
		if got := labelValue(name); got == name || len(got) > 63 || got[0] == '-' || got == labelValue(name+"x") {
			t.Errorf("%s became %s", name, got)
		}
	}
}

func TestStepImageReplacesTheTemplates(t *testing.T) {
	pod := buildPod(t, "spec: {containers: [{name: task, image: python}]}", &weirv1.TaskSpec{TaskId: "a", Image: "torch:2"})
	image, copier := lookup(pod, "spec containers task image"), lookup(pod, "spec initContainers weir-program image")
	if image != "torch:2" || copier != "weir:1" {
		t.Errorf("the task runs in %v with the binary of %v, want torch:2 and weir:1", image, copier)
	}
}
