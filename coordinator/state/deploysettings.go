package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/internal/run/notify"
	"github.com/weir-ml/weir/workflow"
)

// Settings belong to a deployment, not to one of its versions (RuleKeptSettings). A deploy changes only the settings
// that it specifies. Each change is recorded in the history when it takes effect: replicas and resources when the new
// version starts serving, the others when the deploy is accepted.

// noteSettings is the kind of note that lists changed settings.
const noteSettings = "settings"

// KeepSettings replaces the settings that config.Keep lists with the deployment's current ones. A new deployment has
// none, so the defaults in config remain.
func (m *Machine) KeepSettings(config *workflow.DeployConfig) {
	o := m.deploymentRecord(cmp.Or(config.Name, config.Model.Name))
	if o == nil {
		return
	}
	d := o.deployment
	for _, name := range config.Keep {
		switch {
		case name == "log":
			config.Log = d.Settings.GetLog()
		case name == "keep_columns":
			config.KeepColumns = slices.Clone(d.Settings.GetKeepColumns())
		case name == "labels":
			config.Labels = labelsOf(d)
		case name == "notify":
			config.Notify = nil
			for _, s := range d.Settings.GetNotify() {
				config.Notify = append(config.Notify, workflow.Subscription{To: s.To, Events: slices.Clone(s.Events)})
			}
		case name == "metrics":
			config.Metrics = maps.Clone(d.Settings.GetMeasures().GetMetrics())
		case name == "slices":
			config.Slices = slices.Clone(d.Settings.GetMeasures().GetSlices())
		case name == "replicas" && d.Next != nil:
			config.Replicas = replicaSetting(d.Next.Replicas, d.Next.LeastReplicas, d.Next.MostReplicas)
		case name == "replicas" && d.Version != 0:
			config.Replicas = replicaSetting(d.Replicas, d.LeastReplicas, d.MostReplicas)
		}
	}
}

// stepSettings returns the settings of a deploy step, including those that it keeps.
func (m *Machine) stepSettings(run *weirv1.Run, step *weirv1.Step) (workflow.DeployConfig, error) {
	config, err := deployConfig(step)
	if err != nil || !m.Has(RuleKeptSettings) {
		return config, err
	}
	// The step fails later if another team owns the deployment. Its error must not quote that team's metrics.
	if o := m.deploymentRecord(config.Name); o != nil && teamName(o.deployment.Team) == teamName(run.Team) {
		config.Keep = workflow.UnnamedSettings(step.Config)
		m.KeepSettings(&config)
	}
	return config, nil
}

// followerSettings makes an automatic deploy keep all settings, so that it does not undo a later `deployment scale`.
func (m *Machine) followerSettings(config *workflow.DeployConfig) {
	if m.Has(RuleKeptSettings) {
		config.Keep, config.Drift = workflow.UnnamedSettings("{}"), nil
		m.KeepSettings(config)
	}
	if o := m.deploymentRecord(cmp.Or(config.Name, config.Model.Name)); o != nil && o.deployment.Shards > 0 {
		config.Shards = max(config.Shards, int(o.deployment.Shards)) // The table may have outgrown the setting.
	}
}

// keepSettings fills in the settings that a deploy does not specify.
func (c change) keepSettings(d *weirv1.Deployment, req *deployRequest) {
	if !c.Has(RuleKeptSettings) {
		return
	}
	if revised := new(workflow.DeployConfig); json.Unmarshal([]byte(req.revised), revised) == nil {
		req.config.Keep = revised.Keep
	} else if req.step != nil {
		req.config.Keep = workflow.UnnamedSettings(req.step.Config)
	}
	c.KeepSettings(&req.config)
	if req.config.Memory > 0 && req.resources == nil && d.Pool == "" {
		req.resources = proto.CloneOf(d.Resources) // Changing the memory keeps CPU and devices.
	}
}

