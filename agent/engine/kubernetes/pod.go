package kubernetes

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Labels and annotations of task pods.
const (
	prefix = "weir-ml.github.io/"
	// nodeLabel identifies the agent that created the pod, and gangLabel the pod's gang.
	nodeLabel, gangLabel = prefix + "node", prefix + "gang"
	// taskAnnotation has the task id, and sizeAnnotation the number of pods in the gang.
	taskAnnotation, sizeAnnotation = prefix + "task", prefix + "gang-size"
	// If the template has Kueue's queueLabel, the group label and annotation make Kueue admit the gang as a whole.
	queueLabel, groupLabel, groupSizeAnnotation = "kueue.x-k8s.io/queue-name", "kueue.x-k8s.io/pod-group-name", "kueue.x-k8s.io/pod-group-total-count"
)

// Mount points in a pod, chosen not to collide with any image's files.
const (
	orderDir   = "/run/weir/order"   // the Secret with the task's order
	workDir    = "/run/weir/work"    // the task's files
	programDir = "/run/weir/program" // the Weir binary, for images that lack it
	orderFile  = "order.json"
)

// orderVolume is the name of the volume at orderDir.
const orderVolume = "weir-order"

const (
	// nonRootID is the user and group id of tasks, unless the template sets others.
	nonRootID = 65532
	// runnerMemory is the memory that a pod requests for `weir task run`, in addition to the task's.
	runnerMemory = 128 << 20
	// runnerGrace is the extra grace period, in seconds, for uploading the log, checkpoint and status after the task
	// has exited.
	runnerGrace = 60
)

// hash returns a short hexadecimal hash of text.
func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:5])
}

// labelValue converts text to a valid label value.
func labelValue(text string) string {
	safe := strings.Map(func(c rune) rune {
		if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.ContainsRune("-_.", c) {
			return c
		}
		return '-'
	}, text)
	if safe != text || len(safe) > 63 { // the hash keeps different inputs distinct
		safe = safe[:min(len(safe), 50)] + "-" + hash(text)
	}
	return strings.Trim(safe, "-_.")
}

// podName returns a name such as digits-7-train-worker-0-4f1c2a9b07. It is deterministic, so a task cannot get two
// pods.
func podName(gang, taskID string) string {
	role := ""
	if parts := strings.Split(taskID, "/"); len(parts) == 6 {
		role = parts[3] + "-" + parts[4] + "-"
	}
	return strings.TrimLeft(gang+"-"+role, "-") + hash(taskID)
}

// manifest returns the pod of a task.
func (c Config) manifest(t template, gang engine.Gang, gangID string, task engine.Task, devices deviceNames) object {
	name := podName(gang.Name, task.Spec.GetTaskId())
	labels := object{"app.kubernetes.io/managed-by": "weir", nodeLabel: labelValue(c.Node), gangLabel: gangID}
	annotations := merge(object{taskAnnotation: task.Spec.GetTaskId(), sizeAnnotation: fmt.Sprint(len(gang.Tasks))}, withoutIdentity(t))
	if t.labels[queueLabel] != nil && len(gang.Tasks) > 1 {
		labels[groupLabel], annotations[groupSizeAnnotation] = gangID, fmt.Sprint(len(gang.Tasks))
	}
	volumes := append([]any{
		secretVolume(orderVolume, name, orderFile),
		object{"name": "weir-work", "emptyDir": object{}},
		object{"name": "weir-shared-memory", "emptyDir": object{"medium": "Memory"}}, // the default of 64 MB is too small for PyTorch
	}, proxyVolumes(name)...)
	container, initContainers := c.container(t, task.Spec, devices)
	if initContainers != nil {
		volumes = append(volumes, object{"name": "weir-program", "emptyDir": object{}})
	}
	spec := merge(object{
		"restartPolicy":                 "Never", // the leader decides about restarts
		"terminationGracePeriodSeconds": int(task.Spec.GetGraceMs()/1000) + runnerGrace,
		"containers":                    concat(t.sidecars, container),
		"initContainers":                slices.Concat([]any{c.proxy(t)}, initContainers, t.init),
		"volumes":                       concat(list(t.spec, "volumes"), volumes...),
	}, merge(t.spec, object{
		"automountServiceAccountToken": false, "enableServiceLinks": false,
		"securityContext": object{
			"runAsNonRoot": true, "runAsUser": nonRootID, "runAsGroup": nonRootID, "fsGroup": nonRootID, "seccompProfile": object{"type": "RuntimeDefault"},
		},
	}))
	return object{
		"apiVersion": "v1", "kind": "Pod", "spec": spec,
		"metadata": object{"name": name, "labels": merge(labels, t.labels), "annotations": merge(annotations, t.annotations)},
	}
}

