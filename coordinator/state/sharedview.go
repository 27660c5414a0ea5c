package state

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// hideOrigin removes from a copy of a shared model's version what belongs to the owner alone: the run that exported it,
// and those of its sources that are not shared too.
func (m *Machine) hideOrigin(version *weirv1.ModelVersion) {
	if m.teams.Has(m.base(KindModel, version.GetModel()).GetTeam()) {
		return
	}
	version.RunId, version.Step = "", ""
	if lineage := version.Lineage; lineage != nil {
		lineage.MadeFrom = slices.DeleteFunc(lineage.MadeFrom, func(use *weirv1.NameUse) bool { return !m.isNameVisible(use.Kind, use.Name) })
	}
}

// Shadowed reports whether the name in "name" or "name@version" is that of a hidden deployment that serves a model with
// another name.
func (m *Machine) Shadowed(written string) bool {
	name, _, _ := strings.Cut(written, "@")
	o := m.lookup.deployments[name]
	if o == nil || m.isDeploymentVisible(o.deployment) {
		return false
	}
	d := o.deployment
	return d.Model != "" && d.Model != name || slices.ContainsFunc(versionsOf(d), func(v modelNumber) bool { return v.model != name })
}
