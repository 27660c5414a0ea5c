// Package datasize holds the limits on the size of a dataset, and compares estimates with them. It is pure. Start with
// Set.
package datasize

import (
	"fmt"
	"math"

	"github.com/weir-ml/weir/internal/humanize"
)

const (
	// MaxTableBytes limits a dataset that a step loads whole, at 4 bytes per value.
	MaxTableBytes = 1 << 40
	// MaxTableIDs limits the categorical values of such a dataset, if it has a list column.
	MaxTableIDs = math.MaxUint32
	// MaxAssignedRecords limits a split that depends on all records.
	MaxAssignedRecords = math.MaxInt32
	// MaxTreeRecords limits the training set of trees.
	MaxTreeRecords = math.MaxInt32

	// MinBytes is the total size of files below which they are not sampled. Smaller files reach a limit only with less than
	// a byte per value, and then within minutes.
	MinBytes = 4 << 30
)

// Estimate is a quantity that is not known exactly. AtLeast is a lower bound, which is 0 if there is no evidence for one.
type Estimate struct{ Likely, AtLeast float64 }

// Exactly returns the estimate of a known quantity.
func Exactly(n int) Estimate { return Estimate{Likely: float64(n), AtLeast: float64(n)} }

// Times returns the product of two estimates.
func (e Estimate) Times(factor Estimate) Estimate {
	return Estimate{Likely: e.Likely * factor.Likely, AtLeast: e.AtLeast * factor.AtLeast}
}

// Set is the size of a set of records. The zero value is within all limits.
type Set struct {
	Records Estimate
	// Columns is the number of numeric, categorical and text features.
	Columns int
	// IDs is the mean number of categorical values in a record. It is zero unless there is a list column.
	IDs Estimate
}

// Share returns a part of the records.
func (s Set) Share(fraction Estimate) Set {
	s.Records = s.Records.Times(fraction)
	return s
}

// Plus returns the union of two sets with the same columns.
func (s Set) Plus(other Set) Set {
	s.Records.Likely += other.Records.Likely
	s.Records.AtLeast += other.Records.AtLeast
	if other.Records.Likely > 0 {
		s.IDs.Likely += float64((other.IDs.Likely - s.IDs.Likely) * (other.Records.Likely / s.Records.Likely))
		s.IDs.AtLeast = min(s.IDs.AtLeast, other.IDs.AtLeast)
	}
	return s
}

// Excess describes a limit that a set exceeds.
type Excess struct {
	// IsCertain is set if even the lower bound exceeds the limit.
	IsCertain bool
	// Problem continues a sentence whose subject is the set, such as "has about 3 billion records, but ...".
	Problem string
	// Fits is the fraction of the set that is likely to be within the limit.
	Fits float64
}

// Loaded returns how the set exceeds the limits of a step that loads it whole, or nil.
func (s Set) Loaded() *Excess {
	bytes, ids := s.Records.Times(Exactly(4*(s.Columns+1))), s.Records.Times(s.IDs) // The label is a value too.
	return Worst(
		exceeds(bytes, MaxTableBytes, fmt.Sprintf("has about %s records with %s, or %s when decoded, but a step can load at most %s",
			approximate(s.Records.Likely), humanize.Amount(s.Columns, "feature"), humanize.Bytes(uint64(bytes.Likely)), humanize.Bytes(MaxTableBytes))),
		exceeds(ids, MaxTableIDs, fmt.Sprintf("has about %s records with %.0f categorical values each, or %s in total, but a step can load at most %s",
			approximate(s.Records.Likely), s.IDs.Likely, approximate(ids.Likely), humanize.Count(MaxTableIDs))),
	)
}

// Assigned returns how the set exceeds the limit of a split that depends on all records, or nil.
func (s Set) Assigned() *Excess {
	return s.exceedsRecords(MaxAssignedRecords, "stratified, grouped and cross-validation splits")
}

// ForTrees returns how the set exceeds the limits of a training set for trees, or nil.
func (s Set) ForTrees() *Excess { return Worst(s.Loaded(), s.exceedsRecords(MaxTreeRecords, "trees")) }

func (s Set) exceedsRecords(limit int, subject string) *Excess {
	problem := fmt.Sprintf("has about %s records, but %s support at most %s", approximate(s.Records.Likely), subject, humanize.Count(limit))
	return exceeds(s.Records, limit, problem)
}

func exceeds(e Estimate, limit int, problem string) *Excess {
	if e.Likely <= float64(limit) {
		return nil
	}
	return &Excess{IsCertain: e.AtLeast > float64(limit), Problem: problem, Fits: float64(limit) / e.Likely}
}

// Worst returns the larger of two excesses, which may be nil. It is certain if either is.
func Worst(a, b *Excess) *Excess {
	if a == nil || (b != nil && b.Fits < a.Fits) {
		a, b = b, a
	}
	if b == nil {
		return a
	}
	return &Excess{IsCertain: a.IsCertain || b.IsCertain, Problem: a.Problem, Fits: a.Fits}
}

// approximate formats a count, such as "2.5 billion".
func approximate(n float64) string {
	switch {
	case n >= 999.5e9:
		return fmt.Sprintf("%.3g trillion", n/1e12)
	case n >= 999.5e6:
		return fmt.Sprintf("%.3g billion", n/1e9)
	case n >= 1e6:
		return fmt.Sprintf("%.3g million", n/1e6)
	}
	return humanize.Count(int(n))
}
