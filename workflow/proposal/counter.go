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

// isPlainInteger reports whether a column has integers that are neither times nor declared categories, and enough of them to judge.
func isPlainInteger(c dataloader.Column, records int) bool {
	return c.Type == dataloader.TypeInteger && c.Numbers != nil && !hasStamps(c) && !c.Categorical && records >= minCounterRecords
}

// mayBeQuantity reports whether the name or the range of a column of consecutive integers suggests that they measure something.
func mayBeQuantity(c dataloader.Column) bool {
	mayBeYears := c.Numbers.Min >= minYear && c.Numbers.Max <= maxYear
	mayBeSmallQuantity := c.Numbers.Min > maxFirstRow && c.Numbers.Max <= maxSmallQuantity
	return mayBeYears || mayBeSmallQuantity || c.Numbers.Min < 0 || axisName().MatchString(c.Name)
}

// mayCountRows reports whether a column has a different integer in nearly every record, and these fill at least half of
// their range. Measurements that are so dense would repeat. The gaps allow for rows that were filtered out.
func mayCountRows(c dataloader.Column, records int) bool {
	return isPlainInteger(c, records) && isNearlyAll(c.Distinct, records) && c.Numbers.Max-c.Numbers.Min < 2*float64(records)
}

// countsRows reports whether a column is clearly a row counter. In another order, the same values may be ranks.
func countsRows(c dataloader.Column, records int) bool {
	return mayCountRows(c, records) && identifiesPosition(c, records)
}

// identifiesPosition reports whether a column has a different integer in nearly every record, follows their order, and is not a
// plausible quantity. With wide gaps, these are the keys of a filtered table, or a measurement by which the table is sorted.
func identifiesPosition(c dataloader.Column, records int) bool {
	if !isPlainInteger(c, records) || !isNearlyAll(c.Distinct, records) || mayBeQuantity(c) {
		return false
	}
	rises, falls, pairs := countMoves(c.SampleNumbers)
	return pairs > 0 && isNearlyAll(max(rises, falls), pairs)
}

// mayCountRowsOfParts reports whether a column counts up, and starts again after long stretches, as in concatenated files. The
// position within a group has the same values, so such a column is never a clear counter.
func mayCountRowsOfParts(c dataloader.Column, records int) bool {
	if !isPlainInteger(c, records) || mayBeQuantity(c) {
		return false
	}
	rises, restarts, pairs := countMoves(c.SampleNumbers)
	isDense := c.Numbers.Max-c.Numbers.Min < 2*float64(c.Distinct)
	occursOncePerPart := records <= (restarts+1)*c.Distinct
	return restarts > 0 && isNearlyAll(rises, pairs) && isDense && occursOncePerPart
}

// countMoves compares each value with the preceding one, and ignores those that are missing.
func countMoves(values []float64) (rises, falls, pairs int) {
	values = slices.DeleteFunc(slices.Clone(values), math.IsNaN)
	for i := 1; i < len(values); i++ {
		if values[i] > values[i-1] {
			rises++
		} else if values[i] < values[i-1] {
			falls++
		}
	}
	return rises, falls, max(len(values)-1, 0)
}

// isNearlyAll allows for a footer, a few misplaced rows, and the error of an estimated count.
func isNearlyAll(part, all int) bool { return 20*part >= 19*all }

// warnOfCounter warns if a numeric feature may be a row counter.
func (p *Proposal) warnOfCounter(c dataloader.Column, records int) {
	if mayCountRows(c, records) || identifiesPosition(c, records) || mayCountRowsOfParts(c, records) {
		p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: its values from %.0f to %.0f may be row numbers, which can make the metrics too good; "+
			"unless they are a quantity, such as years, list it under 'ignore'", oneLine(c.Name), c.Numbers.Min, c.Numbers.Max))
	}
}
