package profile

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/model"
)

const (
	// maxStages bounds the stage numbers that a process can report.
	maxStages = 4096
	// A split is uneven if the slowest shard takes unevenShards times the mean, and balanced shards would save minCutGain
	// of the schedule. Another cut is advised if it saves at least minCutGain.
	unevenShards, minCutGain = 1.2, 0.05
	// A worker runs shards concurrently if its stage times add up to more than minOverlap times its phase Compute.
	minOverlap = 1.05
)

// addStages adds stage times to the times in sum, which stay sorted by stage. It ignores invalid times.
func addStages(sum *weirv1.Timing, stages []*weirv1.StageTiming) {
	for _, s := range stages {
		if isValid := s.Stage < maxStages && s.Shard < model.MaxShards && s.Count > 0 && s.Seconds >= 0 && s.Seconds < math.MaxUint32; !isValid {
			continue
		}
		i, found := slices.BinarySearchFunc(sum.Stages, s, func(a, b *weirv1.StageTiming) int { return cmp.Compare(a.Stage, b.Stage) })
		if !found {
			sum.Stages = slices.Insert(sum.Stages, i, &weirv1.StageTiming{Stage: s.Stage})
		}
		t := sum.Stages[i]
		t.Shard = s.Shard
		t.Seconds = t.Seconds + s.Seconds
		t.Count = t.Count + s.Count
	}
}

func sumStages(workers []*sample) []*weirv1.StageTiming {
	sum := &weirv1.Timing{}
	for _, w := range workers {
		addStages(sum, w.Stages)
	}
	return sum.Stages
}

// meanSeconds returns the time of a stage for one replica's step.
func meanSeconds(s *weirv1.StageTiming) float64 { return ratio(s.Seconds, float64(s.Count)) }

func (s *sample) stageSeconds() (seconds float64) {
	for _, stage := range s.Stages {
		seconds += stage.Seconds
	}
	return seconds
}

// isPipeline reports whether the job has several shards and stage times.
func (a *Analysis) isPipeline() bool { return a.job.Shards > 1 && len(a.stages) > 0 }

// usualShardWork is usualWork for the workers of a pipeline. It compares each stage only with the same stage on other workers.
func (a *Analysis) usualShardWork() func(*sample) (own, pace float64) {
	byStage := make(map[uint32][]*weirv1.StageTiming)
	for _, w := range a.workers {
		for _, s := range w.Stages {
			byStage[s.Stage] = append(byStage[s.Stage], s)
		}
	}
	usual := make(map[uint32]float64, len(byStage))
	for stage, all := range byStage {
		usual[stage] = median(all, meanSeconds)
	}
	stalled := median(a.workers, func(w *sample) float64 { return w.share(timing.Paused, timing.Data) })
	return func(w *sample) (own, pace float64) {
		var expected float64
		for _, s := range w.Stages {
			expected += usual[s.Stage] * float64(s.Count)
		}
		own = stalled + w.share(gradientPhases...)*cmp.Or(ratio(expected, w.stageSeconds()), 1)
		return own, ratio(own*w.seconds, float64(w.Units))
	}
}

// cut divides the stages of a pipeline into shards.
type cut [][]*weirv1.StageTiming

// seconds returns the time of each shard.
func (c cut) seconds() []float64 {
	seconds := make([]float64, len(c))
	for i, shard := range c {
		for _, s := range shard {
			seconds[i] += meanSeconds(s)
		}
	}
	return seconds
}

// bestCut cuts the stages into the given number of shards, minimizing the time of the slowest shard. limit is the time of
// the slowest shard in a known cut.
func bestCut(stages []*weirv1.StageTiming, shards int, limit float64) cut {
	fill := func(limit float64) (c cut) {
		first, sum := 0, 0.0
		for i, s := range stages {
			if i > first && (sum+meanSeconds(s) > limit || len(stages)-i == shards-1-len(c)) {
				c, first, sum = append(c, stages[first:i]), i, 0
			}
			sum += meanSeconds(s)
		}
		return append(c, stages[first:])
	}
	low := 0.0
	for range 20 { // Bisect to a millionth.
		if middle := (low + limit) / 2; len(fill(middle)) > shards {
			low = middle
		} else {
			limit = middle
		}
	}
	return fill(limit)
}

// stageRange returns the numbers of consecutive stages, such as "2" or "0-3".
func stageRange(stages []*weirv1.StageTiming) string {
	if len(stages) == 1 {
		return fmt.Sprint(stages[0].Stage)
	}
	return fmt.Sprintf("%d-%d", stages[0].Stage, stages[len(stages)-1].Stage)
}

