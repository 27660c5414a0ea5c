package dataloader

import (
	"math"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// StartsWithRecord reports whether the first line of a CSV file is clearly a record: each of its fields could be a
// value of its column, and some could hardly be a name.
func (p *Profile) StartsWithRecord() bool {
	if p.Format != formatCSV || p.Records == 0 {
		return false
	}
	if p.Header != nil { // The first line was read as a record, so names would be odd values among the numbers.
		return slices.ContainsFunc(p.Columns, func(c Column) bool { return c.Numbers != nil }) &&
			!slices.ContainsFunc(p.Columns, func(c Column) bool { return c.Odd > 0 })
	}
	var numbers []float64
	hasTime, hasOnlyIDs := false, true
	for _, c := range p.Columns {
		if c.Appended {
			continue
		}
		if !c.couldHoldName(p.Records) {
			return false
		}
		if x, isNumber := c.nameAsNumber(); isNumber && c.Numbers != nil {
			numbers = append(numbers, x)
		}
		hasTime = hasTime || (c.Name != "" && (c.Type == TypeDate || c.Type == TypeTime))
		hasOnlyIDs = hasOnlyIDs && c.Type == TypeText && c.isNamedLikeID()
	}
	return hasTime || hasOnlyIDs || (len(numbers) > 0 && !areNumberedNames(numbers))
}

func (c *Column) nameAsNumber() (float64, bool) {
	if c.Name == "" {
		return 0, false
	}
	return parseProfiledNumber(c.Name)
}

// couldHoldName reports whether the name of a column would be an ordinary value in it.
func (c *Column) couldHoldName(records int) bool {
	const minRecords = 20 // With fewer, a value of a column may well occur only once.
	markers := model.NewMarkers(edition.Newest, nil)
	switch {
	case markers.Missing(c.Name, c.Type != TypeText):
		return c.Missing > 0
	case c.Numbers != nil:
		x, isNumber := c.nameAsNumber()
		span := c.Numbers.Max - c.Numbers.Min
		return isNumber && x >= c.Numbers.Min-span && x <= c.Numbers.Max+span && (c.Type != TypeInteger || x == math.Trunc(x))
	case c.Type == TypeDate || c.Type == TypeTime:
		return model.IsQuantity(c.Name)
	case c.Type == TypeText && c.Distinct <= len(c.Frequent) && records >= minRecords:
		return slices.ContainsFunc(c.Frequent, func(v ValueCount) bool { return v.Value == c.Name })
	}
	return true
}

// isNamedLikeID reports whether the name of a string column is one of its values, or a long code such as A3SGXH7AUHU8GW.
func (c *Column) isNamedLikeID() bool {
	const minCodeBytes = 8
	if !strings.ContainsAny(c.Name, "0123456789") {
		return false
	}
	hasSameLength := func(v ValueCount) bool { return len(v.Value) == len(c.Name) }
	isCode := len(c.Name) >= minCodeBytes && !strings.ContainsAny(c.Name, "_ ") && slices.ContainsFunc(c.Frequent, hasSameLength)
	return isCode || slices.Contains(c.Sample, xxhash.Sum64String(c.Name))
}

// areNumberedNames reports whether numbers could name columns: positions, years, or a long series such as wavelengths.
func areNumberedNames(numbers []float64) bool {
	const minSeries, firstYear, lastYear = 6, 1900, 2100
	isAscending, isConsecutive := true, true
	for i := 1; i < len(numbers); i++ {
		isAscending = isAscending && numbers[i] > numbers[i-1]
		isConsecutive = isConsecutive && numbers[i] == numbers[i-1]+1
	}
	areYears := slices.Min(numbers) >= firstYear && slices.Max(numbers) <= lastYear
	return areYears || (len(numbers) > 1 && isConsecutive) || (len(numbers) >= minSeries && isAscending)
}
