package fork

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// changes marks the fields of a workflow.Phase that a fork sets for all later steps.
type changes struct{ rate, schedule, tableRate, clipNorm, nonFinite bool }

func changesBetween(parent, child *workflow.TrainConfig) changes {
	return changes{
		rate:      parent.Optimizer.Rate != child.Optimizer.Rate,
		schedule:  parent.Optimizer.Schedule != child.Optimizer.Schedule,
		tableRate: parent.Table.Optimizer.Rate != child.Table.Optimizer.Rate,
		clipNorm:  parent.ClipNorm != child.ClipNorm,
		nonFinite: parent.NonFinite != child.NonFinite,
	}
}

// addOverridden marks the fields that are overridden. An override can name the field itself, a part of it, or an
// enclosing mapping.
func (c *changes) addOverridden(overridden []string, scheduleSpansJob bool) {
	sets := func(setting string) bool {
		return slices.ContainsFunc(overridden, func(path string) bool {
			return path == setting || strings.HasPrefix(path, setting+".") || strings.HasPrefix(setting, path+".")
		})
	}
	c.rate = c.rate || sets("optimizer.learning_rate") || sets("optimizer.rate")
	c.schedule = c.schedule || sets("optimizer.schedule") || (scheduleSpansJob && sets("epochs"))
	c.tableRate = c.tableRate || sets("table.optimizer.learning_rate") || sets("table.optimizer.rate")
	c.clipNorm = c.clipNorm || sets("clip_norm")
	c.nonFinite = c.nonFinite || sets("non_finite")
}

// spansJob reports whether the learning rate schedule in some settings depends on the length of the job.
func spansJob(settings string) bool {
	var written struct{ Optimizer optim.Spec }
	_ = json.Unmarshal([]byte(settings), &written) // Plan has decoded the settings before.
	schedule := written.Optimizer.Schedule
	return schedule.Over(1) != schedule
}

// phasesAfterFork returns the phases of a fork at a step. The settings that the fork changes apply to all later steps.
// The other settings stay as in the parent, which may itself have been forked after that step.
func phasesAfterFork(phases []workflow.Phase, at uint64, changed changes, parent, child *workflow.TrainConfig) []workflow.Phase {
	if changed == (changes{}) {
		return phases
	}
	phases = slices.Clone(phases)
	i := slices.IndexFunc(phases, func(p workflow.Phase) bool { return p.Until >= at })
	switch {
	case at == 0:
	case i < 0:
		phases = append(phases, workflow.Phase{Until: at, Rate: parent.Optimizer.Rate, ClipNorm: parent.ClipNorm, NonFinite: parent.NonFinite})
	case phases[i].Until > at:
		phases = slices.Insert(phases, i, phases[i])
		phases[i].Until = at
	}
	for i := range phases {
		if phases[i].Until <= at {
			changesBetween(parent, child).preserve(&phases[i], parent)
		} else {
			changed.apply(&phases[i], child)
		}
	}
	return phases
}

// preserve writes the parent's values into the marked fields of a phase that are unset. An unset field stands for the
// job's own setting, which the fork changes.
func (c changes) preserve(p *workflow.Phase, parent *workflow.TrainConfig) {
	if c.schedule && p.Schedule == nil {
		p.Schedule = &parent.Optimizer.Schedule
	}
	if c.tableRate && p.TableRate == 0 {
		p.TableRate = parent.Table.Optimizer.Rate
	}
}

// apply gives a phase the fork's values of the marked fields.
func (c changes) apply(p *workflow.Phase, child *workflow.TrainConfig) {
	if c.rate {
		p.Rate = child.Optimizer.Rate
	}
	if c.schedule {
		p.Schedule = nil
	}
	if c.tableRate {
		p.TableRate = 0
	}
	if c.clipNorm {
		p.ClipNorm = child.ClipNorm
	}
	if c.nonFinite {
		p.NonFinite = child.NonFinite
	}
}
