package operator

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Label holds the settings of one entry of a deployment's labels.
type Label struct {
	// Window is in milliseconds.
	Window    int64    `json:"window"`
	Otherwise *float64 `json:"otherwise,omitempty"`
}

// LabelWindows returns the labels sorted by name.
func (c *DeployConfig) LabelWindows() (windows []*weirv1.LabelWindow) {
	for _, name := range slices.Sorted(maps.Keys(c.Labels)) {
		windows = append(windows, &weirv1.LabelWindow{Name: name, WindowMs: uint64(c.Labels[name].Window), Otherwise: c.Labels[name].Otherwise})
	}
	return windows
}

var labelsSetting = Setting{
	Name: "labels",
	Doc: "Labels that feedback supplies, by name, such as {click: {window: 1h, otherwise: 0}}. Logged requests are joined with their feedback, " +
		"and 'data: deployment:NAME' reads the result. Requires 'log'. An empty mapping removes all labels. Default: unchanged.",
	Type: Type{Kind: Map, AtMost: 16, Items: new(ObjectOf(
		Setting{Name: "window", Required: true, Type: Type{Kind: Duration, Range: Between(1000, 24*60*60*1000)}, Doc: "How long after a request its feedback counts, from 1s to 24h."},
		Setting{Name: "otherwise", Type: Type{Kind: Number}, Doc: "Label of a record that receives no feedback. Default: missing; a record without any label is left out."},
	))},
}

func feedbackLabelsRule(config map[string]any) (problem string) {
	labels, _ := config["labels"].(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		switch {
		case name == "" || len(name) > 64 || strings.HasPrefix(name, "weir_"):
			return fmt.Sprintf("labels: invalid name %.70q; use 1 to 64 bytes that do not start with weir_", name)
		case config["log"] == nil || config["log"] == 0.0:
			return "labels: only logged requests are labeled; add 'log: 1', or a smaller fraction"
		}
	}
	return ""
}

const deploymentScheme = "deployment:"

// DeploymentData parses a reference to the labeled records of a deployment, such as deployment:ranker.
func DeploymentData(text string) (name string, ok bool) {
	name, ok = strings.CutPrefix(text, deploymentScheme)
	return name, ok && CheckBase(name) == ""
}
