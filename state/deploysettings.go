package state

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// Settings belong to a deployment, not to one of its versions (rules.KeptSettings). A deploy changes only the settings
// that it specifies. Each change is recorded in the history when it takes effect: replicas and resources when the new
// version starts serving, the others when the deploy is accepted.

// KeepSettings replaces the settings listed in config.Keep with the deployment's current values. A new deployment has no
// current values, so the defaults in config remain.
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
			config.Labels = deploy.LabelsOf(d)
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
			config.Replicas = deploy.ReplicaSetting(d.Next.Replicas, d.Next.LeastReplicas, d.Next.MostReplicas)
		case name == "replicas" && d.Version != 0:
			config.Replicas = deploy.ReplicaSetting(d.Replicas, d.LeastReplicas, d.MostReplicas)
		}
	}
}

// stepSettings returns the settings of a deploy step, including those that it keeps.
func (m *Machine) stepSettings(run *weirv1.Run, step *weirv1.Step) (workflow.DeployConfig, error) {
	config, err := deploy.ConfigOf(step)
	if err != nil || !m.Has(rules.KeptSettings) {
		return config, err
	}
	// The step fails later if another team owns the deployment. Its error must not quote that team's metrics.
	if o := m.deploymentRecord(config.Name); o != nil && access.TeamName(o.deployment.Team) == access.TeamName(run.Team) {
		config.Keep = workflow.UnnamedSettings(step.Config)
		m.KeepSettings(&config)
	}
	return config, nil
}

// keepSettings fills in the settings that a deploy does not specify.
func (c change) keepSettings(d *weirv1.Deployment, req *deployRequest) {
	if !c.Has(rules.KeptSettings) {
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

// configure applies the settings that take effect before the new version is loaded. These include the replica count if
// the version does not replace the current one now, as in a rollout.
func (c change) configure(d *weirv1.Deployment, req *deployRequest, replaces bool) error {
	oldSettings := deploy.SettingsOf(d)
	if err := c.recordFollowed(d, req); err != nil {
		return err
	}
	d.Settings.Log, d.Settings.Measures = req.config.Log, req.config.Measures()
	if c.Has(rules.Layouts) {
		d.Settings.KeepColumns = req.config.KeepColumns
	}
	if c.Has(rules.Notify) {
		d.Settings.Notify = req.config.Subscriptions()
	}
	if c.Has(rules.DriftSettings) && req.config.Drift != nil {
		d.Settings.Drift = req.config.Drift.Settings()
	}
	if c.Has(rules.Labels) {
		d.Settings.Labels, d.Settings.Labeled = req.config.LabelWindows(), d.Settings.Labeled || len(req.config.Labels) > 0
	}
	if !c.Has(rules.KeptSettings) || d.Version == 0 {
		return nil
	}
	r := req.config.Replicas
	if !replaces && !slices.Contains(req.config.Keep, "replicas") {
		replicaRange := &weirv1.ReplicaRange{Least: uint32(r.Least), Most: uint32(r.Most)}
		scale := &weirv1.DeploymentScale{Deployment: d.Name, Replicas: min(d.Replicas, replicaRange.Most), Range: replicaRange}
		if err := c.scaleDeployments([]*weirv1.DeploymentScale{scale}); err != nil {
			return err
		}
	}
	changes := deploy.ChangedSettings(oldSettings, deploy.SettingsOf(d))
	if !replaces && req.config.Tried() && req.changesProcesses(d) {
		changes = append(changes, "isolated, memory, resources and where are not applied, because a rollout uses the current processes")
	}
	if !replaces && req.config.Tried() && req.config.Shards > 0 && req.config.Shards != int(max(d.Shards, 1)) {
		changes = append(changes, "shards is not applied, because a rollout uses the current processes")
	}
	if req.warning != "" && c.Has(rules.DeployWarnings) {
		changes = append(changes, req.warning)
	}
	c.recordSettings(d, req.note(deploy.NoteSettings, ""), changes)
	return nil
}

// changesProcesses reports whether a deploy requests isolation, resources or nodes that differ from the deployment's.
func (req *deployRequest) changesProcesses(d *weirv1.Deployment) bool {
	resources := req.processes()
	if d.Pool != "" {
		return req.config.Isolated || resources != nil || len(req.selector) > 0
	}
	isResized := resources != nil && !proto.Equal(resources, d.Resources)
	return isResized || (len(req.selector) > 0 && schedule.DescribeWhere(req.selector) != schedule.DescribeWhere(d.Where))
}

// recordSwap records the settings that changed when the current version started serving.
func (c change) recordSwap(d *weirv1.Deployment, before []deploy.Setting) {
	note := &weirv1.DeploymentNote{What: deploy.NoteSettings, Model: d.Model, Version: d.Version}
	for _, n := range d.Notes {
		if n.What == deploy.NoteDeploying && n.Model == d.Model && n.Version == d.Version {
			note.Change = n.Change
			note.User = n.User
			note.RunId = n.RunId
			note.Run = n.Run
		}
	}
	c.recordSettings(d, note, deploy.ChangedSettings(before, deploy.SettingsOf(d)))
}

// recordSettings adds changes to the deployment's history.
func (c change) recordSettings(d *weirv1.Deployment, note *weirv1.DeploymentNote, changes []string) {
	if len(changes) == 0 {
		return
	}
	note.Text = strings.Join(changes, "; ")
	c.addNote(d, note)
}
