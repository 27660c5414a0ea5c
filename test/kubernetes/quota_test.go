//go:build linux

package kubernetes_test

import (
	"errors"
	"strings"

	"github.com/weir-ml/weir/agent/engine"
	podengine "github.com/weir-ml/weir/agent/engine/kubernetes"
	"github.com/weir-ml/weir/agent/engine/kubernetes/apiserver"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/test/kubernetes"
)

// testQuota submits tasks with a custom image to a namespace that has a ResourceQuota and no LimitRange.
func testQuota(w weir) {
	t := w.t
	w.Sh(`kubectl create namespace limited
		kubectl -n limited create quota compute --hard requests.cpu=2,requests.memory=4Gi,limits.memory=4Gi`)
	defer w.Sh("kubectl delete namespace limited --wait=false")
	w.Await("kubectl -n limited get serviceaccount default; kubectl -n limited get quota compute -o jsonpath='{.status.used}' | grep limits")
	client, err := apiserver.Open("", "")
	if err != nil {
		t.Fatal(err)
	}
	// No node matches the selector, so the pods stay pending and keep their share of the quota.
	e, err := podengine.New(podengine.Config{
		Node: "limited", Namespace: "limited", Image: kubernetes.WeirImage,
		Template: []byte("spec: {nodeSelector: {pool: none}, containers: [{name: task, image: system}]}"),
	}, client)
	if err != nil {
		t.Fatal(err)
	}
	submit := func(step string, cpuMillis uint32) error {
		spec := &weirv1.TaskSpec{
			TaskId: "r/" + step + "/1/command/0/1", Resources: &weirv1.Resources{CpuMillis: cpuMillis, MemoryBytes: 256 << 20},
		}
		return e.Submit(t.Context(), engine.Gang{Name: step, Tasks: []engine.Task{{Spec: spec, Order: []byte("{}")}}})
	}
	// Two fit only if the init container and the proxy are not charged any CPU in addition.
	if err := errors.Join(submit("first", 1000), submit("second", 1000)); err != nil {
		t.Fatal(err)
	}
	if err := submit("third", 1000); err == nil || errors.Is(err, engine.ErrRefused) || !strings.Contains(err.Error(), "exceeded quota") {
		t.Errorf("a task that must wait for the quota: got %v", err)
	}
	if err := submit("large", 2500); !errors.Is(err, engine.ErrRefused) {
		t.Errorf("a task that is larger than the quota: got %v", err)
	}
}
