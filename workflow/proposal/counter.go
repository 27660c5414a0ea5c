package proposal

import (
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// axisName matches the names of quantities for which a table often has one record per value. Their values alone cannot
// be distinguished from row numbers.
var axisName = lazyregexp.New(`(?i)(^|[_. -])(t|time|trend|period|(second|minute|hour|day|week|month|quarter|year)s?|yr|age|dose|rank)$`)

const (
	// minCounterRecords is the number of records below which the values of a quantity may be consecutive by chance.
	minCounterRecords = 10
	// Integers from minYear to maxYear may be years.
	minYear, maxYear = 1500, 2200
	// Integers that start above maxFirstRow and end by maxSmallQuantity may be ages, sizes or years with two digits.
	maxFirstRow, maxSmallQuantity = 3, 120
)

// mayCountRows reports whether a column has a different integer in nearly every record, and these fill at least half of
// their range. Measurements that are so dense would repeat. The gaps allow for rows that were filtered out.
func mayCountRows(c dataloader.Column, records int) bool {
	if c.Type != dataloader.TypeInteger || c.Numbers == nil || c.Stamps || c.Categorical || records < minCounterRecords {
		return false
	}
	return isNearlyAll(c.Distinct, records) && c.Numbers.Max-c.Numbers.Min < 2*float64(records)
}

// countsRows reports whether a column is clearly a row counter: it follows the order of the records, and is not a
// plausible quantity. In another order, the same values may be ranks.
func countsRows(c dataloader.Column, records int) bool {
	if !mayCountRows(c, records) {
		return false
	}
	mayBeYears := c.Numbers.Min >= minYear && c.Numbers.Max <= maxYear
	mayBeQuantity := c.Numbers.Min < 0 || (c.Numbers.Min > maxFirstRow && c.Numbers.Max <= maxSmallQuantity)
	return !mayBeYears && !mayBeQuantity && !axisName().MatchString(c.Name) && isMonotonic(c.SampleNumbers)
}

// isMonotonic reports whether values nearly always rise, or nearly always fall.
func isMonotonic(values []float64) bool {
	values = slices.DeleteFunc(slices.Clone(values), math.IsNaN)
	rises, falls := 0, 0
	for i := 1; i < len(values); i++ {
		if values[i] > values[i-1] {
			rises++
		} else if values[i] < values[i-1] {
			falls++
		}
	}
	return len(values) > 1 && isNearlyAll(max(rises, falls), len(values)-1)
}

// isNearlyAll allows for a footer, a few misplaced rows, and the error of an estimated count.
func isNearlyAll(part, all int) bool { return 20*part >= 19*all }

// warnOfCounter warns if a numeric feature may be a row counter.
func (p *Proposal) warnOfCounter(c dataloader.Column, records int) {
	if mayCountRows(c, records) {
		p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: its values from %.0f to %.0f may be row numbers, which can make the metrics too good; "+
			"unless they are a quantity, such as years, list it under 'ignore'", oneLine(c.Name), c.Numbers.Min, c.Numbers.Max))
	}
}
