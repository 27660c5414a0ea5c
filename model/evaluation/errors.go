package evaluation

import (
	"math"
	"slices"
)

const (
	histogramBins = 40
	maxPairs      = 500
)

var quantileLevels = []float64{0, 0.01, 0.05, 0.25, 0.5, 0.75, 0.95, 0.99, 1}

// sortedBy returns the records in ascending order of key, with each record's key as its score.
func (r *Records) sortedBy(key func(i int) float64) []ranked {
	sorted := make([]ranked, len(r.list))
	for position, i := range ascending(len(r.list), key) {
		sorted[position] = ranked{score: key(int(i)), weight: r.list[i].Weight, record: int32(i)}
	}
	return sorted
}

func (r *Records) residual(i int) float64 { return r.list[i].Target - r.scores[i] }

func (r *Records) residuals() *Residuals {
	sorted := r.sortedBy(r.residual)
	var center, variance mean
	for _, x := range sorted {
		center.add(x.score, x.weight)
	}
	for _, x := range sorted {
		deviation := x.score - center.value()
		variance.add(deviation*deviation, x.weight)
	}
	result := &Residuals{Mean: center.value(), Deviation: math.Sqrt(variance.value()), Quantiles: quantiles(sorted, center.weight, quantileLevels...)}
	result.Histogram = histogram(sorted, result.Quantiles[1].Value, result.Quantiles[len(quantileLevels)-2].Value)

	for _, bin := range bins(r.sortedBy(func(i int) float64 { return r.scores[i] })) {
		var predicted, actual, squared mean
		for _, x := range bin {
			residual := r.residual(int(x.record))
			predicted.add(x.score, x.weight)
			actual.add(r.list[x.record].Target, x.weight)
			squared.add(residual*residual, x.weight)
		}
		result.ByPrediction = append(result.ByPrediction,
			ResidualBin{Predicted: predicted.value(), Actual: actual.value(), RMSE: math.Sqrt(squared.value()), Records: len(bin)})
	}
	pairs := min(len(r.list), maxPairs)
	for pair := range pairs {
		i := pair * len(r.list) / pairs
		result.Sample = append(result.Sample, Pair{Predicted: r.scores[i], Actual: r.list[i].Target})
	}
	return result
}

func quantiles(sorted []ranked, total float64, levels ...float64) (result []Quantile) {
	i, below := 0, sorted[0].weight
	for _, level := range levels {
		for i+1 < len(sorted) && (below/total < level || level == 1) {
			i++
			below += sorted[i].weight
		}
		result = append(result, Quantile{level, sorted[i].score})
	}
	return result
}

func histogram(values []ranked, low, high float64) []HistogramBin {
	result := make([]HistogramBin, histogramBins)
	if low == high {
		result = result[:1]
	}
	width := (high - low) / float64(len(result))
	for i := range result {
		result[i].Low, result[i].High = low+float64(float64(i)*width), low+float64(float64(i+1)*width)
	}
	for _, x := range values {
		result[int(min(max(ratio(x.score-low, width), 0), float64(len(result)-1)))].Count += x.weight
	}
	return result
}

// errorSizes returns a function that yields Error.Error for a position in r.list, or 0 if the record is not an error.
func (r *Records) errorSizes() func(i int) float64 {
	switch r.Task {
	case Regression:
		return func(i int) float64 { return math.Abs(r.residual(i)) }
	case Ranking:
		sizes, k := make([]float64, len(r.list)), r.rank(1)
		var last cut
		for c := range k.cuts() { // Ties count half.
			for _, x := range k.records[last.end:c.end] {
				sizes[x.record] = ratio(k.positives-(last.positives+c.positives)/2, k.positives)
				if x.isPositive {
					sizes[x.record] = ratio((last.negatives+c.negatives)/2, k.negatives)
				}
			}
			last = c
		}
		return func(i int) float64 { return sizes[i] }
	}
	return func(i int) float64 {
		if r.list[i].Class == r.list[i].Label {
			return 0
		}
		return 1 - r.list[i].likelihood
	}
}

// worst returns the largest errors, without their places and values. Of equal errors, the first record comes first.
func (r *Records) worst() (worst []Error) {
	sizeOf := r.errorSizes()
	for i, record := range r.list {
		size, position := sizeOf(i), len(worst)
		for position > 0 && worst[position-1].Error < size {
			position--
		}
		if size <= 0 || position == maxWorst {
			continue
		}
		e := Error{Record: record.Index, Error: size}
		switch r.Task {
		case Regression:
			e.Actual, e.Predicted = formatNumber(record.Target), formatNumber(r.scores[i])
		case Ranking:
			e.Actual, e.Predicted = Truncate(r.Classes[record.Label]), formatNumber(r.scores[i])
		default:
			e.Actual, e.Predicted = Truncate(r.Classes[record.Label]), Truncate(r.Classes[record.Class])
		}
		worst = slices.Insert(worst[:min(len(worst), maxWorst-1)], position, e)
	}
	return worst
}

// SetValues sets the values of a record, given all of its columns. The columns that are ranked in importance come first.
// importance may be nil.
func (e *Error) SetValues(columns, values []string, importance *Importance) {
	ranks := make(map[string]int) // negative, so that other columns follow
	if importance != nil {
		for i, c := range importance.Columns {
			ranks[c.Column] = i - len(importance.Columns)
		}
	}
	e.Values = nil
	for i, column := range columns {
		e.Values = append(e.Values, Value{Truncate(column), Truncate(values[i])})
	}
	slices.SortStableFunc(e.Values, func(a, b Value) int { return ranks[a.Column] - ranks[b.Column] })
	e.Values = e.Values[:min(len(e.Values), maxValues)]
}
