package deploy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/notify"
)

// Setting is one setting of a deployment, formatted for its history.
type Setting struct{ name, value string }

// SettingsOf returns a deployment's settings, always in the same order.
func SettingsOf(d *weirv1.Deployment) []Setting {
	var metrics []string
	formulas := d.Settings.GetMeasures().GetMetrics()
	for _, name := range slices.Sorted(maps.Keys(formulas)) {
		metrics = append(metrics, name+": "+formulas[name])
	}
	follow := "false"
	if alias := d.Settings.GetFollow(); alias != "" {
		follow = "@" + alias
	} else if trainingID := d.Settings.GetTraining(); trainingID != "" {
		follow = "training " + trainingID
	}
	resources := "shared"
	if d.Pool == "" {
		resources = resourceSetting(d.Resources)
	}
	return []Setting{
		{"replicas", ReplicaSetting(d.Replicas, d.LeastReplicas, d.MostReplicas).String()},
		{"shards", strconv.Itoa(int(max(d.Shards, 1)))},
		{"log", strconv.FormatFloat(d.Settings.GetLog(), 'g', -1, 64)},
		{"keep", "[" + strings.Join(d.Settings.GetKeepColumns(), ", ") + "]"},
		{"labels", labelsSetting(d)},
		{"metrics", "{" + strings.Join(metrics, ", ") + "}"},
		{"slices", "[" + strings.Join(d.Settings.GetMeasures().GetSlices(), ", ") + "]"},
		{"drift", workflow.DescribeDrift(d.Settings.GetDrift())},
		{"notify", notify.Describe(d.Settings.GetNotify())},
		{"follow", follow},
		{"resources", resources},
		{"where", cmp.Or(schedule.DescribeWhere(d.Where), "any node")},
		{"image", cmp.Or(d.Image, "none")},
	}
}

// ChangedSettings describes the differences between two results of SettingsOf.
func ChangedSettings(before, after []Setting) (changes []string) {
	for i, s := range after {
		if s != before[i] {
			changes = append(changes, fmt.Sprintf("%s %s -> %s", s.name, before[i].value, s.value))
		}
	}
	return changes
}

// ReplicaSetting returns the autoscaling range, or the fixed number if there is no range.
func ReplicaSetting(current, minReplicas, maxReplicas uint32) workflow.Replicas {
	if maxReplicas <= minReplicas {
		minReplicas, maxReplicas = current, current
	}
	return workflow.Replicas{Least: int(minReplicas), Most: int(maxReplicas)}
}

func resourceSetting(r *weirv1.Resources) string {
	parts := []string{fmt.Sprintf("memory: %dMiB", r.GetMemoryBytes()>>20)}
	if millis := r.GetCpuMillis(); millis > 0 {
		parts = append(parts, fmt.Sprintf("cpu: %g", float64(millis)/1000))
	}
	if gpus := r.GetGpus(); gpus > 0 {
		parts = append(parts, fmt.Sprintf("gpus: %d", gpus))
	}
	for _, device := range slices.Sorted(maps.Keys(r.GetDevices())) {
		parts = append(parts, fmt.Sprintf("%s: %d", device, r.Devices[device]))
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// LabelsOf returns the labels that a deployment derives from feedback, by name.
func LabelsOf(d *weirv1.Deployment) map[string]workflow.Label {
	labels := make(map[string]workflow.Label)
	for _, w := range rules.CloneAll(d.Settings.GetLabels()) {
		labels[w.Name] = workflow.Label{Window: int64(w.WindowMs), Otherwise: w.Otherwise}
	}
	return labels
}

// labelsSetting formats a deployment's labels for its history.
func labelsSetting(d *weirv1.Deployment) string {
	var parts []string
	for _, w := range d.Settings.GetLabels() {
		otherwise := ""
		if w.Otherwise != nil {
			otherwise = fmt.Sprintf(", otherwise: %g", *w.Otherwise)
		}
		parts = append(parts, fmt.Sprintf("%s: {window: %s%s}", w.Name, time.Duration(w.WindowMs)*time.Millisecond, otherwise))
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// ReportSettings adds the settings that a deploy step has changed to its outputs, as notes.
func ReportSettings(outputs map[string]string, run *weirv1.Run, step *weirv1.Step, d *weirv1.Deployment) {
	var notes []string
	for _, n := range d.Notes {
		if n.What == NoteSettings && n.RunId == run.Id && !n.Time.AsTime().Before(step.StartedAt.AsTime()) {
			notes = append(notes, d.Name+": "+n.Text)
		}
	}
	if len(notes) > 0 {
		encoded, _ := json.Marshal(notes) // Strings always marshal.
		outputs["notes"] = string(encoded)
	}
}
