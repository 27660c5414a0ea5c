// Package drift compares the inputs that a model receives, and its outputs, with those of its training data.
//
// Each input is divided into bins. Frequent values have their own bins, and so do missing values. The remaining values
// are divided at their quantiles for a number, and by a hash for a category. The distance is the population stability
// index (PSI), the sum of (p-q)·ln(p/q) over the bins. One record changes one count, so an outlier cannot distort the
// PSI. PSI is biased upwards in small samples, so a difference must also be significant in a G-test.
//
// The package is pure. A Sampler builds the Baseline from training records, and NewOutputs builds the baseline of the
// model's outputs for those records. Column.Compare evaluates served records.
package drift

import (
	"math"
	"slices"
)

const (
	// Moderate and Large are the conventional PSI thresholds.
	Moderate = 0.1
	Large    = 0.25
	// MinRecords is the number of records below which drift is not evaluated.
	MinRecords = 200
	// maxP is the significance level. It is this low because hundreds of inputs are tested every minute.
	maxP = 1e-5
	// smoothing is added to every count, which keeps the PSI of an empty bin finite.
	smoothing = 0.5
)

// Baseline describes a model's training data. It is stored with the model.
type Baseline struct {
	Columns []Column `json:"columns,omitempty"`
	// Label is set if the model predicts a number. It scales the histogram of the predictions.
	Label *Moments `json:"label,omitempty"`
	// ClassRecords and Typical are set only for an imported model, which has no schema. ClassRecords counts the records
	// of each class, which only earlier releases read. Typical has the median or the most frequent value of each column,
	// for examples.
	ClassRecords []int             `json:"class_records,omitempty"`
	Typical      map[string]string `json:"typical,omitempty"`
}

// Moments holds the mean and standard deviation of a numeric column.
type Moments struct {
	Mean      float64 `json:"mean"`
	Deviation float64 `json:"deviation"`
}

// Column is the training distribution of one input or output.
type Column struct {
	Name string `json:"name"`
	// Category is the expression whose keys are counted, such as "city" or "log(amount)". It is empty for a number.
	Category string `json:"category,omitempty"`
	// Edges are the inclusive upper bounds of a number's bins, ascending. The first is just below the smallest training
	// value and the last is the largest, so values outside the training range have their own bins.
	Edges []float32 `json:"edges,omitempty"`
	// Keys are the low 32 bits of the keys of a category's most frequent values, ascending.
	Keys []uint32 `json:"keys,omitempty"`
	// Counts has one entry per edge or key, then one for all other values, then one for missing values. A category can
	// have several entries for its other values; see KeyBin.
	Counts []uint64 `json:"counts"`
	// HeldOut, if set, is Counts for records that the model was not trained on.
	HeldOut []uint64 `json:"held_out,omitempty"`
}

// Valid reports whether the counts match the bins. A baseline is read from a file, so check it before use.
func (c *Column) Valid() bool {
	return (c.OtherBins() == 1 || (c.OtherBins() > 1 && c.Category != "")) && total(c.Counts) > 0
}

// OtherBins returns the number of bins for values that no edge or key covers.
func (c *Column) OtherBins() int { return len(c.Counts) - len(c.Edges) - len(c.Keys) - 1 }

// SingleBin reports whether all values share one bin, so that only the missing rate can be compared.
func (c *Column) SingleBin() bool { return c.MissingBin() == 1 }

// IsCollapsed reports whether all training values of a numeric column rounded to the same float32, at a magnitude where
// float32 cannot distinguish consecutive integers. The original values may have differed, so a shift among them would go
// unnoticed.
func (c *Column) IsCollapsed() bool {
	return len(c.Edges) == 2 && c.Edges[1] == math.Nextafter32(c.Edges[0], math.MaxFloat32) && c.Edges[1]-c.Edges[0] > 1
}

// MissingBin returns the bin of missing values.
func (c *Column) MissingBin() int { return len(c.Counts) - 1 }

// NumberBin returns the bin of a number. NaN is a missing value.
func (c *Column) NumberBin(x float32) int {
	if x != x {
		return c.MissingBin()
	}
	for i, edge := range c.Edges {
		if x <= edge {
			return i
		}
	}
	return len(c.Edges)
}

