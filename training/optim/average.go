package optim

import "github.com/weir-ml/weir/internal/kernel"

// averageRate is the weight of the newest value in a running average.
const averageRate = 0.1

// UpdateAverages updates running averages, which bypass the optimizer (P5). distances holds each average minus its
// newest value.
func UpdateAverages(averages, distances []float32) { kernel.SGD(averages, distances, averageRate) }

// UpdateModel is like Update for a vector that ends with the given number of running averages.
func (st *Step) UpdateModel(numAverages int, values []float32, state [][]float32, gradient []float32) {
	if numAverages > 0 {
		numTrainable := len(values) - numAverages
		UpdateAverages(values[numTrainable:], gradient[numTrainable:])
		values, gradient = values[:numTrainable], gradient[:numTrainable]
		fullState := state
		state = make([][]float32, len(fullState))
		for i := range state {
			state[i] = fullState[i][:numTrainable]
		}
	}
	st.Update(values, state, gradient)
}
