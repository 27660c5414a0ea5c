package schedule

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/slurm"
)

// Built-in labels, which every node has and which cannot be overridden.
const (
	labelName    = "name"
	labelKernels = "kernels"
)

// A node with the label only=serving runs serving processes and nothing else.
const (
	labelOnly   = "only"
	onlyServing = "serving"
)

// accepts reports whether the node runs the gang's kind of work.
func (n *Node) accepts(gang *Gang) bool {
	return gang.isServing() || RunsSteps(n.Record)
}

// RunsSteps reports whether a node accepts tasks other than serving processes.
func RunsSteps(node *weirv1.Node) bool {
	return label(node, labelOnly) != onlyServing && !refusesSteps(node)
}

// runsJobs selects the nodes whose agents can run batch jobs. Every admitted agent can, but the state machine checks stored
// placements against this selector (F2).
var runsJobs = &weirv1.Where{Label: slurm.JobsLabel, Values: []string{"*"}}

// RunsImages selects the nodes that can run a step in its container image.
var RunsImages = &weirv1.Where{Label: edition.ImagesLabel, Values: []string{"*"}}

// hiddenLabels are the labels with which agents announce their capabilities.
var hiddenLabels = []string{
	slurm.JobsLabel, edition.DiskLimitsLabel, edition.ImagesLabel, edition.ServeURLLabel, edition.StopsServingLabel, edition.UnisolatedLabel,
}

// NoImageNode is the reason why a step with an image cannot be placed.
const NoImageNode = "'image' needs a Kubernetes engine of this release, but no eligible node is one; add one, or remove 'image'"

// WhereOf returns a step's node selector. For a batch job (JB8) and a step with an image, it also requires their labels.
func WhereOf(step *weirv1.Step) []*weirv1.Where {
	where := slices.Clip(step.Where)
	if step.Job != nil {
		where = append(where, runsJobs)
	}
	if step.Image != "" {
		where = append(where, RunsImages)
	}
	return where
}

// NotOn selects all nodes except the named ones.
func NotOn(nodes []string) *weirv1.Where {
	return &weirv1.Where{Label: labelName, Values: nodes, Not: true}
}

// withoutImplicit returns a selector without the requirements that Weir added to it.
func withoutImplicit(where []*weirv1.Where) []*weirv1.Where {
	return slices.DeleteFunc(slices.Clone(where), func(requirement *weirv1.Where) bool { return requirement == runsJobs || requirement == RunsImages })
}

// Labels returns a node's user-visible labels: those that its agent reports, overridden by those that users have set.
func Labels(node *weirv1.Node) map[string]string {
	labels := maps.Clone(node.GetLabels())
	if labels == nil {
		labels = make(map[string]string)
	}
	maps.Copy(labels, node.GetGivenLabels())
	labels[labelName], labels[labelKernels] = node.GetName(), node.GetCpuClass()
	maps.DeleteFunc(labels, func(name, value string) bool {
		return value == "" || slices.Contains(hiddenLabels, name)
	})
	return labels
}

// Zone returns a node's value for the label over which tasks are spread. It is "" for all nodes without that label.
func Zone(node *weirv1.Node, spread string) string { return label(node, spread) }

// NotInZones selects the nodes whose Zone is none of the given ones.
func NotInZones(spread string, zones []string) []*weirv1.Where {
	where := []*weirv1.Where{{Label: spread, Values: zones, Not: true}}
	if slices.Contains(zones, "") {
		where = append(where, &weirv1.Where{Label: spread, Values: []string{"*"}})
	}
	return where
}

// label returns one label of a node, or "", without building the map that Labels returns.
func label(node *weirv1.Node, name string) string {
	switch name {
	case labelName:
		return node.GetName()
	case labelKernels:
		return node.GetCpuClass()
	}
	if value, ok := node.GetGivenLabels()[name]; ok {
		return value
	}
	return node.GetLabels()[name]
}

// Matches reports whether a node satisfies a selector.
func Matches(node *weirv1.Node, where []*weirv1.Where) bool {
	for _, requirement := range where {
		actual := label(node, requirement.Label)
		if slices.ContainsFunc(requirement.Values, func(value string) bool { return actual != "" && matchValue(actual, value) }) == requirement.Not {
			return false
		}
	}
	return true
}

// matchValue reports whether value matches pattern, in which * matches any string.
func matchValue(value, pattern string) bool {
	if !strings.Contains(pattern, "*") {
		return value == pattern
	}
	// Package workflow rejects values with slashes or other glob metacharacters.
	ok, err := path.Match(pattern, value)
	return ok && err == nil
}

// DescribeWhere formats a selector, as in "gpu=h100 or a100, zone not b".
func DescribeWhere(where []*weirv1.Where) string {
	var all []string
	for _, requirement := range slices.SortedFunc(slices.Values(where), func(a, b *weirv1.Where) int { return cmp.Compare(a.Label, b.Label) }) {
		values := strings.Join(requirement.Values, " or ")
		if requirement.Not {
			all = append(all, requirement.Label+" not "+values)
		} else {
			all = append(all, requirement.Label+"="+values)
		}
	}
	return strings.Join(all, ", ")
}
