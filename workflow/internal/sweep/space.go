package sweep

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/workflow/internal/syntax"
	"github.com/weir-ml/weir/workflow/internal/tpe"
)

// Space converts between the values of a loop and the coordinates in which a sampler works. A list is categorical, even
// if it holds numbers. An interval or an integer range is numeric, and its coordinate is the quantile.
type Space struct {
	// Dimensions has one entry per variable.
	Dimensions []tpe.Dimension
	variables  []variable
	isGrid     bool
}

// variable has either choices, as JSON, or an interval.
type variable struct {
	name     string
	choices  []string
	interval Interval
}

// NewSpace returns the space of a loop, given as for Values.
func NewSpace(each json.RawMessage) (*Space, error) {
	decoded, err := syntax.DecodeJSON(string(each))
	if err != nil {
		return nil, fmt.Errorf("each is not JSON: %w", err)
	}
	dimensions := DimensionsOf(decoded)
	s := &Space{isGrid: dimensions != nil}
	if !s.isGrid {
		dimensions = []dimension{{Name: "each", Values: decoded}}
	}
	for _, d := range dimensions {
		v := variable{name: d.Name}
		text, _ := d.Values.(string)
		if interval, ok, err := ParseInterval(text); ok && err == nil {
			v.interval = interval
		} else {
			domain, err := domainOf(d.Values)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", d.Name, err)
			}
			for _, choice := range domain.list {
				v.choices = append(v.choices, syntax.EncodeJSON(choice))
			}
		}
		s.variables = append(s.variables, v)
		s.Dimensions = append(s.Dimensions, tpe.Dimension{Choices: len(v.choices), Round: v.interval.round})
	}
	return s, nil
}

// Value returns the loop value at a point, as JSON.
func (s *Space) Value(p tpe.Point) string {
	values := make(map[string]any, len(p))
	for d, v := range s.variables {
		if v.choices != nil {
			values[v.name] = syntax.DecodeOrNil(v.choices[int(p[d])])
		} else {
			values[v.name] = v.interval.At(p[d])
		}
	}
	if !s.isGrid {
		return syntax.EncodeJSON(values["each"])
	}
	return syntax.EncodeJSON(values)
}

// Point is the inverse of Value. It returns nil for a value that is not in the space.
func (s *Space) Point(value string) tpe.Point {
	decoded := syntax.DecodeOrNil(value)
	values, _ := decoded.(map[string]any)
	if !s.isGrid {
		values = map[string]any{"each": decoded}
	}
	p := make(tpe.Point, len(s.variables))
	for d, v := range s.variables {
		text := syntax.EncodeJSON(values[v.name])
		if v.choices != nil {
			p[d] = float64(slices.Index(v.choices, text))
		} else {
			p[d] = v.interval.quantile(text)
		}
		if p[d] < 0 {
			return nil
		}
	}
	return p
}

// round returns the quantile of the number that At yields for q.
func (i Interval) round(q float64) float64 { return i.quantile(string(i.At(q))) }

// quantile is the inverse of At. For an integer, it returns the middle of the quantiles that yield that integer. It
// returns -1 if the string is not a number.
func (i Interval) quantile(number string) float64 {
	x, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return -1
	}
	scale := func(x float64) float64 { return x }
	if i.log {
		scale = formula.Log
	}
	x, width := min(max(x, i.low), i.high), 0.0 // At rounds, which can cross a bound.
	if i.isInteger {
		width = 1
	}
	low := scale(i.low)
	q := (float64(scale(x)/2) + float64(scale(x+width)/2) - low) / (scale(i.high+width) - low)
	if !(q > 0) { // It is NaN if the bounds have the same logarithm.
		return 0
	}
	return min(q, 1)
}
