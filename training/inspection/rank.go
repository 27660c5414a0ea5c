package inspection

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

const (
	// gap is the factor by which records must exceed all others to stand out.
	gap = 8
	// At most 1/minority of the records can stand out. If more do, the cause is in the model.
	minority = 4
	// divergedLoss is a median loss that only a diverged model has. Some of its records overflow before the others.
	divergedLoss = 1e12
)

func lossOf(r *Record) *Number { return r.Loss }
func normOf(r *Record) *Number { return r.GradientNorm }

// IsFinite reports whether the record's loss and gradient are finite, as far as they are known.
func (r Record) IsFinite() bool { return r.Loss.IsFinite() && r.GradientNorm.IsFinite() }

// Rank sorts records, worst first, and marks those that stand out. controls are records of other steps under the same
// parameters, which show what is normal if a step has few records.
func Rank(records, controls []Record) {
	var all, finite []*Record
	for _, list := range [][]Record{records, controls} {
		for i := range list {
			all = append(all, &list[i])
			if list[i].IsFinite() {
				finite = append(finite, &list[i])
			}
		}
	}
	limit := max(len(all)/minority, 1)
	if len(finite) > 0 && len(all)-len(finite) <= limit && !hasDiverged(finite) {
		for _, r := range all {
			r.StandsOut = !r.IsFinite()
		}
		if len(finite) == len(all) {
			markOutliers(finite, lossOf, limit)
			markOutliers(finite, normOf, limit)
		}
	}
	tier := func(r Record) int { return slices.Index([]bool{!r.IsFinite(), r.StandsOut, true}, true) }
	slices.SortStableFunc(records, func(a, b Record) int { return cmp.Or(cmp.Compare(tier(a), tier(b)), worstFirst(a.Loss, b.Loss)) })
}

// descending returns the records for which a value is known, in descending order of that value.
func descending(records []*Record, value func(*Record) *Number) []*Record {
	records = slices.DeleteFunc(slices.Clone(records), func(r *Record) bool { return value(r) == nil })
	slices.SortStableFunc(records, func(a, b *Record) int { return worstFirst(value(a), value(b)) })
	return records
}

func hasDiverged(records []*Record) bool {
	records = descending(records, lossOf)
	return len(records) > 0 && math.Abs(float64(*records[len(records)/2].Loss)) > divergedLoss
}

// markOutliers marks the largest group of at most limit records whose values each exceed every other value by the factor
// gap, and also exceed a quarter of the sum of the other values. Smaller values cannot cause a spike.
func markOutliers(records []*Record, value func(*Record) *Number, limit int) {
	records = descending(records, value)
	rest := 0.0
	for n := len(records) - 1; n > 0; n-- {
		last, next := float64(*value(records[n-1])), math.Abs(float64(*value(records[n])))
		rest += next
		if n <= limit && next > 0 && last > gap*next && last > rest/4 {
			for _, r := range records[:n] {
				r.StandsOut = true
			}
			return
		}
	}
}

// Outliers returns the records that stand out.
func Outliers(records []Record) []Record {
	return slices.DeleteFunc(slices.Clone(records), func(r Record) bool { return !r.StandsOut })
}

// Conclude ranks the tensors, and sets the verdict. The records must be ranked. whyUnranked is empty if they have losses.
func (in *Inspection) Conclude(whyUnranked string) {
	slices.SortStableFunc(in.Tensors, func(a, b Tensor) int { return worstFirst(a.GradientNorm, b.GradientNorm) })
	outliers := Outliers(in.Records)
	switch {
	case len(in.Replicas) == 0:
		in.Verdict = fmt.Sprintf("The job ends with step %d, so step %d has no records.", in.Step-1, in.Step)
	case whyUnranked != "":
		worst := slices.MinFunc(in.Replicas, func(a, b Replica) int { return worstFirst(a.GradientNorm, b.GradientNorm) })
		slices.SortStableFunc(in.Records, func(a, b Record) int {
			return worstFirst(in.Replicas[a.Replica].GradientNorm, in.Replicas[b.Replica].GradientNorm)
		})
		in.Verdict = fmt.Sprintf("The records are not ranked, because %s; replica %d has the largest gradient norm (%s).",
			whyUnranked, worst.Replica, worst.GradientNorm)
	case len(outliers) > 0:
		verb, first := "stands out, with", outliers[0]
		if len(outliers) > 1 {
			verb = "stand out; the first has"
		}
		in.Verdict = fmt.Sprintf("R%s %s a loss of %s", Name(outliers)[1:], verb, first.Loss)
		if first.GradientNorm != nil {
			in.Verdict += " and a gradient norm of " + first.GradientNorm.String()
		}
		in.Verdict += "."
	case !in.Loss.IsFinite() || !in.GradientNorm.IsFinite():
		in.Verdict = "No record stands out, although the step is not finite; the learning rate may be too high, or an earlier step may have damaged the model."
	default:
		in.Verdict = "No record stands out."
	}
}
