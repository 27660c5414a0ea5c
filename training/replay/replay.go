// Package replay compares the training steps that a job repeats with their records, and explains a difference.
//
// A job repeats steps in a fork, an inspection, a retry and a rollback. If the job is deterministic, each repeated step
// has the loss and the gradient norm that were recorded for it. The package is pure: workers read the records and report
// the result. Start with Compare.
package replay

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// The metrics that are compared.
const (
	Loss         = "loss"
	GradientNorm = "gradient_norm"
)

// normTolerance is the relative difference up to which gradient norms count as equal. Each partition sums the squares of
// its gradient in float32, so the same gradient has a slightly different norm with other partitions.
const normTolerance = 1e-5

// Difference is a metric whose value in a repeated training step is not the recorded one.
type Difference struct {
	Step               uint64
	Metric             string
	Recorded, Replayed float64
}

// Compare compares the metrics of a training step with its record. Losses must be equal. isCompared is false if the two
// have neither a loss nor a gradient norm in common.
func Compare(step uint64, recorded, replayed map[string]float64) (d *Difference, isCompared bool) {
	for _, metric := range [...]struct {
		name      string
		tolerance float64
	}{{Loss, 0}, {GradientNorm, normTolerance}} {
		before, isRecorded := recorded[metric.name]
		now, isReplayed := replayed[metric.name]
		if !isRecorded || !isReplayed {
			continue
		}
		if !IsClose(before, now, metric.tolerance) {
			return &Difference{Step: step, Metric: metric.name, Recorded: before, Replayed: now}, true
		}
		isCompared = true
	}
	return nil, isCompared
}

// IsClose reports whether a and b are equal within a relative tolerance, or are both NaN.
func IsClose(a, b, tolerance float64) bool {
	if math.IsNaN(a) || math.IsNaN(b) {
		return math.IsNaN(a) && math.IsNaN(b)
	}
	if math.IsInf(a, 0) || math.IsInf(b, 0) {
		return a == b
	}
	return math.Abs(a-b) <= tolerance*max(math.Abs(a), math.Abs(b))
}

// Kind is what computes the gradients of a job.
type Kind int

// The kinds of job.
const (
	BuiltIn Kind = iota
	Program      // a PyTorch module or a plugin
	Loop         // a script with a custom training loop
)

// Job holds what is known about a replay besides its metrics.
type Job struct {
	Kind Kind
	// Restored is the training step from whose checkpoint the replay began, or 0.
	Restored uint64
	// Excuse, unless it is empty, is a known reason why the job need not match its record, such as another numerics class.
	Excuse string
	// Parent is the number of the run that wrote the record, or 0 if the job itself did.
	Parent uint64
	// IsRequired is set if the job is a fork that needs this step to match.
	IsRequired bool
	// IsInspection is set if the fork only examines a step.
	IsInspection bool
}

// Stops reports whether a difference ends the job. A recovery always continues, because its result is still useful.
func (j Job) Stops() bool { return j.IsRequired && j.Excuse == "" }

// Explain returns the message for the first difference of a replay: both values, the likely cause, and the consequence.
func (j Job) Explain(d Difference) string {
	source := "before the restart it had"
	if j.Parent > 0 {
		source = fmt.Sprintf("run %d recorded", j.Parent)
	}
	replayed, recorded := formatApart(d.Replayed, d.Recorded)
	return fmt.Sprintf("step %d has the %s %s, but %s %s; likely cause: %s; %s",
		d.Step, strings.ReplaceAll(d.Metric, "_", " "), replayed, source, recorded, j.likelyCause(d), j.consequence())
}

// roundingTolerance is the relative difference up to which the order of float32 operations is the likeliest explanation.
const roundingTolerance = 1e-5

func (j Job) likelyCause(d Difference) string {
	isFirst := d.Step == j.Restored+1
	switch {
	case j.Excuse != "":
		return j.Excuse
	case j.Kind == BuiltIn:
		return "other data, or a machine that computed one of the two incorrectly"
	case IsClose(d.Recorded, d.Replayed, roundingTolerance):
		return "a nondeterministic operation, or another version of a library, since only the last digits differ"
	case j.Kind == Program && isFirst && j.Restored > 0:
		return "the model keeps state in an attribute or a global variable instead of a buffer, or uses an unseeded random generator"
	case j.Kind == Program:
		return "the model uses an unseeded random generator, the time or a file, or keeps state outside its parameters and buffers"
	case isFirst && j.Restored > 0:
		return "the script has state that is not passed to opt.keep, or draws its data or random numbers without opt.batches or opt.steps(n, seed=0)"
	case isFirst:
		return "the script draws its data, frozen weights or random numbers without a seed, or its data has changed"
	}
	return "the script uses an unseeded random generator or the time, has state that is not passed to opt.keep, or its data has changed"
}

func (j Job) consequence() string {
	switch {
	case j.Stops() && j.IsInspection:
		return "the step cannot be examined, because the replay is not the original job; remove the cause and train again"
	case j.Stops():
		return "the fork would not continue its parent; remove the cause and train again, or fork with a change at a step that 'weir checkpoint ls' lists"
	case j.IsInspection:
		return "the replay continues, but what it shows may differ from the original job"
	case j.Parent > 0:
		return "the fork continues, but may differ from its parent by more than its changes"
	}
	return "training continues, but the result may differ from that of an uninterrupted job"
}

// formatApart formats two different numbers with as few digits as distinguish them, but at least four.
func formatApart(a, b float64) (first, second string) {
	const minDigits, maxDigits = 4, 17
	for digits := minDigits; first == second && digits <= maxDigits; digits++ {
		first, second = strconv.FormatFloat(a, 'g', digits, 64), strconv.FormatFloat(b, 'g', digits, 64)
	}
	return first, second
}
