package stopwatch

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/timing"
)

func wantSeconds(t *testing.T, got *weirv1.TimingReport, want map[timing.Phase]float64) {
	t.Helper()
	for p := range timing.NumPhases {
		if got.Timing.Seconds[p] != want[p] {
			t.Errorf("%v: %v s, want %v", p, got.Timing.Seconds[p], want[p])
		}
	}
}

func TestEveryMomentHasOnePhase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMeter(timing.Other)
		m.Begin(timing.Compute)
		time.Sleep(9 * time.Second)
		m.Step(1, 2)
		m.Begin(timing.Send) // It is hidden behind the computation.
		time.Sleep(4 * time.Second)
		m.Begin(timing.Send)
		m.End(timing.Compute)
		m.Shift(timing.Compute, timing.Data, time.Second)
		time.Sleep(time.Second)
		m.End(timing.Send)
		time.Sleep(time.Second)
		m.End(timing.Send)
		time.Sleep(5 * time.Second)
		m.Step(2, 2)
		m.CountSent(10, true)
		m.CountReceived(7, false)
		r := m.Take()
		wantSeconds(t, r, map[timing.Phase]float64{timing.Start: 9, timing.Compute: 3, timing.Data: 1, timing.Send: 2, timing.Other: 5})
		if s := r.Timing; s.Steps != 1 || s.Units != 2 || s.SentBytes != 10 || s.ReceivedBytes != 7 || s.NetworkBytes != 7 {
			t.Errorf("counts: %v", s)
		}
		if step := r.Traced[0]; step.Version != 2 || !reflect.DeepEqual(step.Micros, []uint64{1e6, 3e6, 2e6, 5e6}) {
			t.Errorf("trace: %v", step)
		}
		wantSeconds(t, m.Take(), nil)
	})
}

func TestStageTimesAreSummedAfterStart(t *testing.T) {
	(*Meter)(nil).AddStage(0, 0, time.Second)
	m := NewMeter(timing.Other)
	m.AddStage(0, 0, time.Hour)
	m.Step(1, 1)
	m.AddStage(1, 2, time.Second)
	m.AddStage(0, 1, 4*time.Second)
	m.AddStage(1, 2, 2*time.Second)
	want := &weirv1.Timing{Stages: []*weirv1.StageTiming{{Stage: 1, Seconds: 4, Count: 1}, {Stage: 2, Shard: 1, Seconds: 3, Count: 2}}}
	if got := m.Take().Timing.Stages; !proto.Equal(&weirv1.Timing{Stages: got}, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := m.Take().Timing.Stages; got != nil {
		t.Errorf("the next report has %v", got)
	}
}

func TestPauseIsTakenFromThePhaseThatItInterrupts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer lastBeat.Store(nil)
		m := NewMeter(timing.Other)
		m.Step(1, 1)
		m.Begin(timing.WaitServers)
		time.Sleep(time.Second - pauseAfter)
		lastBeat.Store(&pauses{at: time.Now()})
		time.Sleep(3*time.Second + pauseAfter) // No heartbeat has noticed it yet.
		m.End(timing.WaitServers)
		wantSeconds(t, m.Take(), map[timing.Phase]float64{timing.WaitServers: 1, timing.Paused: 3})
	})
}

func TestProcessesOfDifferentRatesTraceTheSameSteps(t *testing.T) {
	traced := make(map[uint64]int)
	for _, perReport := range []uint64{900, 1100} {
		m := NewMeter(timing.Other)
		for version := uint64(1); version < 20_000; version++ {
			m.Step(version, 1)
			if version%perReport == 0 {
				for _, step := range m.Take().Traced {
					traced[step.Version]++
				}
			}
		}
	}
	if traced[16385] != 2 || len(traced) > 100 {
		t.Errorf("traced steps: %v", traced)
	}
}