// configure applies the settings that take effect before the new version is loaded. If the version does not replace the
// current one now, as in a rollout, that includes the replicas.
func (c change) configure(d *weirv1.Deployment, req *deployRequest, replaces bool) error {
	oldSettings := settingsOf(d)
	if err := c.recordFollowed(d, req); err != nil {
		return err
	}
	d.Settings.Log, d.Settings.Measures = req.config.Log, req.config.Measures()
	if c.Has(RuleLayouts) {
		d.Settings.KeepColumns = req.config.KeepColumns
	}
	if c.Has(RuleNotify) {
		d.Settings.Notify = req.config.Subscriptions()
	}
	if c.Has(RuleDriftSettings) && req.config.Drift != nil {
		d.Settings.Drift = req.config.Drift.Settings()
	}
	if c.Has(RuleLabels) {
		d.Settings.Labels, d.Settings.Labeled = req.config.LabelWindows(), d.Settings.Labeled || len(req.config.Labels) > 0
	}
	if !c.Has(RuleKeptSettings) || d.Version == 0 {
		return nil
	}
	if r := req.config.Replicas; !replaces && !slices.Contains(req.config.Keep, "replicas") {
		replicaRange := &weirv1.ReplicaRange{Least: uint32(r.Least), Most: uint32(r.Most)}
		scale := &weirv1.DeploymentScale{Deployment: d.Name, Replicas: min(d.Replicas, replicaRange.Most), Range: replicaRange}
		if err := c.scaleDeployments([]*weirv1.DeploymentScale{scale}); err != nil {
			return err
		}
	}
	changes := changedSettings(oldSettings, settingsOf(d))
	if !replaces && req.config.Tried() && req.changesProcesses(d) {
		changes = append(changes, "isolated, memory, resources and where are not applied, because a rollout uses the current processes")
	}
	if !replaces && req.config.Tried() && req.config.Shards > 0 && req.config.Shards != int(max(d.Shards, 1)) {
		changes = append(changes, "shards is not applied, because a rollout uses the current processes")
	}
	if req.warning != "" && c.Has(RuleDeployWarnings) {
		changes = append(changes, req.warning)
	}
	c.recordSettings(d, req.note(noteSettings, ""), changes)
	return nil
}

// changesProcesses reports whether a deploy requests isolation, resources or nodes that differ from the deployment's.
func (req *deployRequest) changesProcesses(d *weirv1.Deployment) bool {
	resources := req.processes()
	if d.Pool != "" {
		return req.config.Isolated || resources != nil || len(req.selector) > 0
	}
	return resources != nil && !proto.Equal(resources, d.Resources) || len(req.selector) > 0 && schedule.DescribeWhere(req.selector) != schedule.DescribeWhere(d.Where)
}

// recordSwap records the settings that changed when the current version started serving.
func (c change) recordSwap(d *weirv1.Deployment, before []setting) {
	note := &weirv1.DeploymentNote{What: noteSettings, Model: d.Model, Version: d.Version}
	for _, n := range d.Notes {
		if n.What == noteDeploying && n.Model == d.Model && n.Version == d.Version {
			note.Change, note.User, note.RunId, note.Run = n.Change, n.User, n.RunId, n.Run
		}
	}
	c.recordSettings(d, note, changedSettings(before, settingsOf(d)))
}

// recordSettings adds changes to the deployment's history.
func (c change) recordSettings(d *weirv1.Deployment, note *weirv1.DeploymentNote, changes []string) {
	if len(changes) == 0 {
		return
	}
	note.Text = strings.Join(changes, "; ")
	c.addNote(d, note)
}

// reportSettings adds the settings that a deploy step has changed to its outputs, as notes.
func reportSettings(outputs map[string]string, run *weirv1.Run, step *weirv1.Step, d *weirv1.Deployment) {
	var notes []string
	for _, n := range d.Notes {
		if n.What == noteSettings && n.RunId == run.Id && !n.Time.AsTime().Before(step.StartedAt.AsTime()) {
			notes = append(notes, d.Name+": "+n.Text)
		}
	}
	if len(notes) > 0 {
		encoded, _ := json.Marshal(notes) // Strings always marshal.
		outputs["notes"] = string(encoded)
	}
}

// setting is one setting of a deployment, formatted for its history.
type setting struct{ name, value string }

// settingsOf returns a deployment's settings, always in the same order.
func settingsOf(d *weirv1.Deployment) []setting {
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
	return []setting{
		{"replicas", replicaSetting(d.Replicas, d.LeastReplicas, d.MostReplicas).String()},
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
	}
}

func changedSettings(before, after []setting) (changes []string) {
	for i, s := range after {
		if s != before[i] {
			changes = append(changes, fmt.Sprintf("%s %s -> %s", s.name, before[i].value, s.value))
		}
	}
	return changes
}

// replicaSetting returns the autoscaling range, or the fixed number if there is no range.
func replicaSetting(current, minReplicas, maxReplicas uint32) workflow.Replicas {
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

// measuresOf returns what the processes of a deployment measure, or nil for the defaults.
func measuresOf(d *weirv1.Deployment) *weirv1.Measures {
	measures := proto.CloneOf(d.Settings.GetMeasures())
	if drift := d.Settings.GetDrift(); drift != nil {
		measures = cmp.Or(measures, new(weirv1.Measures))
		measures.Drift = proto.CloneOf(drift)
	}
	return measures
}