// secretVolume returns a volume with one file of a Secret.
func secretVolume(name, secret, file string) object {
	return object{"name": name, "secret": object{"secretName": secret, "items": []any{object{"key": file, "path": file}}}}
}

// restrictedContext returns the default security context of containers.
func restrictedContext() object {
	return object{"allowPrivilegeEscalation": false, "capabilities": object{"drop": []any{"ALL"}}}
}

// container returns a task's container, and the init containers that it needs.
func (c Config) container(t template, spec *weirv1.TaskSpec, devices deviceNames) (task object, initContainers []any) {
	image, _ := t.container["image"].(string)
	image = cmp.Or(spec.GetImage(), image, c.Image)
	mounts := []any{
		object{"name": orderVolume, "mountPath": orderDir, "readOnly": true},
		object{"name": socketVolume, "mountPath": socketDir, "readOnly": true},
		object{"name": "weir-work", "mountPath": workDir},
		object{"name": "weir-shared-memory", "mountPath": "/dev/shm"},
	}
	task = object{"args": []any{"task", "run", "--order=" + orderDir + "/" + orderFile, "--host=$(WEIR_HOST)"}}
	program := object{"name": "weir-program", "mountPath": programDir}
	if image != c.Image {
		task["command"] = []any{programDir + "/weir"}
		mounts = append(mounts, program)
	}
	task["name"], task["image"] = taskContainer, image
	task["resources"] = resources(spec.GetResources(), devices)
	task["volumeMounts"] = concat(c.taskMounts(t), mounts...)
	task["env"] = concat(taskVariables(t),
		object{"name": "WEIR_HOST", "valueFrom": object{"fieldRef": object{"fieldPath": "status.podIP"}}},
		object{"name": "TMPDIR", "value": workDir}, object{"name": "HOME", "value": workDir},
	)
	task = merge(task, merge(t.container, object{
		"securityContext": restrictedContext(), "terminationMessagePolicy": "FallbackToLogsOnError",
	}))
	if image == c.Image {
		return task, nil
	}
	return task, []any{merge(object{
		"name": programContainer, "args": []any{"task", "install", programDir + "/weir"}, "volumeMounts": []any{program},
	}, merge(t.program, object{
		"image": c.Image, "securityContext": restrictedContext(), "resources": initResources(section(task, "resources")),
	}))}
}

// initResources returns the task's requests and limits without its devices. A ResourceQuota requires them of init
// containers too. They cost nothing: a pod is charged the maximum of its init containers and its other containers.
func initResources(task object) object {
	resources := object{}
	for _, kind := range []string{"requests", "limits"} {
		amounts := object{}
		for _, name := range []string{"cpu", "memory", "ephemeral-storage"} {
			if amount, ok := section(task, kind)[name]; ok {
				amounts[name] = amount
			}
		}
		resources[kind] = amounts
	}
	return resources
}

// resources returns a container's requests and limits. There is no CPU limit, so a task can use idle CPUs, as on Weir's
// own nodes.
func resources(r *weirv1.Resources, devices deviceNames) object {
	requests, limits := object{}, object{}
	if millis := r.GetCpuMillis(); millis > 0 {
		requests["cpu"] = fmt.Sprintf("%dm", millis)
	}
	if bytes := r.GetMemoryBytes(); bytes > 0 {
		requests["memory"] = fmt.Sprint(bytes + runnerMemory)
		limits["memory"] = requests["memory"]
	}
	if bytes := r.GetDiskBytes(); bytes > 0 { // Weir enforces the limit: the kubelet would count the pod's cache, too.
		requests["ephemeral-storage"] = fmt.Sprint(bytes)
	}
	if n := r.GetGpus(); n > 0 {
		limits[devices.name(gpu)] = fmt.Sprint(n)
	}
	for kind, n := range r.GetDevices() {
		limits[devices.name(kind)] = fmt.Sprint(n)
	}
	return object{"requests": requests, "limits": limits}
}
