package proposal

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/workflow"
)

// valueCount summarizes the categorical columns, for the choice of a model.
type valueCount struct {
	categories  int // distinct values of all categorical columns
	textColumns int // free-text columns, whose words are the values
}

// rowName matches the names of columns that are row numbers if their values are unique, even in a shuffled table or a
// small sample of one, where countsRows cannot recognize them.
var rowName = lazyregexp.New(`(?i)^(index|level_0|row|row[_. -]?(number|num|nr|no|names?))$`)

// cycleName matches the names of cyclic integer columns. Hour 23 is next to hour 0, but as quantities they would be
// farthest apart.
var cycleName = lazyregexp.New(`(?i)(^|[_. -])(hour|hr|weekday|day[_. -]?of[_. -]?week|dow|month|mnth|quarter|season)$`)

// beginsWithNumber matches values that look like a quantity or a time of day, such as 5 kg, (5.20) and 13:05, but not
// 4f2a91.
var beginsWithNumber = lazyregexp.New(`^[(<>~]?[0-9]+([.:][0-9]+)*( ?[^0-9]{1,8})?$`)

const (
	// maxCycle is the maximum number of distinct values in a cyclic column: the hours from 0 to 24.
	maxCycle = 25
	// minPresent is the minimum number of records that must have a value. With fewer, the training set might contain no
	// values, and therefore have no mean.
	minPresent = 10
	// A string column can be treated as free text only if its values have at least minWords words on average.
	minWords = 5
)

// classify makes a column a numeric or categorical feature, or ignores it.
func (p *Proposal) classify(c dataloader.Column, records int, values *valueCount) {
	numPresent := records - c.Missing
	isNumber := (c.Type == dataloader.TypeInteger || c.Type == dataloader.TypeNumber) && !hasStamps(c)
	isCategorical := c.Type == dataloader.TypeText || (c.Type == dataloader.TypeInteger && isCategoricalInteger(c, numPresent))
	isCategorical = isCategorical || (c.Categorical && c.Type != dataloader.TypeList)
	var reason string
	switch {
	case c.IsRowNumber():
		reason = "Row index of a pandas data frame."
	case c.Without != "":
		reason = "Missing from " + c.Without + "."
	case c.Type == dataloader.TypeStructure:
		reason = "Nested values. For a PyTorch module with a 'prepare' method, move the column to 'text'."
	case numPresent == 0:
		reason = "All values are missing."
	case isNumber && !isCategorical && c.Missing > 0 && numPresent < minPresent:
		reason = fmt.Sprintf("Present in only %s.", humanize.Amount(numPresent, "record"))
	case !p.keepsCounters && countsRows(c, records):
		reason = fmt.Sprintf("Row counter from %.0f to %.0f. If it is a quantity, remove it from 'ignore'.", c.Numbers.Min, c.Numbers.Max)
	case isNumber && !isCategorical:
		p.Features++
		p.numberColumns = append(p.numberColumns, c)
		if c.Outlier != nil {
			p.numOutliers++
			if p.numOutliers <= workflow.MaxOutlierWarnings {
				p.Warnings = append(p.Warnings, workflow.OutlierWarning(oneLine(c.Name), *c.Outlier, false, p.Normalize))
			}
		}
		if c.Thousands != "" {
			p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: every period is followed by three digits, as in %s, which is read as a decimal number; "+
				"if it means %s, set 'read: {thousands: \".\"}' in the split step",
				oneLine(c.Name), c.Thousands, strings.Replace(c.Thousands, ".", "", 1)))
		}
		if c.Missing > 0 {
			p.Gaps++
		}
		p.allowBadRecords(c.Odd, c.FirstOdd)
		return
	case c.Length > 0: // Each element of the vectors is a numeric feature.
		p.Features += c.Length
		if c.Missing > 0 {
			p.Gaps += c.Length
		}
		return
	case strings.ContainsAny(c.Name, "*(),"):
		reason = "Not numeric, and a categorical column's name cannot contain *, commas or parentheses."
	case c.Type == dataloader.TypeList:
		values.categories += c.Distinct
		p.Categories = append(p.Categories, Decision{What: c.ListTerm()})
		return
	case c.Categorical && 2*c.Distinct <= numPresent:
		if c.Numbers != nil {
			p.codeColumns = append(p.codeColumns, c.Name)
		}
		values.categories += c.Distinct
		p.Categories = append(p.Categories, Decision{What: c.Name})
		return
	case isCategorical && c.Odd > 0 && c.Numbers == nil && 2*c.Distinct > numPresent:
		reason = OddValues(c, records)
	case isCategorical && 2*c.Distinct > numPresent && c.Words >= minWords:
		values.textColumns++
		p.Categories = append(p.Categories, Decision{What: "words(" + c.Name + ")"})
		return
	case isCategorical && 2*c.Distinct > numPresent:
		reason = "Most values are unique."
		if c.Type == dataloader.TypeText && len(c.Frequent) > 0 && beginsWithNumber().MatchString(c.Frequent[0].Value) {
			reason += fmt.Sprintf(" If values such as %q are quantities, remove the non-numeric characters; if they are times of day, add the date.",
				c.Frequent[0].Value)
		}
	case isCategorical:
		reason := ""
		if c.Odd > 0 && c.Numbers == nil {
			reason = "Not numeric, because " + OddValues(c, records)
			p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: treated as categorical instead of numeric, because %s",
				oneLine(c.Name), OddValues(c, records)))
		}
		values.categories += c.Distinct
		p.Categories = append(p.Categories, Decision{c.Name, reason})
		return
	default: // a time or a date
		p.addTime(c)
		return
	}
	p.Ignore = append(p.Ignore, Decision{c.Name, reason})
}

