// Package spike finds the training steps whose loss is far above that of the steps before them. The result is a pure
// function of the losses. Start with Detector.
package spike

import (
	"math"
	"slices"
)

const (
	// MaxPerJob is the number of spikes that a job reports.
	MaxPerJob = 20
	// FirstSteps and LastSteps are the numbers of steps from the start and the end of a series that a new Detector must
	// observe to reach the same state as if it had observed the whole series. They allow for steps without a loss.
	FirstSteps, LastSteps = 4 * initial, 4 * window

	// window is the number of preceding losses with which a loss is compared. initial is the number of losses at the
	// start of a job that are compared with each other instead, because they have too few predecessors. Their median is
	// the scale of the job's losses.
	window, initial = 128, 16
	// An outlier within aftermath steps of another belongs to the same spike.
	aftermath = 10
	// An outlier exceeds the median both by the fraction minRise and by spreads times the distance from the median to the
	// 90th percentile. For normal noise, the latter is 13 standard deviations. The initial losses fall steeply, so for
	// them the threshold is initialSpreads times the distance to the 75th percentile.
	spreads, initialSpreads, minRise = 10, 40, 0.2
	// An outlier must also exceed the median by the fraction minScale of the scale, because a loss near zero can multiply
	// without any harm.
	minScale = 0.1
	// A loss is noisy if the spread exceeds this fraction of the median. Individual hard records then dominate the loss,
	// and each can have a loss of hardRecord times the scale.
	noisy, hardRecord = 0.25, 50
)

// Spike is a training step with an unusual loss.
type Spike struct {
	Step uint64
	// Usual is the median of the losses that Loss was compared with. Both are 0 if the step was Skipped.
	Loss, Usual float64
	Skipped     bool
}

// Detector observes the steps of a job in ascending order. The zero value is ready for use.
type Detector struct {
	first       []Spike   // the initial steps
	scale       float64   // known once all initial steps have been observed
	recent      []float64 // the window, oldest first
	sorted      []float64 // the same in ascending order
	lastOutlier uint64    // 0 if there is none
	lastSkipped uint64
}

// Skip observes a step that was skipped because its gradient was not finite. Consecutive skipped steps count as one
// spike.
func (d *Detector) Skip(step uint64) []Spike {
	continues := d.lastSkipped > 0 && d.lastSkipped+1 == step
	d.lastSkipped = step
	if continues {
		return nil
	}
	return []Spike{{Step: step, Skipped: true}}
}

// Observe observes the mean loss of a step, and returns the spikes that it reveals. batch is the number of records in a full
// step.
func (d *Detector) Observe(step uint64, loss float64, batch int) (spikes []Spike) {
	if math.IsNaN(loss) || math.IsInf(loss, 0) {
		return nil
	}
	if len(d.first) == initial {
		spikes = d.judge(spikes, Spike{Step: step, Loss: loss}, len(d.sorted)*9/10, spreads, batch)
		d.add(loss)
		return spikes
	}
	d.add(loss)
	d.first = append(d.first, Spike{Step: step, Loss: loss})
	if len(d.first) < initial {
		return nil
	}
	d.scale = math.Abs(d.sorted[initial/2])
	for _, s := range d.first {
		spikes = d.judge(spikes, s, initial*3/4, initialSpreads, batch)
	}
	return spikes
}

// judge appends s to spikes if s begins a new spike. The spread is the distance from the median to the loss of rank high.
func (d *Detector) judge(spikes []Spike, s Spike, high int, factor float64, batch int) []Spike {
	s.Usual = d.sorted[len(d.sorted)/2]
	spread, size := d.sorted[high]-s.Usual, math.Abs(s.Usual)
	limit := max(factor*spread, minRise*size, minScale*d.scale)
	if spread > noisy*size {
		limit = max(limit, hardRecord*d.scale/float64(max(batch, 1)))
	}
	if s.Loss-s.Usual <= limit {
		return spikes
	}
	continues := d.lastOutlier > 0 && s.Step-d.lastOutlier <= aftermath
	d.lastOutlier = s.Step
	if continues {
		return spikes
	}
	return append(spikes, s)
}

// add moves the window.
func (d *Detector) add(loss float64) {
	if len(d.recent) == window {
		i, _ := slices.BinarySearch(d.sorted, d.recent[0])
		d.recent, d.sorted = d.recent[1:], slices.Delete(d.sorted, i, i+1)
	}
	i, _ := slices.BinarySearch(d.sorted, loss)
	d.recent, d.sorted = append(d.recent, loss), slices.Insert(d.sorted, i, loss)
}
