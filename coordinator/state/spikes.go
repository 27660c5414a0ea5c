package state

import (
	"errors"
	"fmt"
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/run/notify"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/workflow"
)

// The losses of a stream's segments are committed with the first checkpoint that has them. A loss spike is therefore
// known before any deployment can load a checkpoint that depends on it (SG10).

const (
	// A loss is compared with between minBaseline and maxBaseline predecessors.
	minBaseline, maxBaseline = 5, 20
	// A spike exceeds the median by spikeDeviations median absolute deviations, which are about six standard deviations,
	// and by the fraction spikeRatio.
	spikeDeviations, spikeRatio = 9, 0.2
	// maxSpikes limits Stream.spikes.
	maxSpikes = 100
)

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// isSpike reports whether a loss is far above its predecessors, and returns their median. The loss of a small segment
// is noisier than theirs, so it must be higher.
func isSpike(loss *weirv1.SegmentLoss, predecessors []*weirv1.SegmentLoss) (usual float64, ok bool) {
	if len(predecessors) < minBaseline {
		return 0, false
	}
	values, steps := make([]float64, len(predecessors)), make([]float64, len(predecessors))
	for i, p := range predecessors {
		values[i], steps[i] = p.Loss, float64(p.Steps)
	}
	usual = median(values)
	for i := range values {
		values[i] = math.Abs(values[i] - usual)
	}
	noise := math.Sqrt(max(median(steps)/float64(max(loss.Steps, 1)), 1))
	return usual, loss.Loss-usual > noise*max(spikeDeviations*median(values), spikeRatio*math.Abs(usual))
}

// recordLosses adds the losses that accompany a checkpoint to the step's stream. Of consecutive spikes, the first is
// notified.
func (c change) recordLosses(run *weirv1.Run, step *weirv1.Step, report *weirv1.SegmentLosses) {
	s := step.Stream
	if s == nil || report == nil || !c.Has(RuleStreamAccounts) {
		return
	}
	s.ScoredVersion = max(s.ScoredVersion, report.ScoredVersion)
	for _, loss := range report.Losses {
		previous := lastOf(s.Losses)
		if loss.FirstSegment <= previous.GetLastSegment() {
			continue
		}
		usual, ok := isSpike(loss, s.Losses)
		if s.Losses = keepLast(append(s.Losses, loss), maxBaseline); !ok {
			continue
		}
		continues := len(s.Spikes) > 0 && lastOf(s.Spikes).LastSegment == previous.LastSegment
		s.Spikes = append(s.Spikes, &weirv1.SegmentLoss{FirstSegment: loss.FirstSegment, LastSegment: loss.LastSegment, Version: loss.Version, Loss: loss.Loss, Usual: usual})
		if len(s.Spikes) > maxSpikes { // A deployment that holds must not advance when a spike is forgotten.
			s.Spikes[1].Version, s.Spikes = s.Spikes[0].Version, s.Spikes[1:]
		}
		text := c.phrase(wording.SegmentLoss, loss.FirstSegment, fmt.Sprintf("%.3g", loss.Loss), fmt.Sprintf("%.3g", usual))
		c.emitStep(run, step, c.phrase(wording.LossSpike, step.Name)+text)
		if !continues {
			cause := fmt.Sprintf("%s; if its data is wrong, run 'weir run retry %d --without %d'", c.plain(text), run.Number, loss.FirstSegment)
			n := runNotification(run, notify.LossSpike, "has a loss spike in step "+step.Name, cause)
			n.Step = step.Name
			c.enqueue(c.rootRun(run).GetNotify(), n)
		}
	}
}

func lastOf(losses []*weirv1.SegmentLoss) *weirv1.SegmentLoss {
	if len(losses) == 0 {
		return nil
	}
	return losses[len(losses)-1]
}

// forgetLosses removes the losses that a stream will measure again after it has returned to a version.
func forgetLosses(s *weirv1.Stream, version uint64) {
	isLater := func(loss *weirv1.SegmentLoss) bool { return loss.Version >= version }
	s.Losses, s.Spikes, s.ScoredVersion = slices.DeleteFunc(s.Losses, isLater), slices.DeleteFunc(s.Spikes, isLater), min(s.ScoredVersion, version)
}

// AcceptSpikes returns DeployConfig.AcceptedSegment for a deployment that starts to follow a training job now.
func (m *Machine) AcceptSpikes(trainingID string) (uint64, error) {
	run, step, err := m.findTraining(trainingID)
	if err != nil || !workflow.MayReadStream(run, step) {
		return 0, errors.New("hold_on_spike: it applies only to a training job that reads a stream; remove the setting")
	}
	return lastOf(step.Stream.GetSpikes()).GetLastSegment(), m.CheckFeature("hold_on_spike", RuleStreamAccounts, edition.SegmentLosses)
}

// StreamOf returns the stream of a training job, or nil. The caller must not modify it.
func (m *Machine) StreamOf(trainingID string) *weirv1.Stream {
	_, step, _ := m.findTraining(trainingID) // A missing step has no stream.
	return step.GetStream()
}

// holdLimit returns the newest version that a deployment with these settings may load from the job that it follows, and
// the spike that it holds for, if any.
func (m *Machine) holdLimit(config *workflow.DeployConfig) (version uint64, spike *weirv1.SegmentLoss) {
	s := m.StreamOf(config.Training)
	if !config.HoldOnSpike || s == nil {
		return math.MaxUint64, nil
	}
	if i := slices.IndexFunc(s.Spikes, func(spike *weirv1.SegmentLoss) bool { return spike.LastSegment > config.AcceptedSegment }); i >= 0 {
		return s.Spikes[i].Version, s.Spikes[i]
	}
	return s.ScoredVersion, nil
}

// HoldReason explains why a deployment loads no further checkpoints of the job that it follows, or returns "".
func (m *Machine) HoldReason(d *weirv1.Deployment) string {
	config, ok := followedConfig(d)
	if _, spike := m.holdLimit(&config); ok && spike != nil {
		run, _, _ := m.findTraining(config.Training) // It has a stream.
		command, spikes := fmt.Sprint("weir run retry ", run.Number), m.StreamOf(config.Training).Spikes
		for _, later := range spikes[slices.Index(spikes, spike):] {
			command += fmt.Sprint(" --without ", later.FirstSegment)
		}
		return fmt.Sprintf("It holds this checkpoint because of a loss spike in segment %d; remove the data with '%s', or deploy again to accept it.",
			spike.FirstSegment, command)
	}
	return ""
}
