package sweep

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"math"
	"math/bits"
	"regexp"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
)

// Interval is a range from which a random search samples numbers: "0.001..0.3" uniformly, or "log(0.001..0.3)"
// log-uniformly.
type Interval struct {
	low, high float64
	// isInteger is set if both bounds are integers. The samples are then integers, and include high.
	isInteger, log bool
}

var intervalForm = regexp.MustCompile(`^(log\()?\s*([-+0-9.eE]+?)\s*\.\.\s*([-+0-9.eE]+)\s*(\))?$`)

// ParseInterval parses an interval. ok is false if text does not have that form.
func ParseInterval(text string) (i Interval, ok bool, err error) {
	parts := intervalForm.FindStringSubmatch(strings.TrimSpace(text))
	if parts == nil || (parts[1] == "") != (parts[4] == "") {
		return Interval{}, false, nil
	}
	var lowErr, highErr error
	i.low, lowErr = strconv.ParseFloat(parts[2], 64)
	i.high, highErr = strconv.ParseFloat(parts[3], 64)
	i.log = parts[1] != ""
	i.isInteger = !strings.ContainsAny(parts[2]+parts[3], ".eE") && math.Abs(i.low) < 1<<53 && math.Abs(i.high) < 1<<53
	switch {
	case lowErr != nil || highErr != nil:
		return i, false, nil
	case i.high <= i.low:
		return i, true, fmt.Errorf("%s ends where it begins, or before", text)
	case i.log && i.low <= 0:
		return i, true, fmt.Errorf("%s: only numbers greater than 0 have a logarithm", text)
	}
	return i, true, nil
}

// At returns the quantile of the interval at q, from 0 to 1. The result must be identical on every architecture, so
// it uses the logarithm and exponential of package kernel, and the conversions prevent fused multiply-add.
func (i Interval) At(q float64) json.Number {
	low, high := i.low, i.high
	if i.isInteger {
		high++
	}
	x := low + float64(q*(high-low))
	if i.log {
		bounds := []float32{float32(low), float32(high)}
		kernel.Log(bounds, bounds)
		exponent := []float32{float32(float64(bounds[0]) + float64(q*float64(bounds[1]-bounds[0])))}
		kernel.Exp(exponent, exponent)
		x = float64(exponent[0])
	}
	if i.isInteger {
		return json.Number(strconv.FormatFloat(math.Floor(min(max(x, i.low), i.high)), 'f', 0, 64))
	}
	return json.Number(strconv.FormatFloat(min(max(x, i.low), i.high), 'g', 4, 64)) // Four digits are enough, and easier to read.
}

// sample returns count random combinations of the values of a loop, in the order in which they were drawn. If all
// variables have finite lists, it samples without replacement.
func sample(each any, count int, seed uint64, step string) ([]any, error) {
	dimensions := DimensionsOf(each)
	isSingleVariable := dimensions == nil
	if isSingleVariable {
		dimensions = []dimension{{Name: "each", Values: each}}
	}
	domains := make([]domain, len(dimensions))
	total := uint64(1) // number of combinations; 0 if there is an interval or the product overflows
	for i, d := range dimensions {
		var err error
		if domains[i], err = domainOf(d.Values); err != nil {
			return nil, fmt.Errorf("%s: %w", d.Name, err)
		}
		overflow, product := bits.Mul64(total, uint64(len(domains[i].list)))
		total = product
		if overflow > 0 {
			total = 0
		}
	}
	hash := fnv.New64a()
	hash.Write([]byte(step))
	key := random.Key{Seed: seed, Purpose: random.Search, Stream: hash.Sum64()}
	var drawn []any
	seen := make(map[uint64]bool)
	for i := uint64(0); len(drawn) < count && (total == 0 || uint64(len(seen)) < total); i++ {
		combination := make(map[string]any)
		if total > 0 {
			rest, _ := bits.Mul64(random.Uint64(key, i), total)
			if seen[rest] {
				continue
			}
			seen[rest] = true
			for j := len(domains) - 1; j >= 0; j-- {
				length := uint64(len(domains[j].list))
				combination[dimensions[j].Name], rest = domains[j].list[rest%length], rest/length
			}
		} else {
			for j, d := range domains {
				combination[dimensions[j].Name] = d.pick(random.Uint64(key, i*uint64(len(domains))+uint64(j)))
			}
		}
		if isSingleVariable {
			drawn = append(drawn, combination["each"])
		} else {
			drawn = append(drawn, combination)
		}
	}
	return drawn, nil
}

// domain is the set of values of one search variable: a list or an interval.
type domain struct {
	list     []any
	interval Interval
}

func domainOf(values any) (domain, error) {
	if text, ok := values.(string); ok {
		if i, ok, err := ParseInterval(text); ok && (err != nil || !i.isInteger || i.log || i.high-i.low >= MaxRuns) {
			return domain{interval: i}, err
		}
	}
	list, err := EnumerateValues(values)
	if err == nil && len(list) == 0 {
		err = fmt.Errorf("there is nothing to draw from")
	}
	return domain{list: list}, err
}

// pick maps a uniformly random number to a value.
func (p domain) pick(u uint64) any {
	if p.list != nil {
		index, _ := bits.Mul64(u, uint64(len(p.list)))
		return p.list[index]
	}
	return p.interval.At(float64(u>>11) / (1 << 53))
}
