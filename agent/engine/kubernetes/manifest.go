package kubernetes

import (
	"encoding/json"
	"fmt"
)

// These types are the parts of Kubernetes' Pod API that Weir sets. The operator's template can have any other field, so
// it stays untyped, and withTemplate combines the two. For the same reason, a list that mixes Weir's items with the
// template's is a []any.

type podManifest struct {
	APIVersion string      `json:"apiVersion"`
	Kind       string      `json:"kind"`
	Metadata   podMetadata `json:"metadata"`
	Spec       object      `json:"spec"` // a podSpec with its template
}

type podMetadata struct {
	Name        string `json:"name"`
	Labels      object `json:"labels"`
	Annotations object `json:"annotations"`
}

type podSpec struct {
	RestartPolicy                 string      `json:"restartPolicy,omitzero"`
	TerminationGracePeriodSeconds int         `json:"terminationGracePeriodSeconds,omitzero"`
	Containers                    []any       `json:"containers,omitempty"`
	InitContainers                []any       `json:"initContainers,omitempty"`
	Volumes                       []any       `json:"volumes,omitempty"`
	AutomountServiceAccountToken  *bool       `json:"automountServiceAccountToken,omitzero"`
	EnableServiceLinks            *bool       `json:"enableServiceLinks,omitzero"`
	SecurityContext               podSecurity `json:"securityContext,omitzero"`
}

type podSecurity struct {
	RunAsNonRoot   bool           `json:"runAsNonRoot"`
	RunAsUser      int            `json:"runAsUser"`
	RunAsGroup     int            `json:"runAsGroup"`
	FSGroup        int            `json:"fsGroup"`
	SeccompProfile seccompProfile `json:"seccompProfile"`
}

type seccompProfile struct {
	Type string `json:"type"`
}

type containerSpec struct {
	Name                     string             `json:"name,omitzero"`
	Image                    string             `json:"image,omitzero"`
	RestartPolicy            string             `json:"restartPolicy,omitzero"`
	Command                  []string           `json:"command,omitempty"`
	Args                     []string           `json:"args,omitempty"`
	Env                      []any              `json:"env,omitempty"`
	EnvFrom                  []any              `json:"envFrom,omitempty"`
	VolumeMounts             []any              `json:"volumeMounts,omitempty"`
	Resources                requirements       `json:"resources,omitzero"`
	SecurityContext          *containerSecurity `json:"securityContext,omitzero"`
	TerminationMessagePolicy string             `json:"terminationMessagePolicy,omitzero"`
}

type containerSecurity struct {
	AllowPrivilegeEscalation bool         `json:"allowPrivilegeEscalation"`
	Capabilities             capabilities `json:"capabilities"`
}

type capabilities struct {
	Drop []string `json:"drop"`
}

// requirements holds quantities, keyed by resource name. A template can write a quantity as a string or as a number.
type requirements struct {
	Requests object `json:"requests"`
	Limits   object `json:"limits"`
}

type envVar struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// downwardVar is a variable whose value Kubernetes fills in.
type downwardVar struct {
	Name      string      `json:"name"`
	ValueFrom valueSource `json:"valueFrom"`
}

type valueSource struct {
	Field    fieldRef    `json:"fieldRef,omitzero"`
	Resource resourceRef `json:"resourceFieldRef,omitzero"`
}

type fieldRef struct {
	Path string `json:"fieldPath"`
}

type resourceRef struct {
	Name string `json:"resource"`
}

type volumeMount struct {
	Name     string `json:"name"`
	Path     string `json:"mountPath"`
	ReadOnly bool   `json:"readOnly,omitzero"`
}

type volume struct {
	Name     string        `json:"name"`
	EmptyDir *emptyDir     `json:"emptyDir,omitzero"`
	Secret   *secretSource `json:"secret,omitzero"`
}

type emptyDir struct {
	Medium string `json:"medium,omitzero"`
}

type secretSource struct {
	Name  string       `json:"secretName"`
	Items []secretItem `json:"items"`
}

type secretItem struct {
	Key  string `json:"key"`
	Path string `json:"path"`
}

func emptyVolume(name string) volume { return volume{Name: name, EmptyDir: new(emptyDir)} }

// secretVolume returns a volume with one file of a Secret.
func secretVolume(name, secret, file string) volume {
	return volume{Name: name, Secret: &secretSource{Name: secret, Items: []secretItem{{Key: file, Path: file}}}}
}

// withTemplate combines a part of the template with Weir's values. The template can override the defaults, but not the
// fixed values.
func withTemplate[T podSpec | containerSpec](fixed T, template object, defaults T) object {
	return merge(untyped(fixed), merge(template, untyped(defaults)))
}

func untyped(value any) (result object) {
	content, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(content, &result)
	}
	if err != nil {
		panic(fmt.Sprintf("kubernetes: encode a pod: %v", err)) // parseTemplate has encoded the template's values.
	}
	return result
}
