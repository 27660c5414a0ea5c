package kubernetes

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// pod has the fields of a Kubernetes Pod that the engine reads.
type pod struct {
	Metadata struct {
		Name        string            `json:"name"`
		UID         string            `json:"uid"`
		Labels      map[string]string `json:"labels"`
		Annotations map[string]string `json:"annotations"`
		DeletedAt   *time.Time        `json:"deletionTimestamp"`
	} `json:"metadata"`
	Spec struct {
		NodeName string `json:"nodeName"`
	} `json:"spec"`
	Status struct {
		Phase          string            `json:"phase"`
		IP             string            `json:"podIP"`
		Reason         string            `json:"reason"`
		Message        string            `json:"message"`
		Conditions     []condition       `json:"conditions"`
		InitContainers []containerStatus `json:"initContainerStatuses"`
		Containers     []containerStatus `json:"containerStatuses"`
	} `json:"status"`
}

type condition struct {
	Type    string `json:"type"`
	Status  string `json:"status"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

type containerStatus struct {
	Name      string         `json:"name"`
	State     containerState `json:"state"`
	LastState containerState `json:"lastState"`
}

type containerState struct {
	Waiting *struct {
		Reason  string `json:"reason"`
		Message string `json:"message"`
	} `json:"waiting"`
	Running    *struct{} `json:"running"`
	Terminated *struct {
		ExitCode int32  `json:"exitCode"`
		Reason   string `json:"reason"`
		Message  string `json:"message"`
	} `json:"terminated"`
}

func (p pod) task() string { return p.Metadata.Annotations[taskAnnotation] }

// isScheduled reports whether the pod is bound to a node.
func (p pod) isScheduled() bool { return p.Spec.NodeName != "" }

// hasEnded reports whether the task has exited. Other containers of the pod may still run.
func (p pod) hasEnded() bool {
	return p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed" ||
		slices.ContainsFunc(p.Status.Containers, func(c containerStatus) bool { return c.Name == taskContainer && c.State.Terminated != nil })
}

// condition returns the pod's condition with the given type and status, or nil.
func (p pod) condition(kind, status string) *condition {
	i := slices.IndexFunc(p.Status.Conditions, func(c condition) bool { return c.Type == kind && c.Status == status })
	if i < 0 {
		return nil
	}
	return &p.Status.Conditions[i]
}

// joinReason combines a Kubernetes reason and message, either of which may be empty.
func joinReason(reason, message string) string {
	message = strings.TrimSpace(message)
	if reason == "" || message == "" || strings.Contains(message, reason) {
		return cmp.Or(message, reason)
	}
	return reason + ": " + message
}

// startingReasons are the waiting reasons of a container that is starting normally.
var startingReasons = []string{"ContainerCreating", "PodInitializing"}

// waitReason returns why a pod is not running yet, or "" if Kubernetes has reported nothing. The kubelet reports some
// causes, such as a failed mount, only in latest, the pod's latest event.
func (p pod) waitReason(latest event) string {
	if c := p.condition("PodScheduled", "False"); c != nil {
		return joinReason(c.Reason, c.Message)
	}
	if reason := p.proxyFailure(); reason != "" {
		return reason
	}
	var starting string
	for _, c := range slices.Concat(p.Status.InitContainers, p.Status.Containers) {
		switch waiting := c.State.Waiting; {
		case waiting != nil && !slices.Contains(startingReasons, waiting.Reason):
			return joinReason(waiting.Reason, waiting.Message)
		case waiting != nil:
			starting = cmp.Or(starting, waiting.Reason)
		case c.State.Running != nil && c.Name != proxyContainer && c.Name != programContainer && p.Status.Phase == "Pending":
			starting = "PodInitializing: container " + c.Name + " is running"
			latest = event{} // The event is about an earlier stage.
		}
	}
	return cmp.Or(joinReason(latest.Reason, latest.Message), starting)
}

// proxyFailure returns the error of a store proxy that has exited and not been restarted yet, or "". The task cannot
// start until the proxy runs.
func (p pod) proxyFailure() string {
	for _, c := range p.Status.InitContainers {
		if exit := cmp.Or(c.State.Terminated, c.LastState.Terminated); c.Name == proxyContainer && c.State.Running == nil && exit != nil && exit.ExitCode != 0 {
			return "container " + c.Name + " is restarting: " + cmp.Or(lastLine(exit.Message), exit.Reason)
		}
	}
	return ""
}

// startError returns why a pod can never start, or "". The kubelet retries these errors forever, although their cause is
// in the pod's spec. A missing image, Secret or volume may still be created, so a pod waits for those.
func (p pod) startError() string {
	for _, c := range slices.Concat(p.Status.InitContainers, p.Status.Containers) {
		waiting := c.State.Waiting
		if waiting == nil {
			continue
		}
		needsRoot := strings.Contains(waiting.Message, "runAsNonRoot") || strings.Contains(waiting.Message, "non-root")
		if waiting.Reason == "InvalidImageName" || (waiting.Reason == "CreateContainerConfigError" && needsRoot) {
			return joinReason(waiting.Reason, waiting.Message)
		}
	}
	return ""
}

// disruptionReason returns why a pod is being evicted, preempted or deleted, or "" if it is not.
func (p pod) disruptionReason() string {
	if c := p.condition("DisruptionTarget", "True"); c != nil {
		return joinReason(c.Reason, c.Message)
	}
	if p.Status.Phase == "Failed" && p.Status.Reason != "" { // Evicted, NodeShutdown, OutOfcpu, …
		return joinReason(p.Status.Reason, p.Status.Message)
	}
	if p.Metadata.DeletedAt != nil {
		return deletedReason
	}
	return ""
}

// deletedReason is the reason for a pod that was deleted without a disruption condition.
const deletedReason = "its pod was deleted"

// taskInfo returns the state of the pod's task, given the pod's latest event.
func (p pod) taskInfo(latest event) engine.TaskInfo {
	s := engine.TaskInfo{TaskID: p.task(), State: engine.Waiting, Machine: p.Spec.NodeName}
	switch {
	case p.hasEnded():
		s.State, s.Exit = engine.Gone, p.exit()
		s.Reason = s.Exit.GetMessage()
	case p.startError() != "":
		s.State, s.Reason = engine.Gone, "its pod cannot start: "+p.startError()
		s.Exit = &weirv1.Exit{Code: cannotStart, Message: s.Reason, Permanent: true}
	case p.Status.Phase == "Running" && p.proxyFailure() == "":
		s.State = engine.Running
	default:
		s.Reason = p.waitReason(latest)
	}
	return s
}

// cannotStart is a shell's exit code for a program that it cannot run.
const cannotStart = 127

// exit returns the exit of a pod that has ended.
func (p pod) exit() *weirv1.Exit {
	if reason := p.disruptionReason(); reason != "" {
		return &weirv1.Exit{WithNode: true, Message: reason}
	}
	for _, c := range slices.Concat(p.Status.Containers, p.Status.InitContainers) {
		terminated := c.State.Terminated
		if terminated == nil || c.Name == proxyContainer || (terminated.ExitCode == 0 && terminated.Reason != outOfMemory) {
			continue
		}
		exit := &weirv1.Exit{Code: terminated.ExitCode, Message: lastLine(terminated.Message)}
		if terminated.Reason != plainError {
			exit.Message = joinReason(terminated.Reason, exit.Message)
		}
		if terminated.Reason == outOfMemory {
			exit.OutOfMemory = true
			exit.Message = "it exceeded its memory limit; raise resources.memory"
		}
		return exit
	}
	return &weirv1.Exit{}
}

// The kubelet's reasons for failed containers.
const outOfMemory, plainError = "OOMKilled", "Error"

// lastLine returns the last line of a termination message, which usually has the error.
func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}

// deletedInfo returns the state of a task whose pod no longer exists.
func (p pod) deletedInfo() engine.TaskInfo {
	s := p.taskInfo(event{})
	if s.State == engine.Gone {
		return s
	}
	return p.lostInfo(cmp.Or(p.disruptionReason(), deletedReason))
}

// lostInfo returns the state of a task that was lost through no fault of its own.
func (p pod) lostInfo(reason string) engine.TaskInfo {
	return engine.TaskInfo{TaskID: p.task(), State: engine.Gone, Machine: p.Spec.NodeName, Reason: reason, Exit: &weirv1.Exit{WithNode: true, Message: reason}}
}