// KeyBin returns the bin of a category value that is not missing.
func (c *Column) KeyBin(key uint64) int {
	if i, found := slices.BinarySearch(c.Keys, uint32(key)); found {
		return i
	}
	// Fibonacci hashing, scaled to the number of bins. Stored baselines depend on this formula.
	return len(c.Keys) + int(uint64(uint32(key)*0x9e3779b1)*uint64(c.OtherBins())>>32)
}

// Median returns the upper bound of the bin that holds the median of a numeric column. That bound is a training value
// close to the median. ok is false for a category, or if all values were missing.
func (c *Column) Median() (median float32, ok bool) {
	if !c.Valid() || c.Category != "" {
		return 0, false
	}
	half, sum := total(c.Counts[:c.MissingBin()])/2, 0.0
	for i, edge := range c.Edges {
		sum += float64(c.Counts[i])
		if sum >= half {
			return edge, true
		}
	}
	return 0, false
}

// Result is the comparison of served records with one column of the baseline.
type Result struct {
	PSI float64
	// P is the p-value of the hypothesis that both samples have the same distribution.
	P float64
	// Bin is the bin that contributes most to the PSI among those whose share has grown. Share and TrainingShare are its
	// shares in both samples.
	Bin                  int
	Share, TrainingShare float64
}

// Drifted reports whether the difference is both large enough to matter and unlikely to be chance.
func (r Result) Drifted() bool { return r.Exceeds(Moderate) }

// Exceeds is Drifted with another threshold for the PSI.
func (r Result) Exceeds(threshold float64) bool { return r.PSI >= threshold && r.P < maxP }

// Compare evaluates served records, counted in the column's bins. There must be at least one record. If the column has
// held-out counts, drift requires the records to differ from both the training and the held-out sample, so the result
// describes the closer sample and has the larger p-value.
func (c *Column) Compare(counts []uint64) Result {
	r := compare(counts, c.Counts)
	if len(c.HeldOut) != len(c.Counts) || total(c.HeldOut) == 0 {
		return r
	}
	other := compare(counts, c.HeldOut)
	if other.PSI < r.PSI {
		r, other = other, r
	}
	r.P = max(r.P, other.P)
	return r
}

func compare(counts, baseline []uint64) Result {
	n, m := total(counts), total(baseline)
	bins := 0 // Bins that are empty in both samples are ignored.
	for i := range counts {
		if counts[i]+baseline[i] > 0 {
			bins++
		}
	}
	var r Result
	var g, maxContribution float64
	for i := range counts {
		servedCount, trainingCount := float64(counts[i]), float64(baseline[i])
		if servedCount+trainingCount == 0 {
			continue
		}
		p := (servedCount + smoothing) / (n + smoothing*float64(bins))
		q := (trainingCount + smoothing) / (m + smoothing*float64(bins))
		term := (p - q) * math.Log(p/q)
		r.PSI += term
		if p > q && term > maxContribution {
			maxContribution = term
			r.Bin = i
			r.Share = servedCount / n
			r.TrainingShare = trainingCount / m
		}
		pooled := (servedCount + trainingCount) / (n + m)
		g += deviance(servedCount, n*pooled) + deviance(trainingCount, m*pooled)
	}
	r.P = chiSquareTail(g, bins-1)
	return r
}

func total(counts []uint64) (sum float64) {
	for _, n := range counts {
		sum += float64(n)
	}
	return sum
}

// deviance is one cell's contribution to the G statistic.
func deviance(observed, expected float64) float64 {
	if observed == 0 {
		return 0
	}
	return 2 * observed * math.Log(observed/expected)
}

// chiSquareTail returns the probability that a chi-square variable with df degrees of freedom exceeds x. It uses the
// recurrence Q(a+1, y) = Q(a, y) + y^a·exp(-y)/Γ(a+1) of the regularized upper incomplete gamma function.
func chiSquareTail(x float64, df int) float64 {
	if df < 1 || x <= 0 {
		return 1
	}
	y := x / 2
	a, tail := 1.0, math.Exp(-y)
	if df%2 == 1 {
		a, tail = 0.5, math.Erfc(math.Sqrt(y))
	}
	for ; 2*a < float64(df); a++ {
		logGamma, _ := math.Lgamma(a + 1)
		tail += math.Exp(a*math.Log(y) - y - logGamma)
	}
	return min(tail, 1)
}
