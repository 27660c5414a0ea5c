package kubernetes

import (
	"time"
)

// Metadata is the subset of Kubernetes object metadata that the tests use.
type Metadata struct {
	Name              string            `json:"name,omitempty"`
	Namespace         string            `json:"namespace,omitempty"`
	UID               string            `json:"uid,omitempty"`
	Labels            map[string]string `json:"labels,omitempty"`
	Annotations       map[string]string `json:"annotations,omitempty"`
	DeletionTimestamp *time.Time        `json:"deletionTimestamp,omitempty"`
	DeletionGrace     *int              `json:"deletionGracePeriodSeconds,omitempty"`
}

// Pod is the subset of a Kubernetes pod that the fake kubelet uses.
type Pod struct {
	Metadata Metadata  `json:"metadata"`
	Spec     PodSpec   `json:"spec"`
	Status   PodStatus `json:"status"`
}

// PodSpec is the desired state of a pod.
type PodSpec struct {
	NodeName           string      `json:"nodeName"`
	Hostname           string      `json:"hostname"`
	Subdomain          string      `json:"subdomain"`
	RestartPolicy      string      `json:"restartPolicy"`
	ServiceAccountName string      `json:"serviceAccountName"`
	InitContainers     []Container `json:"initContainers"`
	Containers         []Container `json:"containers"`
	Volumes            []Volume    `json:"volumes"`
	SecurityContext    Security    `json:"securityContext"`
}

// Security is the security context of a pod or container.
type Security struct {
	RunAsUser              *int  `json:"runAsUser"`
	RunAsGroup             *int  `json:"runAsGroup"`
	RunAsNonRoot           *bool `json:"runAsNonRoot"`
	FSGroup                *int  `json:"fsGroup"`
	ReadOnlyRootFilesystem *bool `json:"readOnlyRootFilesystem"`
}

// Container is the specification of a container in a pod.
type Container struct {
	Name       string     `json:"name"`
	Image      string     `json:"image"`
	Command    []string   `json:"command"`
	Arguments  []string   `json:"args"`
	WorkingDir string     `json:"workingDir"`
	Env        []Variable `json:"env"`
	EnvFrom    []EnvFrom  `json:"envFrom"`
	Mounts     []Mount    `json:"volumeMounts"`
	Ports      []struct {
		Name          string `json:"name"`
		ContainerPort int    `json:"containerPort"`
	} `json:"ports"`
	SecurityContext Security `json:"securityContext"`
	ReadinessProbe  *Probe   `json:"readinessProbe"`
	Resources       struct {
		Limits, Requests map[string]string
	} `json:"resources"`
	TerminationMessagePath string `json:"terminationMessagePath"`
}

// Variable is an environment variable of a container.
type Variable struct {
	Name      string `json:"name"`
	Value     string `json:"value"`
	ValueFrom struct {
		SecretKeyRef    *KeyRef   `json:"secretKeyRef"`
		ConfigMapKeyRef *KeyRef   `json:"configMapKeyRef"`
		FieldRef        *FieldRef `json:"fieldRef"`
	} `json:"valueFrom"`
}

// EnvFrom imports all keys of a Secret or ConfigMap as environment variables.
type EnvFrom struct {
	SecretRef    *KeyRef `json:"secretRef"`
	ConfigMapRef *KeyRef `json:"configMapRef"`
}

// KeyRef refers to a Secret or ConfigMap, or to one of its keys.
type KeyRef struct {
	Name     string `json:"name"`
	Key      string `json:"key"`
	Optional bool   `json:"optional"`
}

// FieldRef refers to a field of the pod, through the downward API.
type FieldRef struct {
	FieldPath string `json:"fieldPath"`
}

// Mount mounts a volume in a container.
type Mount struct {
	Name      string `json:"name"`
	MountPath string `json:"mountPath"`
	SubPath   string `json:"subPath"`
	ReadOnly  bool   `json:"readOnly"`
}

// Volume is a pod volume.
type Volume struct {
	Name      string        `json:"name"`
	EmptyDir  *struct{}     `json:"emptyDir"`
	Secret    *VolumeSource `json:"secret"`
	ConfigMap *VolumeSource `json:"configMap"`
	Claim     *struct {
		ClaimName string `json:"claimName"`
	} `json:"persistentVolumeClaim"`
	Projected *struct {
		Sources []struct {
			Secret              *VolumeSource `json:"secret"`
			ConfigMap           *VolumeSource `json:"configMap"`
			ServiceAccountToken *struct {
				Path string `json:"path"`
			} `json:"serviceAccountToken"`
			DownwardAPI *struct {
				Items []struct {
					Path     string    `json:"path"`
					FieldRef *FieldRef `json:"fieldRef"`
				} `json:"items"`
			} `json:"downwardAPI"`
		} `json:"sources"`
	} `json:"projected"`
}

