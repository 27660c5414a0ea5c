package profile

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/timing"
)

// pipelineJob simulates a pipeline with one worker and node for each shard of each replica. Times are in seconds.
type pipelineJob struct {
	shards                 [][]float64 // the time of each stage
	replicas, microBatches int
	// Worker 0 is slower by the factor 1 + slowdown, and paused for pause in each step.
	slowdown, pause, transfer float64
}

// run returns the profile after a minute, and the reasons of the relief's changes.
func (j pipelineJob) run() (a *Analysis, events []string) {
	job := Job{Replicas: max(j.replicas, 1), Partitions: 8, Shards: len(j.shards), MicroBatches: j.microBatches, IsModelParallel: len(j.shards) > 1}
	var members []Member
	var timings []*weirv1.Timing
	busy, stage := make([][]float64, job.Replicas), uint32(0)
	for shard, stages := range j.shards {
		for replica := range job.Replicas {
			t, factor := &weirv1.Timing{Steps: 1, Units: 1, NetworkBytes: 1e6}, 1.0
			if len(members) == 0 {
				factor += j.slowdown
			}
			for i, seconds := range stages {
				t.Stages = append(t.Stages, &weirv1.StageTiming{Stage: stage + uint32(i), Shard: uint32(shard), Seconds: factor * seconds, Count: 1})
			}
			busy[replica], timings = append(busy[replica], (&sample{Timing: t}).stageSeconds()), append(timings, t)
			members = append(members, Member{Slot: Slot{Index: uint32(len(members))}, Node: fmt.Sprint("n", len(members)), Replicas: 1})
		}
		stage += uint32(len(stages))
	}
	span := 0.0
	for _, seconds := range busy[0] {
		span += seconds / float64(j.microBatches)
	}
	span += slices.Max(busy[0])*(1-1/float64(j.microBatches)) + j.pause
	now, relief := time.Unix(1e9, 0), Relief{}
	p, _ := Open(nil, now)
	for end := now.Add(time.Minute); now.Before(end); {
		now = now.Add(time.Duration((span + j.transfer) * float64(time.Second)))
		lags := make(map[uint32]float64)
		for i, m := range members {
			var spent phases
			spent[timing.Compute] = busy[i%job.Replicas][i/job.Replicas]
			if i == 0 {
				spent[timing.Paused] = j.pause
			}
			idle := span - spent.steady()
			spent[timing.WaitWorkers], spent[timing.WaitServers] = idle, j.transfer
			if i < job.Replicas { // Shard 0 pushes last.
				lags[m.Index] = span / 2
			} else {
				spent[timing.WaitWorkers], spent[timing.WaitServers] = idle/2, idle/2+j.transfer
			}
			timings[i].Seconds = spent[:]
			p.Add(m.Slot, m.Node, &weirv1.TimingReport{Timing: timings[i]}, now)
		}
		idle := phases{timing.WaitWorkers: span + j.transfer}
		server := &weirv1.Timing{Steps: 1, Units: 1, Seconds: idle[:]}
		p.Add(Slot{IsServer: true}, "n0", &weirv1.TimingReport{Timing: server, Lags: lags, Spread: span / 2}, now)
		if window := p.CloseWindow(job, now); window != nil {
			for _, change := range relief.Decide(window, members, now) {
				events = append(events, change.Reason)
			}
		}
	}
	return p.Recent(job), events
}

