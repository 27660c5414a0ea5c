package proposal

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/dataloader"
)

// warnOfTrend warns if the label rises or falls over a time column, unless a numeric feature follows that time. The
// model sees only the cyclic parts of a time, and no term of the split yields elapsed time.
func (p *Proposal) warnOfTrend(label dataloader.Column, times, features []dataloader.Column) {
	const (
		minCorrelation = 0.2
		minScore       = 4 // in standard errors
	)
	outcomes := p.orderedLabels(label)
	for _, c := range times {
		correlation, records := rankCorrelation(c.SampleNumbers, outcomes)
		if math.Abs(correlation) < max(minCorrelation, minScore/math.Sqrt(float64(records))) ||
			slices.ContainsFunc(features, func(f dataloader.Column) bool { return inSameOrder(f.SampleNumbers, c.SampleNumbers) }) {
			continue
		}
		p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: %s has a trend over this time (rank correlation %.2f), but the model sees only "+
			"cyclic parts such as the weekday; add the elapsed time in a transform step with new: {days: %s}, send days in prediction requests too, "+
			"and avoid trees, which do not extrapolate; see docs/guides/data.md#trends-over-time",
			oneLine(c.Name), oneLine(p.Label), math.Abs(correlation), strconv.Quote(daysFormula(c))))
		return // One measure of elapsed time is enough.
	}
}

// orderedLabels returns the sampled labels as numbers, or nil if they have no order.
func (p *Proposal) orderedLabels(label dataloader.Column) (numbers []float64) {
	if p.Deviation > 0 {
		return label.SampleNumbers
	}
	if p.Classes != 2 || p.ClassNames != nil {
		return nil
	}
	for _, class := range label.Sample {
		if class == 0 {
			numbers = append(numbers, math.NaN())
		} else {
			numbers = append(numbers, float64(class)) // The hashes of the classes order them as well as any numbers.
		}
	}
	return numbers
}

var identifier = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// daysFormula returns a formula for the days from 1970 to the time in a column.
func daysFormula(c dataloader.Column) string {
	value := c.Name
	if !identifier.MatchString(value) {
		value = "column(" + strconv.Quote(value) + ")"
	}
	if len(c.Orders) > 0 {
		value = "time(" + value + ", " + c.Orders[0] + ")"
	}
	return "seconds(" + value + ") / 86400"
}
