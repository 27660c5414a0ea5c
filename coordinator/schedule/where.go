package schedule

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/slurm"
)

// Labels that every node has, whatever its agent says.
const (
	labelName    = "name"
	labelKernels = "kernels"
)

// A node with the label only=serving runs serving processes and nothing else.
const (
	labelOnly   = "only"
	onlyServing = "serving"
)

// isFor reports whether a node takes the kind of work that a gang does.
func (n *Node) isFor(gang *Gang) bool {
	return gang.serves() || RunsSteps(n.Record)
}

// RunsSteps reports whether a node takes other tasks than serving processes.
func RunsSteps(node *weirv1.Node) bool { return label(node, labelOnly) != onlyServing }

// EnforcesDiskLimits is met by the nodes whose agents know resources.disk. Earlier releases would ignore the limit.
var EnforcesDiskLimits = &weirv1.Where{Label: edition.DiskLimitsLabel, Values: []string{"*"}}

// runsJobs is met by the nodes whose agents can run batch jobs.
var runsJobs = &weirv1.Where{Label: slurm.JobsLabel, Values: []string{"*"}}

// WhereOf returns the labels that the nodes of a step must have: those that it states, and for a job one that earlier releases lack.
func WhereOf(step *weirv1.Step) []*weirv1.Where {
	if step.Job == nil {
		return step.Where
	}
	return append(slices.Clip(step.Where), runsJobs)
}

// NotOn is met by all nodes but these.
func NotOn(nodes []string) *weirv1.Where {
	return &weirv1.Where{Label: labelName, Values: nodes, Not: true}
}

// stated returns the demands of WhereOf that the step itself makes.
func stated(where []*weirv1.Where) []*weirv1.Where {
	return slices.DeleteFunc(slices.Clone(where), func(demand *weirv1.Where) bool { return demand == runsJobs || demand == EnforcesDiskLimits })
}

// Labels returns all labels of a node: what its agent says, with what people have given in its place.
func Labels(node *weirv1.Node) map[string]string {
	labels := maps.Clone(node.GetLabels())
	if labels == nil {
		labels = make(map[string]string)
	}
	maps.Copy(labels, node.GetGivenLabels())
	labels[labelName], labels[labelKernels] = node.GetName(), node.GetCpuClass()
	maps.DeleteFunc(labels, func(name, value string) bool {
		return value == "" || name == slurm.JobsLabel || name == edition.DiskLimitsLabel
	})
	return labels
}

// label returns one of Labels without making the others; "" for none.
func label(node *weirv1.Node, name string) string {
	switch name {
	case labelName:
		return node.GetName()
	case labelKernels:
		return node.GetCpuClass()
	}
	if given, ok := node.GetGivenLabels()[name]; ok {
		return given
	}
	return node.GetLabels()[name]
}

// Meets reports whether a node has the labels that are asked for.
func Meets(node *weirv1.Node, where []*weirv1.Where) bool {
	for _, demand := range where {
		has := label(node, demand.Label)
		if slices.ContainsFunc(demand.Values, func(value string) bool { return has != "" && fits(has, value) }) == demand.Not {
			return false
		}
	}
	return true
}

// fits reports whether a value is as wanted, where * stands for any text.
func fits(value, wanted string) bool {
	if !strings.Contains(wanted, "*") {
		return value == wanted
	}
	// Values have no slashes, and no other signs that mean something here: see workflow.
	ok, err := path.Match(wanted, value)
	return ok && err == nil
}

// DescribeWhere says in words what is asked for: "gpu=h100 or a100, zone not b".
func DescribeWhere(where []*weirv1.Where) string {
	var all []string
	for _, demand := range slices.SortedFunc(slices.Values(where), func(a, b *weirv1.Where) int { return cmp.Compare(a.Label, b.Label) }) {
		values := strings.Join(demand.Values, " or ")
		if demand.Not {
			all = append(all, demand.Label+" not "+values)
		} else {
			all = append(all, demand.Label+"="+values)
		}
	}
	return strings.Join(all, ", ")
}
