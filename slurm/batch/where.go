package batch

import (
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
)

// The node labels that job options refer to.
const (
	labelName = "name"
	labelGPU  = "gpu"
)

// Where returns a job's node selector. known holds the labels of every node in the cluster, and is used to validate
// names and to resolve bare features to labels. If it is nil, as when a workflow is compiled, features must have the
// form LABEL=VALUE.
func Where(spec *weirv1.JobSpec, known []map[string]string) (where []*weirv1.Where, err error) {
	exists := func(label, value string) bool {
		return known == nil || slices.ContainsFunc(known, func(labels map[string]string) bool { return labels[label] == value })
	}
	if partitions := strings.Split(spec.GetPartition(), ","); spec.GetPartition() != "" && !slices.Contains(partitions, slurm.DefaultPartition) {
		for _, name := range partitions {
			if name == "" || !exists(slurm.PartitionLabel, name) {
				return nil, reject(BadPartition, "invalid partition specified: %s\n"+
					"list partitions with 'sinfo', or create one with 'weir node label NODE partition=%[1]s'", name)
			}
		}
		where = append(where, &weirv1.Where{Label: slurm.PartitionLabel, Values: partitions})
	}
	for i, names := range [][]string{spec.GetRequiredNodes(), spec.GetExcludedNodes()} {
		if unknown := firstUnknown(names, known); unknown != "" {
			return nil, reject(BadNodeName, "node %s not found; list nodes with 'sinfo -N'", unknown)
		}
		if len(names) > 0 {
			where = append(where, &weirv1.Where{Label: labelName, Values: names, Not: i == 1})
		}
	}
	devices, err := devicesOf(spec)
	if err != nil {
		return nil, err
	}
	if devices.model != "" {
		where = append(where, &weirv1.Where{Label: labelGPU, Values: []string{"*" + strings.ToLower(devices.model) + "*"}})
	}
	for term := range strings.FieldsFuncSeq(spec.GetConstraint(), func(r rune) bool { return r == '&' || r == ',' }) {
		requirement, err := parseConstraint(term, known)
		if err != nil {
			return nil, err
		}
		where = append(where, requirement)
	}
	return where, nil
}

func firstUnknown(names []string, known []map[string]string) string {
	if len(names) == 0 || known == nil {
		return ""
	}
	nodes := make(map[string]bool, len(known))
	for _, labels := range known {
		nodes[labels[labelName]] = true
	}
	for _, name := range names {
		if !nodes[name] {
			return name
		}
	}
	return ""
}

// parseConstraint parses alternatives such as "h100|a100" or "(zone=a|zone=b)". They must be values of the same label.
func parseConstraint(term string, known []map[string]string) (*weirv1.Where, error) {
	requirement := new(weirv1.Where)
	var unknown string
	for feature := range strings.SplitSeq(strings.Trim(term, "()[]"), "|") {
		if feature == "" || strings.ContainsAny(feature, "*()[]") {
			return nil, reject(BadFeature, "%s: invalid constraint; join features with & or |, without counts or nested brackets", term)
		}
		label, value, hasValue := strings.Cut(feature, "=")
		if !hasValue {
			label, value = resolveFeature(feature, known)
		}
		switch {
		case label == "":
			unknown = feature
		case requirement.Label != "" && requirement.Label != label:
			return nil, reject(BadFeature, "%s: features joined with | must be values of the same node label, but these belong to the labels %s and %s",
				term, requirement.Label, label)
		default:
			requirement.Label = label
			requirement.Values = append(requirement.Values, value)
		}
	}
	switch {
	case requirement.Label != "":
		return requirement, nil
	case known == nil:
		return nil, reject(BadFeature, "write the feature %s as LABEL=VALUE; 'weir node ls' shows the labels", unknown)
	}
	return nil, reject(BadFeature, "no node has a label with the name or value %s; add one with 'weir node label NODE %[1]s=yes'", unknown)
}

// resolveFeature returns the label for a bare feature: the label with that name, or else the alphabetically first label
// with that value.
func resolveFeature(feature string, known []map[string]string) (label, value string) {
	matching := make(map[string]bool)
	for _, labels := range known {
		for _, name := range []string{feature, "feature." + feature} {
			if labels[name] != "" {
				return name, "*"
			}
		}
		for name, value := range labels {
			if value == feature && name != labelName && name != slurm.PartitionLabel {
				matching[name] = true
			}
		}
	}
	if len(matching) == 0 {
		return "", ""
	}
	return slices.Min(slices.Collect(maps.Keys(matching))), feature
}
