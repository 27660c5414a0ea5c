package proposal

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

var timeName = lazyregexp.New(`(?i)(^|[_. -])(date|timestamp)$|^((calendar|fiscal|sale|survey)[_. -]?)?(year|yr)$`)

// IsTimeName reports whether a numeric column's name indicates calendar time.
func IsTimeName(name string) bool { return timeName().MatchString(name) }

// findTrend notes the first time column over which the label rises or falls. It warns if the model sees only the cyclic
// parts of that time, because the proposal cannot use elapsed() and no numeric feature follows the time.
func (p *Proposal) findTrend(label dataloader.Column, features []dataloader.Column) {
	const (
		minCorrelation = 0.2
		minScore       = 4 // in standard errors
	)
	outcomes := p.orderedLabels(label)
	years := slices.DeleteFunc(slices.Clone(features), func(f dataloader.Column) bool { return !IsTimeName(f.Name) })
	for _, c := range slices.Concat(p.timeColumns, years) {
		correlation, records := rankCorrelation(c.SampleNumbers, outcomes)
		if math.Abs(correlation) < max(minCorrelation, minScore/math.Sqrt(float64(records))) {
			continue
		}
		follows := func(f dataloader.Column) bool { return inSameOrder(f.SampleNumbers, c.SampleNumbers) }
		if p.usesElapsed || !isTime(c) || slices.ContainsFunc(features, follows) {
			p.trend = cmp.Or(p.trend, c.Name)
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