func TestPipelineVerdicts(t *testing.T) {
	even, heavy := [][]float64{{0.05}, {0.05}, {0.05}, {0.05}}, [][]float64{{0.04, 0.03, 0.03}, {0.01}, {0.02}}
	for _, c := range []struct {
		cause, text string
		job         pipelineJob
	}{
		{CauseUnevenStages, "Shard 0 (stages 0-2) computes 2.3 times", pipelineJob{shards: heavy, microBatches: 8}},
		{CauseUnevenStages, "as [0] [1] [2-4]", pipelineJob{shards: [][]float64{{0.03, 0.03, 0.01}, {0.01}, {0.01}}, replicas: 2, microBatches: 8}},
		{CauseUnevenStages, "divide stage 2 ", pipelineJob{shards: [][]float64{{0.01, 0.01}, {0.08}}, microBatches: 4}},
		{CausePipelineBubble, "idle 43% of the time", pipelineJob{shards: even, microBatches: 4}},
		{CausePipelineBubble, "raise 'micro_batches'", pipelineJob{shards: even, microBatches: 4, transfer: 0.03}},
		{CausePipelineBubble, "raise 'micro_batches'", pipelineJob{shards: heavy, microBatches: 1}},
		{CauseNone, "Workers compute 96%", pipelineJob{shards: even, microBatches: 64}},
		{CauseNone, "Workers compute", pipelineJob{shards: [][]float64{{0.01, 0.09}}, microBatches: 4}},
		{CauseNetwork, "the network takes", pipelineJob{shards: even, microBatches: 4, transfer: 0.5}},
		{CauseSlowWorker, "Worker 0 on n0 takes 3.0 times", pipelineJob{shards: heavy, replicas: 2, microBatches: 8, slowdown: 2}},
		{CauseSlowWorker, "Worker 0 on n0 is paused", pipelineJob{shards: even, microBatches: 8, pause: 0.2}},
	} {
		a, events := c.job.run()
		v := a.Verdict()
		t.Log(v.Text)
		if v.Cause != c.cause || !strings.Contains(strings.ToLower(v.Text), strings.ToLower(c.text)) {
			t.Errorf("want %s with %q, got %v", c.cause, c.text, v)
		}
		if (len(events) > 0) != (c.cause == CauseSlowWorker) {
			t.Errorf("%s: events %q", c.cause, events)
		}
	}
}

func TestShardsOfOneWorkerAreUnevenOnlyIfConcurrent(t *testing.T) {
	for want, spent := range map[string]phases{CauseNone: {timing.Compute: 10}, CauseUnevenStages: {timing.Compute: 9, timing.WaitWorkers: 0.25}} {
		p, _ := Open(nil, time.Time{})
		stages := []*weirv1.StageTiming{{Seconds: 1, Count: 1}, {Stage: 1, Shard: 1, Seconds: 9, Count: 1}}
		p.Add(Slot{}, "n", &weirv1.TimingReport{Timing: &weirv1.Timing{Steps: 1, Units: 2, Seconds: spent[:], Stages: stages}}, time.Time{})
		if v := p.Whole(Job{Replicas: 1, Shards: 2, MicroBatches: 4, IsModelParallel: true}).Verdict(); v.Cause != want {
			t.Errorf("want %s, got %v", want, v)
		}
	}
}

func TestStageTimesAreAveragedCheckedAndStored(t *testing.T) {
	p, _ := Open(nil, time.Time{})
	for worker, stages := range [][]*weirv1.StageTiming{
		{{Stage: 1, Shard: 1, Seconds: 6, Count: 2}, {Seconds: 1, Count: 2}},
		{{Stage: 1, Shard: 1, Seconds: 2, Count: 2}},
		{{Stage: math.MaxUint32, Count: 1}, {Shard: 1 << 20, Count: 1}, {Seconds: math.NaN(), Count: 1}, {Seconds: -1, Count: 1}, {Seconds: 1}},
	} {
		report := &weirv1.TimingReport{Timing: &weirv1.Timing{Steps: 2, Units: 2, Seconds: []float64{timing.Compute: 7}, Stages: stages}}
		p.Add(Slot{Index: uint32(worker)}, "n", report, time.Time{})
	}
	content, _ := p.Encode()
	stored, err := Open(content, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	for shards := range 4 { // The reports need not match the settings.
		var got string
		for _, s := range stored.Whole(Job{Replicas: 1, Shards: shards}).Response().Stages {
			got += fmt.Sprintln(s.Stage, s.Shard, s.SecondsPerStep)
		}
		if want := "0 0 0.5\n1 1 2\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
