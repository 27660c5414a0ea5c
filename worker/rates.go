package worker

import (
	"sync"

	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// loggedRates holds the learning rates that the script of replica 0 set, until the metrics of their steps are written.
type loggedRates struct {
	spec     optim.Spec
	interval uint64 // steps between two points of the metrics

	mu    sync.Mutex         // guards rates
	rates map[uint64]float32 // rates of the first parameter group, by step; nil if the script sets none
}

func newLoggedRates(config *workflow.TrainConfig) *loggedRates {
	return &loggedRates{spec: config.Optimizer, interval: config.PointEvery()}
}

// record saves the learning rate in the control of a 1-based training step.
func (l *loggedRates) record(step uint64, c *optim.Control) {
	if c == nil || len(c.Groups) == 0 || l.interval == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rates == nil {
		l.rates = make(map[uint64]float32)
	}
	if step%l.interval == 0 {
		l.rates[step] = c.Groups[0].Rate
	}
}

// pop removes and returns the rate of a step. It is unknown if the script set it while another worker ran replica 0.
func (l *loggedRates) pop(step uint64) (rate float32, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	spec := l.spec
	if l.rates == nil {
		return spec.RateAt(step), !spec.IsTorch()
	}
	spec.Rate, known = l.rates[step]
	delete(l.rates, step)
	return spec.RateAt(step), known
}