// VolumeSource exposes a Secret or ConfigMap as files.
type VolumeSource struct {
	Name       string `json:"name"`
	SecretName string `json:"secretName"`
	Optional   bool   `json:"optional"`
	Items      []struct {
		Key  string `json:"key"`
		Path string `json:"path"`
	} `json:"items"`
}

// Probe is a readiness probe.
type Probe struct {
	HTTPGet *struct {
		Path   string `json:"path"`
		Port   any    `json:"port"`
		Scheme string `json:"scheme"`
	} `json:"httpGet"`
	TCPSocket *struct {
		Port any `json:"port"`
	} `json:"tcpSocket"`
}

// PodStatus is the status that a kubelet reports for a pod.
type PodStatus struct {
	Phase             string            `json:"phase,omitempty"`
	Reason            string            `json:"reason,omitempty"`
	Message           string            `json:"message,omitempty"`
	PodIP             string            `json:"podIP,omitempty"`
	PodIPs            []PodIP           `json:"podIPs,omitempty"`
	HostIP            string            `json:"hostIP,omitempty"`
	StartTime         *time.Time        `json:"startTime,omitempty"`
	Conditions        []Condition       `json:"conditions,omitempty"`
	InitStatuses      []ContainerStatus `json:"initContainerStatuses,omitempty"`
	ContainerStatuses []ContainerStatus `json:"containerStatuses,omitempty"`
}

// PodIP is an address of a pod.
type PodIP struct {
	IP string `json:"ip"`
}

// Condition is a pod condition, such as Ready.
type Condition struct {
	Type    string `json:"type"`
	Status  string `json:"status"`
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
}

// ContainerStatus is the status of one container.
type ContainerStatus struct {
	Name         string         `json:"name"`
	Image        string         `json:"image"`
	ImageID      string         `json:"imageID"`
	Ready        bool           `json:"ready"`
	RestartCount int            `json:"restartCount"`
	State        ContainerState `json:"state"`
}

// ContainerState is a container's state. Exactly one field is set.
type ContainerState struct {
	Waiting    *Waiting    `json:"waiting,omitempty"`
	Running    *Running    `json:"running,omitempty"`
	Terminated *Terminated `json:"terminated,omitempty"`
}

// Waiting is the state of a container that has not started.
type Waiting struct {
	Reason  string `json:"reason"`
	Message string `json:"message,omitempty"`
}

// Running is the state of a running container.
type Running struct {
	StartedAt time.Time `json:"startedAt"`
}

// Terminated is the state of a container that has exited.
type Terminated struct {
	ExitCode   int       `json:"exitCode"`
	Signal     int       `json:"signal,omitempty"`
	Reason     string    `json:"reason"`
	Message    string    `json:"message,omitempty"`
	StartedAt  time.Time `json:"startedAt"`
	FinishedAt time.Time `json:"finishedAt"`
}

func (p Pod) isTerminal() bool { return p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed" }

// Ready reports whether the pod's Ready condition is true.
func (p Pod) Ready() bool {
	for _, condition := range p.Status.Conditions {
		if condition.Type == "Ready" {
			return condition.Status == "True"
		}
	}
	return false
}

// Service is a Kubernetes service, which gives a set of pods a DNS name.
type Service struct {
	Metadata Metadata `json:"metadata"`
	Spec     struct {
		Selector                 map[string]string `json:"selector"`
		PublishNotReadyAddresses bool              `json:"publishNotReadyAddresses"`
	} `json:"spec"`
}

func (s Service) selects(pod Pod) bool {
	if len(s.Spec.Selector) == 0 || s.Metadata.Namespace != pod.Metadata.Namespace {
		return false
	}
	for name, value := range s.Spec.Selector {
		if pod.Metadata.Labels[name] != value {
			return false
		}
	}
	return true
}

// Claim is a PersistentVolumeClaim.
type Claim struct {
	Metadata Metadata `json:"metadata"`
	Spec     struct {
		AccessModes      []string `json:"accessModes"`
		StorageClassName string   `json:"storageClassName"`
		VolumeName       string   `json:"volumeName"`
		Resources        struct {
			Requests map[string]string `json:"requests"`
		} `json:"resources"`
	} `json:"spec"`
}
