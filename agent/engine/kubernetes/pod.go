package kubernetes

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/internal/shareddir"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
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

// Volumes of the task's container.
const (
	orderVolume   = "weir-order"
	workVolume    = "weir-work"
	programVolume = "weir-program"
	memoryVolume  = "weir-shared-memory"
)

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
		if ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9') || strings.ContainsRune("-_.", c) {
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
func (c Config) manifest(t template, gang engine.Gang, gangID string, task engine.Task, devices deviceNames) podManifest {
	name := podName(gang.Name, task.Spec.GetTaskId())
	labels := object{"app.kubernetes.io/managed-by": "weir", nodeLabel: labelValue(c.Node), gangLabel: gangID}
	annotations := merge(object{taskAnnotation: task.Spec.GetTaskId(), sizeAnnotation: fmt.Sprint(len(gang.Tasks))}, withoutIdentity(t))
	if t.labels[queueLabel] != nil && len(gang.Tasks) > 1 {
		labels[groupLabel], annotations[groupSizeAnnotation] = gangID, fmt.Sprint(len(gang.Tasks))
	}
	volumes := concat(list(t.spec, "volumes"),
		secretVolume(orderVolume, name, orderFile),
		emptyVolume(workVolume),
		volume{Name: memoryVolume, EmptyDir: &emptyDir{Medium: "Memory"}}, // the default of 64 MB is too small for PyTorch
	)
	volumes = append(volumes, proxyVolumes(name)...)
	container, initContainers := c.container(t, task.Spec, devices)
	if initContainers != nil {
		volumes = append(volumes, emptyVolume(programVolume))
	}
	fixed := podSpec{
		RestartPolicy:                 "Never", // the leader decides about restarts
		TerminationGracePeriodSeconds: graceSeconds(task.Spec) + runnerGrace,
		Containers:                    concat(t.sidecars, container),
		InitContainers:                slices.Concat([]any{c.proxy(t)}, initContainers, t.init),
		Volumes:                       volumes,
	}
	defaults := podSpec{
		AutomountServiceAccountToken: new(false),
		EnableServiceLinks:           new(false),
		SecurityContext: podSecurity{
			RunAsNonRoot: true, RunAsUser: nonRootID, RunAsGroup: nonRootID, FSGroup: nonRootID, SeccompProfile: seccompProfile{Type: "RuntimeDefault"},
		},
	}
	return podManifest{
		APIVersion: "v1", Kind: "Pod",
		Metadata: podMetadata{Name: name, Labels: merge(labels, t.labels), Annotations: merge(annotations, t.annotations)},
		Spec:     withTemplate(fixed, t.spec, defaults),
	}
}

// graceSeconds returns the time that a task may need to stop. The runner ends a script sooner unless it is saving (CK9).
func graceSeconds(spec *weirv1.TaskSpec) int {
	if spec.GetGraceMs() == 0 && taskspec.IsReproducible(spec) {
		return int(workflow.MaxScriptGrace.Seconds())
	}
	return int(spec.GetGraceMs() / 1000)
}

// restricted is the default security context of containers.
var restricted = &containerSecurity{AllowPrivilegeEscalation: false, Capabilities: capabilities{Drop: []string{"ALL"}}}

// logsOnError puts the end of a failed container's log into the pod's status.
const logsOnError = "FallbackToLogsOnError"

// container returns a task's container, and the init containers that it needs.
func (c Config) container(t template, spec *weirv1.TaskSpec, devices deviceNames) (task object, initContainers []any) {
	fixed := containerSpec{
		Name:      taskContainer,
		Image:     cmp.Or(spec.GetImage(), field(t.container, "image"), c.Image),
		Args:      []string{"task", "run", "--order=" + orderDir + "/" + orderFile, "--host=$(WEIR_HOST)"},
		Resources: resources(spec.GetResources(), devices),
		Env: concat(taskVariables(t),
			downwardVar{Name: "WEIR_HOST", ValueFrom: valueSource{Field: fieldRef{Path: "status.podIP"}}},
			downwardVar{Name: LivenessVariable, ValueFrom: valueSource{Field: fieldRef{Path: "metadata.name"}}},
			envVar{Name: "TMPDIR", Value: workDir},
			envVar{Name: "HOME", Value: workDir},
		),
		VolumeMounts: concat(c.taskMounts(t),
			volumeMount{Name: orderVolume, Path: orderDir, ReadOnly: true},
			volumeMount{Name: socketVolume, Path: socketDir, ReadOnly: true},
			volumeMount{Name: workVolume, Path: workDir},
			volumeMount{Name: memoryVolume, Path: "/dev/shm"},
		),
	}
	if !t.hasVolumeAt(shareddir.Root) {
		limit := valueSource{Resource: resourceRef{Name: "limits.ephemeral-storage"}}
		fixed.Env = append(fixed.Env, downwardVar{Name: engine.StorageVariable, ValueFrom: limit})
	}
	defaults := containerSpec{SecurityContext: restricted, TerminationMessagePolicy: logsOnError}
	if fixed.Image == c.Image {
		return withTemplate(fixed, t.container, defaults), nil
	}

	// The image lacks Weir, so an init container copies the binary into a volume.
	program := volumeMount{Name: programVolume, Path: programDir}
	fixed.Command = []string{programDir + "/weir"}
	fixed.VolumeMounts = append(fixed.VolumeMounts, program)
	task = withTemplate(fixed, t.container, defaults)
	installer := withTemplate(
		containerSpec{Name: programContainer, Args: []string{"task", "install", programDir + "/weir"}, VolumeMounts: []any{program}},
		t.program,
		containerSpec{Image: c.Image, SecurityContext: restricted, Resources: initResources(section(task, "resources"))},
	)
	return task, []any{installer}
}

// hasVolumeAt reports whether a directory of the task's container is on a volume that is not part of the pod's ephemeral storage.
func (t template) hasVolumeAt(dir string) bool {
	for _, mount := range list(t.container, "volumeMounts") {
		if !isWithin(dir, field(mount, "mountPath")) {
			continue
		}
		return slices.ContainsFunc(list(t.spec, "volumes"), func(item any) bool {
			v, _ := item.(object)
			_, isEmptyDir := v["emptyDir"]
			return field(v, "name") == field(mount, "name") && (!isEmptyDir || field(v["emptyDir"], "medium") == "Memory")
		})
	}
	return false
}

// initResources returns the task's requests and limits without its devices. A ResourceQuota requires them of init
// containers too. They cost nothing: a pod is charged the maximum of its init containers and its other containers.
func initResources(task object) requirements {
	withoutDevices := func(all object) object {
		amounts := object{}
		for _, name := range []string{"cpu", "memory", "ephemeral-storage"} {
			if amount, ok := all[name]; ok {
				amounts[name] = amount
			}
		}
		return amounts
	}
	return requirements{Requests: withoutDevices(section(task, "requests")), Limits: withoutDevices(section(task, "limits"))}
}

// resources returns a container's requests and limits. There is no CPU limit, so a task can use idle CPUs, as on Weir's
// own nodes.
func resources(r *weirv1.Resources, devices deviceNames) requirements {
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
	return requirements{Requests: requests, Limits: limits}
}
