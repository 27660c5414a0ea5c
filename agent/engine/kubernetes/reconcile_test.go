package kubernetes

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/engine/kubernetes/apiserver"
)

func TestInitContainerSatisfiesQuotas(t *testing.T) {
	const container = "containers: [{name: task, image: python, resources: {limits: {cpu: '4'}}}]"
	for _, test := range []struct{ name, spec, path, want string }{
		{
			"it has the task's resources, without devices", container, "weir-program resources",
			`{"limits":{"cpu":"4","memory":"1207959552"},"requests":{"cpu":"1500m","memory":"1207959552"}}`,
		},
		{
			"the template overrides them", container + ", initContainers: [{name: weir-program, resources: {requests: {cpu: 100m}}}]",
			"weir-program resources requests", `{"cpu":"100m","memory":"1207959552"}`,
		},
		{"other init containers stay", container + ", initContainers: [{name: fetch, image: git}]", "fetch image", `"git"`},
		{"Weir's own image needs none", "initContainers: [{name: weir-program, imagePullPolicy: Never}]", "weir-program", "null"},
	} {
		pod := buildPod(t, "spec: {"+test.spec+"}", worker)
		if got, _ := json.Marshal(lookup(pod, "spec initContainers "+test.path)); string(got) != test.want {
			t.Errorf("%s: got %s, want %s", test.name, got, test.want)
		}
	}
}

func TestOnlyTemporaryQuotaErrorsAreRetried(t *testing.T) {
	for message, want := range map[string]bool{
		"exceeded quota: q, requested: requests.cpu=2, used: requests.cpu=3, limited: requests.cpu=4":       false,
		"exceeded quota: q, requested: requests.cpu=4, used: requests.cpu=1, limited: requests.cpu=4":       false,
		"exceeded quota: q, requested: requests.cpu=4500m, used: requests.cpu=0, limited: requests.cpu=4":   true,
		"exceeded quota: q, requested: memory=2Gi,pods=1, used: memory=0,pods=9, limited: memory=1G,pods=9": true,
		"status unknown for quota: q, resources: requests.cpu":                                              false,
		"failed quota: q: must specify limits.cpu for: task":                                                true,
	} {
		err := &apiserver.StatusError{Code: http.StatusForbidden, Message: `pods "p" is forbidden: ` + message}
		if got := isPermanent(err); got != want {
			t.Errorf("%s: isPermanent = %v, want %v", message, got, want)
		}
	}
}

// docs/operations/kubernetes-and-slurm.md relies on both properties in its section on drains and the cluster autoscaler.
func TestPodsCanBeEvicted(t *testing.T) {
	const safeToEvict = "cluster-autoscaler.kubernetes.io/safe-to-evict"
	for template, want := range map[string]any{"": nil, "metadata: {annotations: {" + safeToEvict + ": 'true'}}": "true"} {
		if got := lookup(buildPod(t, template, worker), "metadata annotations "+safeToEvict); got != want {
			t.Errorf("template %q: the annotation is %v, want %v", template, got, want)
		}
	}
	var evicted pod
	evicted.Status.Phase = "Running"
	evicted.Status.Conditions = []condition{{Type: "DisruptionTarget", Status: "True", Reason: "EvictionByEvictionAPI"}}
	if seen := evicted.deletedInfo(); seen.State != engine.Gone || !seen.Exit.GetWithNode() || seen.Reason != "EvictionByEvictionAPI" {
		t.Errorf("an evicted pod is reported as %+v", seen)
	}
}
