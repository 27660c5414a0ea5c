package model

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/datetime"
	"github.com/weir-ml/weir/internal/edition"
)

// timeFunctions are the functions of a term that take a time.
var timeFunctions = []string{"minute", "hour", "day", "weekday", "month", "year", "dayofyear"}

// clock says how a term reads times.
type clock struct {
	everyForm bool           // see edition.Times; otherwise those of timeLayouts
	zone      *time.Location // in which instants are seen; nil for UTC
}

// ParseCategories reads the texts of categories that see records as the schema says.
func (s Schema) ParseCategories(texts []string) ([]Category, error) {
	categories, err := ParseCategories(texts)
	if err != nil {
		return nil, err
	}
	c := clock{everyForm: s.Edition.Has(edition.Times)}
	if c.zone, err = datetime.Zone(s.Zone); err != nil {
		return nil, err
	}
	for _, category := range categories {
		s.tellOrders(category)
		for i := range category.Terms {
			category.Terms[i].clock = c
			category.Terms[i].follow(s.Edition)
		}
	}
	return categories, nil
}

// tellOrders gives the functions of time in a category the order that the data's own categories have for their column: month(day) is then
// month(day, DMY), for whoever did not need to write it there.
func (s Schema) tellOrders(category Category) {
	for i := range category.Terms {
		term := &category.Terms[i]
		if !term.TakesTimes() || term.Order != datetime.Plain {
			continue
		}
		for _, text := range s.Categories {
			known, err := ParseCategory(text)
			if err != nil {
				continue // New says so.
			}
			for _, other := range known.Terms {
				if other.Column == term.Column && other.Order != datetime.Plain {
					term.Order = other.Order
				}
			}
		}
	}
}

// readOrder reads what may follow the column in a function of time: the order of day, month and year.
func (t *Term) readOrder(text string, arguments []string) error {
	if len(arguments) == 0 {
		return nil
	}
	t.Order = datetime.Order(arguments[0])
	if len(arguments) > 1 || !slices.Contains(datetime.Orders, t.Order) {
		return fmt.Errorf("%q: the argument after the column must be a date order: DMY, MDY, YMD, YMDH (with the hour) or unix (seconds since 1970)",
			text)
	}
	return nil
}

// readTime returns what a clock shows at the time of a field.
func (t *Term) readTime(field string) (time.Time, error) {
	if !t.clock.everyForm {
		if at, ok := parseTime(field); ok {
			return at, nil
		}
		return time.Time{}, fmt.Errorf("%.40q is not a time, such as 2006-01-02 15:04", field)
	}
	at, err := datetime.Parse(field, t.Order)
	if err != nil {
		return time.Time{}, err
	}
	if t.clock.zone == nil {
		return at.In(time.UTC), nil
	}
	return at.In(t.clock.zone), nil
}

// timeLayouts are those that parseTime reads, the most common first. They belong to the first edition and never change.
var timeLayouts = []string{time.RFC3339, time.DateTime, "2006-01-02 15:04", "2006/01/02 15:04", time.DateOnly, "2006-01-02T15:04:05"}

// parseTime reads a time in one of the forms of timeLayouts, as a clock shows it where it was written.
func parseTime(field string) (at time.Time, ok bool) {
	if at, ok := parseMinutes(field); ok {
		return at, true
	}
	for _, layout := range timeLayouts {
		if at, err := time.Parse(layout, field); err == nil {
			return at, true
		}
	}
	return time.Time{}, false
}

// parseMinutes reads the form "2006-01-02 15:04", with or without seconds, ten times as fast as package time.
func parseMinutes(field string) (at time.Time, ok bool) {
	const form = "0000-00-00 00:00:00"
	if len(field) != len(form) && len(field) != len(form)-3 {
		return time.Time{}, false
	}
	for i := range len(field) {
		if digit := field[i] >= '0' && field[i] <= '9'; digit != (form[i] == '0') || !digit && field[i] != form[i] {
			return time.Time{}, false
		}
	}
	two := func(i int) int { return int(field[i]-'0')*10 + int(field[i+1]-'0') }
	year, month, day, hour, minute, second := two(0)*100+two(2), two(5), two(8), two(11), two(14), 0
	if len(field) == len(form) {
		second = two(17)
	}
	at = time.Date(year, time.Month(month), day, hour, minute, second, 0, time.UTC)
	// Date turns 30 February into 2 March; such a field is no time.
	return at, hour < 24 && minute < 60 && second < 60 && at.Day() == day && at.Month() == time.Month(month)
}

// Time returns the value of a term for a time, as it is shown by a clock at its place.
func (t *Term) Time(at time.Time) uint64 {
	switch t.Function {
	case "hour":
		return uint64(at.Hour())
	case "weekday":
		return uint64(at.Weekday())
	case "month":
		return uint64(at.Month())
	case "minute":
		return uint64(at.Minute())
	case "day":
		return uint64(at.Day())
	case "year":
		return uint64(at.Year())
	}
	return uint64(at.YearDay())
}
