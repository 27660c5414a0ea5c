package dataloader

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/model"
)

// timeProfiler detects whether a column holds times, and infers the order of day, month and year. 1/5/2023 is
// ambiguous, but a single 13/5/2023 decides for the whole column.
type timeProfiler struct {
	withClock   int          // times that include a time of day
	offset      string       // see Column.Offset
	unambiguous timeStats    // the times that are unambiguous
	byOrder     [3]timeStats // all times, interpreted in each of dateOrders
}

// timeStats summarizes the times of a column under one order of day, month and year.
type timeStats struct {
	count        int // times that are valid in this order; for byOrder, only the ambiguous ones
	last         time.Time
	hasDecrease  bool // Some time is earlier than its predecessor.
	numIncreases int  // times that are later than their predecessor
	histogram    evenSample
}

func newTimeProfiler(limit int) timeProfiler {
	p := timeProfiler{unambiguous: timeStats{histogram: evenSample{limit: limit}}}
	for i := range p.byOrder {
		p.byOrder[i].histogram.limit = limit
	}
	return p
}

// minIncreases is the number of increasing times after which a sorted column counts as evidence for an order.
const minIncreases = 20

// dateOrders are the supported orders of day, month and year.
var dateOrders = [3]datetime.Order{datetime.DMY, datetime.MDY, datetime.YMD}

// count returns the number of values that are times under the best-fitting order.
func (p *timeProfiler) count() int {
	return p.unambiguous.count + max(p.byOrder[0].count, p.byOrder[1].count, p.byOrder[2].count)
}

// add adds a value. It returns false if the value is not a time.
func (p *timeProfiler) add(text string) bool {
	if !strings.ContainsAny(text, "0123456789") { // fast path for most strings
		return false
	}
	t, err := datetime.Parse(text, datetime.Plain)
	if err == nil {
		ts := t.In(time.UTC)
		p.noteOffset(text, t)
		p.unambiguous.count++
		p.unambiguous.add(ts)
		for i := range p.byOrder {
			p.byOrder[i].add(ts)
		}
		if strings.Contains(text, ":") || ts.Hour() > 0 {
			p.withClock++
		}
		return true
	}
	if ambiguous := (*datetime.OrderError)(nil); !errors.As(err, &ambiguous) {
		return false
	}
	for i, order := range dateOrders {
		if t, err := datetime.Parse(text, order); err == nil {
			p.noteOffset(text, t)
			p.byOrder[i].count++
			p.byOrder[i].add(t.In(time.UTC))
		}
	}
	if strings.Contains(text, ":") {
		p.withClock++
	}
	return true
}

// seconds returns a value as a Unix time, in the order that fits best so far, or NaN if it is not a time.
func (p *timeProfiler) seconds(text string) float64 {
	t, err := datetime.Parse(text, datetime.Plain)
	for i, order := range dateOrders {
		if err != nil && p.unambiguous.count+p.byOrder[i].count == p.count() {
			t, err = datetime.Parse(text, order)
		}
	}
	if err != nil {
		return math.NaN()
	}
	return float64(t.In(time.UTC).Unix())
}

// noteOffset keeps the first offset from UTC that is not zero. t is the parsed text.
func (p *timeProfiler) noteOffset(text string, t datetime.Time) {
	if p.offset != "" || !t.IsInstant() {
		return
	}
	signPos := strings.LastIndexAny(text, "+-")
	if signPos <= 0 {
		return
	}
	if digits := text[signPos+1:]; strings.Trim(digits, "0123456789:") == "" && strings.Trim(digits, "0:") != "" {
		p.offset = strings.Clone(text[signPos:])
	}
}

func (stats *timeStats) add(ts time.Time) {
	stats.hasDecrease = stats.hasDecrease || ts.Before(stats.last)
	if ts.After(stats.last) {
		stats.numIncreases++
	}
	stats.last = ts
	stats.histogram.add(float64(ts.Unix()))
}

// describe fills in the time-related fields of a column whose values are mostly times.
func (p *timeProfiler) describe(column *Column) {
	column.Type = TypeTime
	if p.withClock == 0 {
		column.Type = TypeDate
	}
	column.Offset = p.offset
	maxCount := p.count() - p.unambiguous.count
	if maxCount == 0 {
		column.Sorted = !p.unambiguous.hasDecrease
		column.Histogram = p.unambiguous.histogram.histogram(false)
		return
	}
	var sorted []string
	for i, stats := range p.byOrder {
		if stats.count < maxCount {
			continue
		}
		column.Orders = append(column.Orders, string(dateOrders[i]))
		column.Sorted = !stats.hasDecrease
		if column.Sorted && stats.numIncreases >= minIncreases {
			sorted = append(sorted, string(dateOrders[i]))
		}
	}
	if len(sorted) == 1 { // Only this order makes the records chronological.
		column.Orders, column.Sorted = sorted, true
	}
	column.Sorted = column.Sorted && len(column.Orders) == 1
	for i, stats := range p.byOrder {
		if string(dateOrders[i]) == column.Orders[0] {
			column.Histogram = stats.histogram.histogram(false)
		}
	}
}

// The range of plausible Unix times in seconds: 1980 to 2030.
const (
	earliestSeconds = 315_532_800
	latestSeconds   = 1_900_000_000
)

// mayBeTimes reports whether the numbers look like Unix times, in seconds or a finer unit.
func (n *Numbers) mayBeTimes() bool {
	return slices.ContainsFunc([]float64{1, 1e3, 1e6, 1e9}, func(unit float64) bool {
		return n.Min >= earliestSeconds*unit && n.Max < latestSeconds*unit
	})
}

// TimeTerm returns the category that applies a time function to the column, such as month(date) or month(date, DMY).
func (c *Column) TimeTerm(function string) string {
	if len(c.Orders) == 0 {
		return function + "(" + c.Name + ")"
	}
	return function + "(" + c.Name + ", " + c.Orders[0] + ")"
}

// inferDateOrders returns d.Categories with the order of day, month and year added to the time functions, as inferred
// from their whole columns. If that is not possible, it returns cause, the error that prompted the inference.
func inferDateOrders(ctx context.Context, open Opener, d Description, cause error) (categories []string, err error) {
	parsed, err := model.ParseCategories(d.Categories)
	if err != nil {
		return nil, err
	}
	var columns []string
	for _, c := range parsed {
		for _, term := range c.Terms {
			if term.TakesTimes() && term.Order == datetime.Plain && !slices.Contains(columns, term.Column) {
				columns = append(columns, term.Column)
			}
		}
	}
	times := make([]timeProfiler, len(columns))
	for _, f := range slices.Concat(d.Files, d.Test) {
		err := readStrings(ctx, open, f, d.rules(), nil, nil, columns, func(fields []string, _ int64, _ *fieldLocator) error {
			for i, field := range fields {
				times[i].add(strings.TrimSpace(field))
			}
			return nil
		})
		if err != nil {
			return nil, cause
		}
	}
	inferred := false
	for _, c := range parsed {
		for i, term := range c.Terms {
			index := slices.Index(columns, term.Column)
			if index < 0 || !term.TakesTimes() || term.Order != datetime.Plain {
				continue
			}
			var column Column
			times[index].describe(&column)
			if len(column.Orders) > 1 {
				return nil, cause
			}
			if len(column.Orders) == 1 {
				c.Terms[i].Order, inferred = datetime.Order(column.Orders[0]), true
			}
		}
		categories = append(categories, c.String())
	}
	if !inferred {
		return nil, cause
	}
	return categories, nil
}