// schedule models a training step of a pipeline from the times of its shards (TM10).
type schedule struct {
	cut cut
	// longest and mean summarize the shards' seconds for one replica's step. slowest is the shard that takes longest.
	longest, mean float64
	slowest       int
	microBatches  float64
	// span is the fraction of the time from the first forward pass to the last backward pass. idle is the fraction of the
	// time that the average shard spends idle within that span, and leastIdle is the same for the slowest shard.
	span, idle, leastIdle float64
}

// seconds returns the length of the schedule, given the time of the slowest shard.
func (s *schedule) seconds(longest float64) float64 {
	return (s.mean*float64(len(s.cut)) + (s.microBatches-1)*longest) / s.microBatches
}

// newSchedule returns the zero value unless every shard of a pipeline has reported its stages.
func (a *Analysis) newSchedule() (s schedule) {
	for i, stage := range a.stages {
		if int(stage.Shard) == len(s.cut) {
			s.cut = append(s.cut, nil)
		}
		if int(stage.Stage) != i || int(stage.Shard) != len(s.cut)-1 {
			return schedule{}
		}
		s.cut[stage.Shard] = append(s.cut[stage.Shard], stage)
		s.mean += ratio(meanSeconds(stage), float64(a.job.Shards))
	}
	if !a.isPipeline() || len(s.cut) != a.job.Shards || s.mean == 0 {
		return schedule{}
	}
	seconds, busiest := s.cut.seconds(), 0.0
	s.longest = slices.Max(seconds)
	s.microBatches = float64(max(a.job.MicroBatches, 1))
	s.slowest = slices.Index(seconds, s.longest)
	for _, w := range a.workers {
		busiest = max(busiest, w.share(gradientPhases...))
	}
	// The busiest worker gives the scale, because a worker may compute several replicas in turn.
	s.span = min(busiest*s.seconds(s.longest)/s.longest, 1)
	s.idle = s.span * (1 - s.mean/s.seconds(s.longest))
	s.leastIdle = s.span - busiest
	return s
}

// unscheduledWait returns the fraction of the time in which workers wait for each other, except as a pipeline's schedule requires.
func (a *Analysis) unscheduledWait() float64 {
	return max(mean(a.workers, timing.WaitWorkers)-a.schedule.idle, 0)
}

// pipeline explains the idle time in the schedule of a pipeline.
func (a *Analysis) pipeline() finding {
	s := &a.schedule
	if s.span == 0 {
		return finding{}
	}
	f, seconds := finding{cost: s.idle}, s.seconds(s.longest)
	// If shards take turns in one process, the process has no idle time. If they run concurrently, their idle time is
	// hidden in the worker's Compute phase.
	if !slices.ContainsFunc(a.workers, func(w *sample) bool { return w.stageSeconds() > minOverlap*w.seconds*w.share(gradientPhases...) }) {
		f.cost = min(f.cost, mean(a.workers, timing.WaitWorkers))
	}
	if s.longest < unevenShards*s.mean || s.seconds(s.mean) > (1-minCutGain)*seconds {
		f.cause = CausePipelineBubble
		f.remedy = "raise 'micro_batches', which changes the result"
		f.problem = fmt.Sprintf("the %d shards are idle %s of the time while the pipeline fills and drains", len(s.cut), percent(f.cost))
		return f
	}
	stages, noun := s.cut[s.slowest], "stages"
	if len(stages) == 1 {
		noun = "stage"
	}
	f.cause, f.remedy = CauseUnevenStages, a.cutRemedy()
	f.problem = fmt.Sprintf("shard %d (%s %s) computes %.1f times as long as the mean of the shards", s.slowest, noun, stageRange(stages), s.longest/s.mean)
	return f
}

// cutRemedy names a better cut, or else the stage that prevents one.
func (a *Analysis) cutRemedy() string {
	s := &a.schedule
	best := bestCut(a.stages, len(s.cut), s.longest)
	gain := 1 - s.seconds(slices.Max(best.seconds()))/s.seconds(s.longest)
	if gain < minCutGain {
		slowest := slices.MaxFunc(s.cut[s.slowest], func(a, b *weirv1.StageTiming) int { return cmp.Compare(meanSeconds(a), meanSeconds(b)) })
		return fmt.Sprintf("no other cut is notably faster, so divide stage %d into smaller stages in 'pipeline_stages'", slowest.Stage)
	}
	var groups []string
	for _, shard := range best {
		groups = append(groups, "["+stageRange(shard)+"]")
	}
	return fmt.Sprintf("group the stages as %s, and return these %d from 'pipeline_stages', each with parameters, for about %.1f times the speed",
		strings.Join(groups, " "), len(best), 1/(1-gain*s.span))
}
