package dataloader

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/datetime"
)

// timeProfiler finds out whether the values of a column are times, and in which order their parts come. A single 1/5/2023 does not
// tell, but one 13/5/2023 among the others does.
type timeProfiler struct {
	clocks  int          // times that have hours
	offset  string       // see Column.Offset
	plain   timeOrder    // what the times are that need no order
	ordered [3]timeOrder // what all are if their parts come in the orders of dayOrders
}

// timeOrder has the times of a column in one order of their parts.
type timeOrder struct {
	count    int // of times that have a meaning in the order, and none without it
	last     time.Time
	reversed bool // A time lies before the one above it.
	advances int  // times that lie behind the one above them
	spread   evenSample
}

func newTimeProfiler(limit int) timeProfiler {
	p := timeProfiler{plain: timeOrder{spread: evenSample{limit: limit}}}
	for i := range p.ordered {
		p.ordered[i].spread.limit = limit
	}
	return p
}

// sureAdvances is how many times must come one after the other to show that they are read in the right order of their parts.
const sureAdvances = 20

// dayOrders are those in which day, month and year may come.
var dayOrders = [3]datetime.Order{datetime.DMY, datetime.MDY, datetime.YMD}

// count returns the number of values that are times in one order.
func (p *timeProfiler) count() int {
	return p.plain.count + max(p.ordered[0].count, p.ordered[1].count, p.ordered[2].count)
}

// add returns false for what is no time.
func (p *timeProfiler) add(text string) bool {
	if !strings.ContainsAny(text, "0123456789") { // as most texts
		return false
	}
	t, err := datetime.Parse(text, datetime.Plain)
	if err == nil {
		at := t.In(time.UTC)
		p.noteOffset(text, t)
		p.plain.count++
		p.plain.follow(at)
		for i := range p.ordered {
			p.ordered[i].follow(at)
		}
		if strings.Contains(text, ":") || at.Hour() > 0 {
			p.clocks++
		}
		return true
	}
	if asks := (*datetime.OrderError)(nil); !errors.As(err, &asks) {
		return false
	}
	for i, order := range dayOrders {
		if t, err := datetime.Parse(text, order); err == nil {
			p.noteOffset(text, t)
			p.ordered[i].count++
			p.ordered[i].follow(t.In(time.UTC))
		}
	}
	if strings.Contains(text, ":") {
		p.clocks++
	}
	return true
}

// noteOffset keeps the first offset from UTC that is not zero. t is the parsed text.
func (p *timeProfiler) noteOffset(text string, t datetime.Time) {
	if p.offset != "" || !t.IsInstant() {
		return
	}
	sign := strings.LastIndexAny(text, "+-")
	if sign <= 0 {
		return
	}
	if digits := text[sign+1:]; strings.Trim(digits, "0123456789:") == "" && strings.Trim(digits, "0:") != "" {
		p.offset = strings.Clone(text[sign:])
	}
}

func (o *timeOrder) follow(at time.Time) {
	o.reversed = o.reversed || at.Before(o.last)
	if at.After(o.last) {
		o.advances++
	}
	o.last = at
	o.spread.add(float64(at.Unix()))
}

// describe says what the times of a column are, which at least most of its values are.
func (p *timeProfiler) describe(column *Column) {
	if column.Type = TypeTime; p.clocks == 0 {
		column.Type = TypeDate
	}
	column.Offset = p.offset
	most := p.count() - p.plain.count
	if most == 0 {
		column.Sorted = !p.plain.reversed
		column.Histogram = p.plain.spread.histogram(false)
		return
	}
	var sorted []string
	for i, o := range p.ordered {
		if o.count < most {
			continue
		}
		column.Orders = append(column.Orders, string(dayOrders[i]))
		if column.Sorted = !o.reversed; column.Sorted && o.advances >= sureAdvances {
			sorted = append(sorted, string(dayOrders[i]))
		}
	}
	if len(sorted) == 1 { // Only so are the records in the order of time.
		column.Orders, column.Sorted = sorted, true
	}
	column.Sorted = column.Sorted && len(column.Orders) == 1
	for i, o := range p.ordered {
		if string(dayOrders[i]) == column.Orders[0] {
			column.Histogram = o.spread.histogram(false)
		}
	}
}

// Bounds of numbers of seconds since 1970 that look like such: from 1980 to 2030.
const (
	earliestSeconds = 315_532_800
	latestSeconds   = 1_900_000_000
)

// mayBeTimes reports whether numbers look like seconds since 1970, or like milliseconds and so on.
func (n *Numbers) mayBeTimes() bool {
	return slices.ContainsFunc([]float64{1, 1e3, 1e6, 1e9}, func(unit float64) bool {
		return n.Min >= earliestSeconds*unit && n.Max < latestSeconds*unit
	})
}

// TimeTerm returns the category that a function of time makes of a column, such as month(date) or month(date, DMY).
func (c *Column) TimeTerm(function string) string {
	if len(c.Orders) == 0 {
		return function + "(" + c.Name + ")"
	}
	return function + "(" + c.Name + ", " + c.Orders[0] + ")"
}
