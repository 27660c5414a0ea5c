package kubernetes

import (
	"strconv"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func podOf(t *testing.T, text string) (p pod) {
	t.Helper()
	encoded, err := yaml.YAMLToJSON([]byte(text))
	if err == nil {
		err = yaml.UnmarshalWithOptions(encoded, &p, yaml.UseJSONUnmarshaler())
	}
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestPodStatus(t *testing.T) {
	for name, test := range map[string]struct {
		pod    string
		state  engine.State
		reason string
		exit   *weirv1.Exit
	}{
		"unschedulable": {
			"status: {phase: Pending, conditions: [{type: PodScheduled, status: 'False', reason: Unschedulable, message: '0/3 nodes are available: 3 Insufficient cpu.'}]}",
			engine.Waiting, "Unschedulable: 0/3 nodes are available: 3 Insufficient cpu.", nil,
		},
		"container is being created": {
			"status: {phase: Pending, containerStatuses: [{name: task, state: {waiting: {reason: ContainerCreating}}}]}", engine.Waiting, "ContainerCreating", nil,
		},
		"image pull fails": {
			"status: {phase: Pending, containerStatuses: [{name: task, state: {waiting: {reason: ImagePullBackOff, message: 'Back-off pulling image \"x\"'}}}]}",
			engine.Waiting, `ImagePullBackOff: Back-off pulling image "x"`, nil,
		},
		"an init container of the template runs": {
			"status: {phase: Pending, initContainerStatuses: [{name: weir-proxy, state: {running: {}}}, {name: fetch, state: {running: {}}}], containerStatuses: [{name: task, state: {waiting: {reason: PodInitializing}}}]}",
			engine.Waiting, "PodInitializing: container fetch is running", nil,
		},
		"the proxy is killed after the task": {
			"status: {phase: Succeeded, initContainerStatuses: [{name: weir-proxy, state: {terminated: {exitCode: 137}}}], containerStatuses: [{name: task, state: {terminated: {exitCode: 0}}}]}",
			engine.Gone, "", &weirv1.Exit{},
		},
		"running": {"status: {phase: Running}", engine.Running, "", nil},
		"succeeded": {
			"status: {phase: Succeeded, containerStatuses: [{name: task, state: {terminated: {exitCode: 0, reason: Completed}}}]}", engine.Gone, "", &weirv1.Exit{},
		},
		"failed while a sidecar runs": {
			`status: {phase: Running, containerStatuses: [{name: task, state: {terminated: {exitCode: 2, reason: Error, message: "one\ntwo\n"}}}, {name: logs}]}`,
			engine.Gone, "two", &weirv1.Exit{Code: 2, Message: "two"},
		},
		"out of memory": {
			"status: {phase: Failed, containerStatuses: [{name: task, state: {terminated: {exitCode: 137, reason: OOMKilled}}}]}", engine.Gone,
			"it exceeded its memory limit; raise resources.memory",
			&weirv1.Exit{Code: 137, OutOfMemory: true, Message: "it exceeded its memory limit; raise resources.memory"},
		},
		"evicted": {
			"status: {phase: Failed, reason: Evicted, message: 'The node was low on resource: memory.', containerStatuses: [{name: task, state: {terminated: {exitCode: 137}}}]}",
			engine.Gone, "Evicted: The node was low on resource: memory.", &weirv1.Exit{WithNode: true, Message: "Evicted: The node was low on resource: memory."},
		},
		"deleted": {
			"{metadata: {deletionTimestamp: '2026-01-01T00:00:00Z'}, status: {phase: Failed, containerStatuses: [{name: task, state: {terminated: {exitCode: 143, reason: Error}}}]}}",
			engine.Gone, deletedReason, &weirv1.Exit{WithNode: true, Message: deletedReason},
		},
		"preempted": {
			"status: {phase: Failed, conditions: [{type: DisruptionTarget, status: 'True', reason: PreemptionByScheduler, message: 'preempted'}]}",
			engine.Gone, "PreemptionByScheduler: preempted", &weirv1.Exit{WithNode: true, Message: "PreemptionByScheduler: preempted"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			seen := podOf(t, test.pod).taskInfo(event{})
			if seen.State != test.state || seen.Reason != test.reason || !proto.Equal(seen.Exit, test.exit) {
				t.Errorf("got %+v", seen)
			}
		})
	}
	if info := podOf(t, "status: {phase: Running}").deletedInfo(); info.State != engine.Gone || !info.Exit.GetWithNode() {
		t.Errorf("a deleted pod is reported as %+v", info)
	}
}

// The files hold a pod and its events, as a real kubelet reported them.
func TestWaitsOfRealPods(t *testing.T) {
	for file, want := range map[string]struct {
		permanent bool
		reason    string
	}{
		"invalid-image.json":  {true, "its pod cannot start: InvalidImageName: "},
		"root-image.json":     {true, "its pod cannot start: CreateContainerConfigError: "},
		"missing-image.json":  {false, "ImagePull"},
		"missing-volume.json": {false, `FailedMount: MountVolume.SetUp failed for volume "ca" : secret "company-ca" not found`},
		"denied-store.json":   {false, "container weir-proxy is restarting: "},
	} {
		seen := recorded[struct {
			Pod    pod
			Events []event
		}](t, file)
		events := make(map[string]event)
		for i, e := range seen.Events {
			events[strconv.Itoa(i)] = e
		}
		info := seen.Pod.taskInfo(latestEvents(events)[seen.Pod.Metadata.UID])
		if !strings.Contains(info.Reason, want.reason) || info.Exit.GetPermanent() != want.permanent || (info.State == engine.Waiting) == want.permanent {
			t.Errorf("%s: got %+v, want %+v", file, info, want)
		}
	}
}
