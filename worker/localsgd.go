package worker

import (
	"fmt"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// localSGD configures local SGD: in each round, every replica updates its own copy of the parameters for several steps,
// and the servers then average the copies. One round produces one version. Source: Stich 2019, "Local SGD Converges
// Fast and Communicates Little".
//
// The optimizer state is reset in every round, so a worker failure loses nothing: like a training step, a round is a
// pure function of its version.
type localSGD struct {
	steps     uint64 // per round; the last round may be shorter
	optimizer optim.Optimizer
	ends      []int // end offsets of the trained tensors
}

// newLocalSGD returns nil if the job uses another mode.
func newLocalSGD(config *workflow.TrainConfig, m *model.Model) (*localSGD, error) {
	if config.Mode != workflow.ModeLocal {
		return nil, nil
	}
	if config.AverageEvery < 1 {
		return nil, fmt.Errorf("'average_every' must be at least 1, got %d", config.AverageEvery)
	}
	optimizer, err := optim.New(config.Optimizer)
	optimizer = optimizer.WithoutDecay(m.TrainedMatching(config.NoDecay...))
	return &localSGD{steps: uint64(config.AverageEvery), optimizer: optimizer, ends: m.TrainedEnds()}, err
}

// localState is a replica's private parameters and optimizer state during a round.
type localState struct {
	parameters []float32
	optimizer  [][]float32
}

// round runs one round of a replica, starting from a version. The replica contributes n·(parameters before − after),
// where n is its number of records. The servers divide the sum by the total number of records and subtract it, which
// yields the record-weighted mean of all replicas' parameters.
func (o *objective) round(r *replica, version uint64, parameters []float32) error {
	l, state := o.local, &r.local
	state.parameters = raw.CloneInto(state.parameters, parameters)
	if state.optimizer == nil {
		state.optimizer = make([][]float32, l.optimizer.Slots())
		for i := range state.optimizer {
			state.optimizer[i] = make([]float32, len(parameters)-o.model.NumAverages())
		}
	}
	for _, slot := range state.optimizer {
		raw.Clear(slot)
	}
	tensors := optim.Tensors{Ends: l.ends}
	numTrainable := len(parameters) - o.model.NumAverages()
	loss, count := 0.0, 0
	firstStep := version * l.steps
	for t := firstStep; t < min(firstStep+l.steps, o.plan.Steps()); t++ {
		if err := o.loadBatch(r, t); err != nil {
			return err
		}
		if err := o.compute(r, t, state.parameters); err != nil {
			return err
		}
		if r.count == 0 {
			continue
		}
		loss, count = loss+r.loss, count+r.count
		kernel.Scale(1/float32(r.count), r.gradient)
		tensors.Update(l.optimizer, r.control, firstStep, t+1, 0, state.parameters[:numTrainable], state.optimizer, r.gradient[:numTrainable])
		tensors.Count(r.control, 0, numTrainable, 1, false)
		optim.UpdateAverages(state.parameters[numTrainable:], r.gradient[numTrainable:])
	}
	raw.Copy(r.gradient, parameters)
	kernel.Axpy(-1, state.parameters, r.gradient)
	kernel.Scale(float32(count), r.gradient)
	r.loss, r.count, r.control = loss, count, nil // The servers only average.
	return nil
}

// versions returns the last version of the job, or of this round of successive halving.
func (o *objective) versions() uint64 {
	if o.feed != nil {
		return o.feed.last()
	}
	if o.end > 0 {
		return o.end
	}
	return (o.plan.Steps() + o.perVersion() - 1) / o.perVersion()
}

// records returns the number of records that all replicas use between versions t and t+1.
func (o *objective) records(t uint64) int {
	count := 0
	for step := t * o.perVersion(); step < min((t+1)*o.perVersion(), o.plan.Steps()); step++ {
		count += o.plan.Count(step)
	}
	return count
}

// perVersion returns the number of data plan steps per version.
func (o *objective) perVersion() uint64 {
	if o.local == nil {
		return 1
	}
	return o.local.steps
}
