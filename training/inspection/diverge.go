package inspection

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weir-ml/weir/training/replay"
)

// Series holds the metrics of a training job, by step and name.
type Series map[uint64]map[string]float64

// Divergence describes where two training jobs start to differ. python/weir/_client/inspection.py computes the same result.
type Divergence struct {
	// Step is the first training step whose update differs, or 0 if the initial values differ. It is nil if no such step
	// was found.
	Step *uint64 `json:"step,omitempty"`
	// MetricStep is the first step whose loss or gradient norm differs, or 0.
	MetricStep uint64 `json:"metric_step,omitempty"`
	// Tensors names the tensors that Step updates differently in the two jobs.
	Tensors []string `json:"tensors"`
	Verdict string   `json:"verdict"`
}

// Diverge finds the first step at which two jobs differ. Both have completed the steps up to shared. inspect replays
// both to a step.
func Diverge(series [2]Series, shared uint64, inspect func(step uint64) ([2]Inspection, error)) (Divergence, error) {
	d := Divergence{MetricStep: firstDifference(series), Tensors: []string{}}
	step := shared + 1
	if d.MetricStep > 0 {
		step = d.MetricStep
	}
	pair, err := inspect(step)
	if err != nil {
		return d, err
	}
	d.Tensors = differing(pair, valuesOf)
	if len(d.Tensors) == 0 {
		hasStep := len(pair[0].Replicas) > 0 && len(pair[1].Replicas) > 0
		if hasStep {
			d.Tensors = differing(pair, gradientOf)
		}
		switch {
		case len(d.Tensors) > 0 || (hasStep && worstFirst(pair[0].Loss, pair[1].Loss) != 0):
			d.Step = &step
			d.Verdict = fmt.Sprintf("The runs part at step %d: it reads the same parameters, but computes another gradient or loss.", step)
		case d.MetricStep > 0:
			d.Verdict = fmt.Sprintf("The metrics differ from step %d on, but the replays do not; "+
				"the platforms differed, or the model is not deterministic.", step)
		default:
			d.Verdict = fmt.Sprintf("The runs have the same parameters after step %d, the last that both have completed.", shared)
		}
		return d, nil
	}
	// The loss shows a different update one step later at the earliest. Go back in growing strides, and then bisect. The
	// parameters differ after step last, and are the same after the steps before first.
	first, last := uint64(0), step-1
	for stride := uint64(1); first < last; stride = min(2*stride, last) {
		probe := max(last-min(stride, last), (first+last)/2)
		if pair, err = inspect(probe + 1); err != nil {
			return d, err
		}
		if tensors := differing(pair, valuesOf); len(tensors) > 0 {
			last, d.Tensors = probe, tensors
		} else {
			first = probe + 1
		}
	}
	d.Step = &last
	d.Verdict = fmt.Sprintf("The runs part at step %d: it reads the same parameters, but updates them differently.", last)
	if last == 0 {
		d.Verdict = "The runs start from different parameters."
	}
	return d, nil
}

// firstDifference returns the first step at which both series have a loss or a gradient norm that differs, or 0. A
// difference of the norms below the tolerance is still found if it changes the parameters, whose digests Diverge compares.
func firstDifference(series [2]Series) uint64 {
	for _, step := range slices.Sorted(maps.Keys(series[0])) {
		if d, _ := replay.Compare(step, series[0][step], series[1][step]); d != nil {
			return step
		}
	}
	return 0
}

func valuesOf(t Tensor) string   { return t.Digest }
func gradientOf(t Tensor) string { return t.GradientDigest }

// differing returns the sorted names of the tensors whose digests differ, or that only one job has.
func differing(pair [2]Inspection, digest func(Tensor) string) []string {
	digests := make(map[string][2]string)
	for i, in := range pair {
		for _, t := range in.Tensors {
			both := digests[t.Name]
			both[i] = digest(t)
			digests[t.Name] = both
		}
	}
	maps.DeleteFunc(digests, func(_ string, both [2]string) bool { return both[0] == both[1] })
	names := slices.AppendSeq([]string{}, maps.Keys(digests))
	slices.Sort(names)
	return names
}
