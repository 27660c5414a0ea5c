package bench

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// checkpointAftermath is how long after its commit a checkpoint may still cost CPU time, to release its memory.
const checkpointAftermath = time.Second

// cpuSample is the CPU time that a job had used when a training step was reported.
type cpuSample struct {
	step uint64
	time time.Time
	cpu  time.Duration
}

// measureCheckpoints trains for the job's duration with the default checkpoint settings.
func (t *transformerBench) measureCheckpoints(ctx context.Context, side transformerSide) error {
	prefix := "transformer/" + side.name() + "/checkpoints/"
	if !t.isSelected(prefix+"count") && !t.isSelected(prefix+"cpu") && !t.isSelected(prefix+"commit") {
		return nil
	}
	var samples []cpuSample
	var checkpoints []*weirv1.Checkpoint
	err := t.withWorkflow(ctx, side, func(api weirv1.ControlClient, request *weirv1.SubmitRunRequest) error {
		began := time.Now()
		_, err := submitAndWatch(ctx, api, request, func(update *weirv1.WatchRunResponse) bool {
			for _, step := range update.GetRun().GetSteps() {
				if c := step.GetCheckpoint(); c != nil && (checkpoints == nil || c.Version > checkpoints[len(checkpoints)-1].Version) {
					checkpoints = append(checkpoints, c)
				}
			}
			for _, progress := range update.GetProgress() {
				s := cpuSample{step: progress.GetVersion(), time: time.Now()}
				if s.step >= warmUpSteps && (samples == nil || s.step > samples[len(samples)-1].step) {
					for pid := range jobProcesses(os.Getpid()) {
						s.cpu += cpuTimeOf(pid)
					}
					samples = append(samples, s)
				}
			}
			return time.Since(began) >= t.job.Duration || update.GetRun().GetEndedAt() != nil
		})
		return err
	})
	if err != nil {
		return err
	}
	cost, total, err := checkpointCPU(samples, checkpoints)
	if err != nil {
		return err
	}
	t.addIfSelected(prefix+"count", "checkpoints", "one a minute", float64(len(checkpoints)), t.job.Duration.Minutes())
	t.addIfSelected(prefix+"cpu", "s", "1% of the job's CPU time", cost.Seconds(), total.Seconds()/100)
	var commits []float64
	for _, c := range checkpoints {
		if i := slices.IndexFunc(samples, func(s cpuSample) bool { return s.step >= c.Version }); i >= 0 {
			commits = append(commits, max(c.CommittedAt.AsTime().Sub(samples[i].time).Seconds(), 0))
		}
	}
	first, last := samples[0], samples[len(samples)-1]
	if commits != nil {
		t.addIfSelected(prefix+"commit", "s", "a training step", median(commits), last.time.Sub(first.time).Seconds()/float64(last.step-first.step))
	}
	return nil
}

// checkpointCPU returns the CPU time that is due to checkpoints, and the total CPU time of all samples. The cost of a
// checkpoint is the extra CPU time of the steps between its request and its commit, compared with the mean of the other
// steps. Unlike a profile, this includes page faults and garbage collection in all processes.
func checkpointCPU(samples []cpuSample, checkpoints []*weirv1.Checkpoint) (cost, total time.Duration, err error) {
	var plain, during cpuSample // sums
	for i := 1; i < len(samples); i++ {
		from, to, sum := samples[i-1], samples[i], &plain
		if to.cpu < from.cpu {
			return 0, 0, errors.New("a process was restarted during the training; run the benchmark on an idle machine")
		}
		if slices.ContainsFunc(checkpoints, func(c *weirv1.Checkpoint) bool {
			return to.step >= c.Version && from.time.Before(c.CommittedAt.AsTime().Add(checkpointAftermath))
		}) {
			sum = &during
		}
		sum.step = sum.step + to.step - from.step
		sum.cpu = sum.cpu + to.cpu - from.cpu
	}
	if plain.step == 0 {
		return 0, 0, errors.New("no training step was measured without a checkpoint; raise --duration, or use a larger --size")
	}
	return max(during.cpu-plain.cpu/time.Duration(plain.step)*time.Duration(during.step), 0), plain.cpu + during.cpu, nil
}
