package kubernetes

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"

	"github.com/goccy/go-yaml"
)

// object is an untyped Kubernetes object, or a part of one.
type object = map[string]any

// taskContainer is the name of the container in which a task runs.
const taskContainer = "task"

// programContainer is the name of the init container that copies Weir's binary into pods with another image.
const programContainer = "weir-program"

// proxyContainer is the name of the sidecar that holds the store's credentials (EN5).
const proxyContainer = "weir-proxy"

// template is the user's pod template, split into the parts that are merged separately.
type template struct {
	labels, annotations object
	spec                object
	container           object
	sidecars            []any  // sidecar containers
	program, proxy      object // overrides for programContainer and proxyContainer
	init                []any  // all other init containers
}

// parseTemplate parses a Pod. The container named taskContainer, or else the first one, runs the task.
func parseTemplate(text []byte) (template, error) {
	var pod object
	if err := yaml.Unmarshal(text, &pod); err != nil {
		return template{}, fmt.Errorf("pod template: %w", err)
	}
	if _, err := json.Marshal(pod); err != nil { // YAML has values that JSON lacks, such as .inf.
		return template{}, fmt.Errorf("pod template: %w", err)
	}
	if kind := pod["kind"]; kind != nil && kind != "Pod" {
		return template{}, fmt.Errorf("pod template: invalid kind %v: expected Pod", kind)
	}
	metadata, spec := section(pod, "metadata"), section(pod, "spec")
	t := template{labels: section(metadata, "labels"), annotations: section(metadata, "annotations"), spec: spec, container: object{}}
	containers := list(spec, "containers")
	taskIndex := -1
	for i, c := range containers {
		container, ok := c.(object)
		if !ok {
			return template{}, errors.New("pod template: each item of 'containers' must be a mapping")
		}
		if taskIndex < 0 || container["name"] == taskContainer {
			taskIndex, t.container = i, container
		}
	}
	for i, c := range containers {
		if i != taskIndex {
			t.sidecars = append(t.sidecars, c)
		}
	}
	for _, c := range list(spec, "initContainers") {
		switch container, _ := c.(object); container["name"] {
		case programContainer:
			t.program = container
		case proxyContainer:
			t.proxy = container
		default:
			t.init = append(t.init, c)
		}
	}
	delete(spec, "containers")
	return t, nil
}

// section returns the named child object, or an empty object if there is none.
func section(in object, name string) object {
	if values, ok := in[name].(object); ok {
		return values
	}
	return object{}
}

func list(in object, name string) []any {
	values, _ := in[name].([]any)
	return values
}

// field returns the string in the named field of an item of a list, or "".
func field(item any, name string) string {
	values, _ := item.(object)
	text, _ := values[name].(string)
	return text
}

// merge merges two objects recursively. The values of override take precedence.
func merge(override, base object) object {
	merged := make(object, len(override)+len(base))
	maps.Copy(merged, base)
	for name, value := range override {
		overrideChild, ok := value.(object)
		baseChild, ok2 := merged[name].(object)
		if ok && ok2 {
			value = merge(overrideChild, baseChild)
		}
		merged[name] = value
	}
	return merged
}

// concat returns a new list with the elements of items and extra.
func concat(items []any, extra ...any) []any {
	return append(append(make([]any, 0, len(items)+len(extra)), items...), extra...)
}
