package model

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/text/datetime"
)

// calendarFunctions are the functions of a term that yield a part of a time. The error for an unknown function lists
// them and can be stored in the log, so the list is final.
var calendarFunctions = []string{"minute", "hour", "day", "weekday", "month", "year", "dayofyear"}

// timeParser configures how a term parses times.
type timeParser struct {
	allFormats  bool           // see encoding.Times; otherwise see datetime.ParseFirstEdition
	zone        *time.Location // zone to convert instants to; nil means UTC
	needsOffset bool           // see Schema.Instants
}

// ParseCategories parses category definitions under the schema's edition, time zone and date orders.
func (s Schema) ParseCategories(definitions []string) ([]Category, error) {
	categories, err := ParseCategories(definitions)
	if err != nil {
		return nil, err
	}
	parser := timeParser{allFormats: s.Edition.Has(encoding.Times)}
	if parser.zone, err = datetime.Zone(s.Zone); err != nil {
		return nil, err
	}
	for _, category := range categories {
		s.inheritDateOrders(category)
		for i := range category.Terms {
			category.Terms[i].parser = parser
			category.Terms[i].parser.needsOffset = slices.Contains(s.Instants, category.Terms[i].Column)
			category.Terms[i].useEdition(s.Edition)
			if term := &category.Terms[i]; s.ListGaps && term.IsList() && !term.Words {
				term.keepsGaps = true
			}
		}
	}
	return categories, nil
}

// NeedsOffset reports whether the term rejects local times; see Schema.Instants.
func (t Term) NeedsOffset() bool { return t.parser.needsOffset }

// AcceptingLocalTimes returns the category as it is without Schema.Instants. Both give the same keys for instants.
func (c Category) AcceptingLocalTimes() Category {
	c.Terms = slices.Clone(c.Terms)
	for i := range c.Terms {
		c.Terms[i].parser.needsOffset = false
	}
	return c
}

// inheritDateOrders gives a category's time functions the date order that the schema's categories use for the same
// column, so that month(day) can stand for month(day, DMY).
func (s Schema) inheritDateOrders(category Category) {
	for i := range category.Terms {
		term := &category.Terms[i]
		if !term.TakesTimes() || term.Order != datetime.Plain {
			continue
		}
		for _, text := range s.Categories {
			known, err := ParseCategory(text)
			if err != nil {
				continue // New reports the error.
			}
			for _, other := range known.Terms {
				if other.Column == term.Column && other.Order != datetime.Plain {
					term.Order = other.Order
				}
			}
		}
	}
}

// readOrder parses the optional date order argument of a time function.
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

// readTime parses a field as wall-clock time in the term's zone.
func (t *Term) readTime(field string) (time.Time, error) {
	if !t.parser.allFormats {
		if instant, ok := datetime.ParseFirstEdition(field); ok {
			return instant, nil
		}
		return time.Time{}, fmt.Errorf("%.40q is not a time, such as 2006-01-02 15:04", field)
	}
	instant, err := datetime.Parse(field, t.Order)
	if err != nil {
		return time.Time{}, err
	}
	if t.parser.needsOffset && !instant.IsInstant() {
		return time.Time{}, fmt.Errorf("%.40q has no offset from UTC, but the model was trained on times with offsets; "+
			"add the offset, as in 2006-01-02T15:04:05+09:00, or train with 'zone' set in the split step", field)
	}
	if t.parser.zone == nil {
		return instant.In(time.UTC), nil
	}
	return instant.In(t.parser.zone), nil
}

// Time returns the term's value for a time, in the time's own location.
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
	case elapsedFunction:
		return 0
	case secondsFunction:
		return math.Float64bits(wallSeconds(at))
	}
	return uint64(at.YearDay())
}