// isCategoricalInteger reports whether an integer column holds identifiers or codes rather than quantities.
func isCategoricalInteger(c dataloader.Column, present int) bool {
	switch {
	case isID(c) && !hasStamps(c), c.Distinct <= maxCycle && cycleName().MatchString(c.Name):
		return true
	case rowName().MatchString(c.Name):
		return 10*c.Distinct > 9*present // The distinct count is an estimate and may be slightly low.
	}
	return c.Padded && 2*c.Distinct <= present // Zero-padded values that rarely repeat are useless as categories, and may be quantities.
}

// addTime adds the cyclic parts of a date or time column as categorical features, and its elapsed time.
func (p *Proposal) addTime(c dataloader.Column) {
	p.timeColumns = append(p.timeColumns, c)
	part, why := "hour", ""
	if c.Type == dataloader.TypeDate {
		part = "month"
	}
	if len(c.Orders) > 1 {
		why = fmt.Sprintf("ambiguous date order: assuming %s, but all values also match %s", c.Orders[0], strings.Join(c.Orders[1:], " and "))
		p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: %s; if that is wrong, correct its entries under 'categories'", oneLine(c.Name), why))
	}
	p.Categories = append(p.Categories, Decision{c.TimeTerm(part), why}, Decision{c.TimeTerm("weekday"), why})
	if p.usesElapsed && c.Distinct > 1 {
		p.Categories = append(p.Categories, Decision{c.TimeTerm("elapsed"), cmp.Or(why, "The time itself as a number, for trends.")})
	}
	if c.Sorted && c.Distinct > 1 && p.Order == "" && p.Group == "" {
		p.Order = c.Name
	}
	p.allowBadRecords(c.Odd, c.FirstOdd)
}

// OddValues describes how many values of a column do not match its type, and the first of them.
func OddValues(c dataloader.Column, records int) string {
	verb := "do"
	if c.Odd == 1 {
		verb = "does"
	}
	return fmt.Sprintf("%d of %d values %s not match the column's type: %s", c.Odd, records-c.Missing, verb, c.FirstOdd)
}
