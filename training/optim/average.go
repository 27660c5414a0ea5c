package optim

import "github.com/weir-ml/weir/internal/kernel"

// averageRate is the weight of the newest value in a running average.
const averageRate = 0.1

// UpdateAverages updates running averages, which bypass the optimizer (P5). distances holds each average minus its
// newest value.
func UpdateAverages(averages, distances []float32) { kernel.SGD(averages, distances, averageRate) }

// UpdateModel is like Update for a vector that ends with the given number of running averages.
func (u *Step) UpdateModel(averages int, values []float32, state [][]float32, gradient []float32) {
	if averages > 0 {
		trained := len(values) - averages
		UpdateAverages(values[trained:], gradient[trained:])
		values, gradient = values[:trained], gradient[:trained]
		whole := state
		state = make([][]float32, len(whole))
		for i := range state {
			state[i] = whole[i][:trained]
		}
	}
	u.Update(values, state, gradient)
}
