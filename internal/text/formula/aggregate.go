package formula

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// aggregate is one call of an aggregate function in a formula.
type aggregate struct {
	name      string // source text of the call
	function  string
	kind      Kind // type of the last argument
	arguments []evaluator
	typed     bool // see Formula
}

// Totals accumulates the aggregates of a formula over a table or a group. Missing values are skipped.
type Totals struct {
	formula      *Formula
	accumulators []accumulator
}

// accumulator is the running state of one aggregate. Mean and variance use Welford's algorithm.
type accumulator struct {
	records, count, numTrue int
	mean, sumSquares, sum   float64
	best                    Value
	exactSum                Value    // the sum in a typed formula
	hashes                  []uint64 // hashes of the values, for distinct and unique
}

// NewTotals returns empty accumulators for the formula's aggregates.
func (f *Formula) NewTotals() *Totals { return &Totals{f, make([]accumulator, len(f.aggregates))} }

// Add accumulates one record. Any error is an *Error.
func (t *Totals) Add(fields []Value) error {
	for i := range t.accumulators {
		if err := t.accumulators[i].add(&t.formula.aggregates[i], fields); err != nil {
			return err
		}
	}
	return nil
}

func (s *accumulator) add(agg *aggregate, fields []Value) error {
	s.records++
	if len(agg.arguments) == 0 {
		return nil
	}
	if agg.function == "distinct" || agg.function == "unique" {
		hash, status := agg.hash(fields)
		if status.Is {
			s.hashes = append(s.hashes, hash)
		}
		return status.Err()
	}
	v := agg.arguments[0](fields, nil)
	if !v.Is {
		return v.Err()
	}
	if agg.typed && agg.kind == Text { // Only min and max accept strings.
		return s.addString(v, agg.function == "max")
	}
	s.count++
	if agg.typed && agg.function == "sum" {
		s.exactSum = exactSum(s.exactSum, v)
	}
	switch agg.function {
	case "min", "max":
		order := compare(v, s.best, agg.kind)
		isBetter := (order < 0 && agg.function == "min") || (order > 0 && agg.function == "max")
		if !s.best.Is || isBetter {
			s.best = v
		}
	case "count", "share":
		s.numTrue += int(v.Number)
	default:
		s.sum += v.Number
		delta := v.Number - s.mean
		s.mean += delta / float64(s.count)
		s.sumSquares += float64(delta * (v.Number - s.mean))
	}
	return nil
}

// addString updates the minimum or maximum string, ordered by the type of its column.
func (s *accumulator) addString(v Value, isMax bool) error {
	best := s.best
	if !best.Is {
		best = v // Validate the first value against its column type too.
	}
	order := orderByType(v, best)
	if !order.Is {
		return order.Err()
	}
	s.count++
	if !s.best.Is || (order.Number != 0 && order.Number > 0 == isMax) {
		s.best = v
	}
	return nil
}

// hash returns a hash of all arguments. The second result is present on success; otherwise it is the first missing or
// invalid argument.
func (agg *aggregate) hash(fields []Value) (uint64, Value) {
	var digest xxhash.Digest
	digest.Reset()
	for _, argument := range agg.arguments {
		v := argument(fields, nil)
		if !v.Is {
			return 0, v
		}
		if agg.typed && v.Number == 0 {
			v.Number = 0 // normalize -0
		}
		var length [20]byte
		binary.LittleEndian.PutUint32(length[16:], uint32(v.rest))
		binary.LittleEndian.PutUint64(length[:], uint64(len(v.Text)))
		binary.LittleEndian.PutUint64(length[8:], math.Float64bits(v.Number))
		_, _ = digest.Write(length[:]) // never fails
		_, _ = digest.WriteString(v.Text)
	}
	return digest.Sum64(), boolean(true)
}

// Bytes returns the approximate memory usage of t.
func (t *Totals) Bytes() (bytes int) {
	for i := range t.accumulators {
		bytes += 170 + 8*cap(t.accumulators[i].hashes)
	}
	return bytes
}

// Result returns the value of the formula for all records that were added.
func (t *Totals) Result() Value {
	values := t.Values()
	return t.formula.eval(nil, values)
}

// Values returns the results of the individual aggregates, in the order of Names.
func (t *Totals) Values() []Value {
	values := make([]Value, len(t.accumulators))
	for i := range t.accumulators {
		values[i] = t.accumulators[i].value(t.formula.aggregates[i])
	}
	return values
}

// Names returns the source text of each aggregate call in the formula.
func (f *Formula) Names() []string {
	names := make([]string, len(f.aggregates))
	for i, agg := range f.aggregates {
		names[i] = agg.name
	}
	return names
}

func (s *accumulator) value(t aggregate) Value {
	switch t.function {
	case "count":
		if len(t.arguments) == 0 {
			return number(float64(s.records))
		}
		return number(float64(s.numTrue))
	case "distinct":
		slices.Sort(s.hashes)
		s.hashes = slices.Compact(s.hashes)
		return number(float64(len(s.hashes)))
	case "unique":
		return boolean(len(s.duplicates()) == 0)
	case "sum":
		if t.typed && s.count > 0 {
			return s.exactSum
		}
		return number(s.sum)
	}
	if s.count == 0 {
		return Value{}
	}
	switch t.function {
	case "share":
		return number(float64(s.numTrue) / float64(s.count))
	case "mean":
		return number(s.mean)
	case "deviation":
		return number(math.Sqrt(s.sumSquares / float64(s.count)))
	}
	return s.best
}

// duplicates returns the hashes that occur more than once, in ascending order.
func (s *accumulator) duplicates() (repeated []uint64) {
	slices.Sort(s.hashes)
	for i := 1; i < len(s.hashes); i++ {
		if s.hashes[i] == s.hashes[i-1] && (len(repeated) == 0 || repeated[len(repeated)-1] != s.hashes[i]) {
			repeated = append(repeated, s.hashes[i])
		}
	}
	return repeated
}

// DuplicateMatcher returns a function that reports whether a record is one of the duplicates that unique found, along
// with its hash. It returns nil if there are no duplicates.
func (t *Totals) DuplicateMatcher() func(fields []Value) (hash uint64, ok bool) {
	for i, acc := range t.accumulators {
		if agg := &t.formula.aggregates[i]; agg.function == "unique" {
			if repeated := acc.duplicates(); len(repeated) > 0 {
				return func(fields []Value) (uint64, bool) {
					hash, status := agg.hash(fields)
					_, found := slices.BinarySearch(repeated, hash)
					return hash, status.Is && found
				}
			}
		}
	}
	return nil
}
