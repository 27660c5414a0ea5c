package kubernetes_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/weir-ml/weir/agent/engine"
	podengine "github.com/weir-ml/weir/agent/engine/kubernetes"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/test/kubernetes"
)

// quota submits tasks with a custom image to a namespace that has a ResourceQuota and no LimitRange.
func quota(t *testing.T, c *kubernetes.Cluster) {
	c.Apply(kubernetes.Read(t, []byte(`
apiVersion: v1
kind: Namespace
metadata: {name: limited}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: compute, namespace: limited}
spec: {hard: {requests.cpu: "2", requests.memory: 4Gi, limits.memory: 4Gi}}
`))...)
	c.Await("the namespace is set up", func() bool {
		var q struct {
			Status struct{ Used map[string]string }
		}
		const namespace = "/api/v1/namespaces/limited/"
		return c.Client.Get(t.Context(), namespace+"serviceaccounts/default", nil, nil) == nil &&
			c.Client.Get(t.Context(), namespace+"resourcequotas/compute", nil, &q) == nil && len(q.Status.Used) == 3
	})
	// No node matches the selector, so the pods stay pending and keep their share of the quota.
	e, err := podengine.New(podengine.Config{
		Node: "limited", Namespace: "limited", Image: image,
		Template: []byte("spec: {nodeSelector: {pool: none}, containers: [{name: task, image: system}]}"),
	}, c.Client)
	if err != nil {
		t.Fatal(err)
	}
	submit := func(step string, cpuMillis uint32) error {
		spec := &weirv1.TaskSpec{
			TaskId: "r/" + step + "/1/command/0/1", Resources: &weirv1.Resources{CpuMillis: cpuMillis, MemoryBytes: 256 << 20},
		}
		return e.Submit(t.Context(), engine.Gang{Name: step, Tasks: []engine.Task{{Spec: spec, Order: []byte("{}")}}})
	}
	// Two fit only if the init container is not charged in addition.
	if err := errors.Join(submit("first", 1000), submit("second", 1000)); err != nil {
		t.Fatal(err)
	}
	if err := submit("third", 1000); err == nil || errors.Is(err, engine.ErrRefused) || !strings.Contains(err.Error(), "exceeded quota") {
		t.Errorf("a task that must wait for the quota: got %v", err)
	}
	if err := submit("large", 2500); !errors.Is(err, engine.ErrRefused) {
		t.Errorf("a task that is larger than the quota: got %v", err)
	}
	for _, pod := range c.Pods("weir-ml.github.io/node=limited") {
		c.Delete(pod)
	}
}
