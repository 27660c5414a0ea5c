package spike

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// stepsOf returns the steps of the spikes among the losses of the steps 1, 2 and so on. NaN stands for a skipped step.
func stepsOf(losses []float64, batch int, observes func(step int) bool) (steps []uint64) {
	var d Detector
	for i, loss := range losses {
		var found []Spike
		step := uint64(i + 1)
		switch {
		case observes != nil && !observes(i+1):
		case math.IsNaN(loss):
			found = d.Skip(step)
		default:
			found = d.Observe(step, loss, batch)
		}
		for _, s := range found {
			steps = append(steps, s.Step)
		}
	}
	return steps
}

// falling returns 2,000 losses that fall from 10 to 2, with 3% noise.
func falling() []float64 {
	random, losses := rand.New(rand.NewPCG(1, 2)), make([]float64, 2000)
	for i := range losses {
		losses[i] = (2 + 8*math.Exp(-float64(i)/50)) * (1 + 0.03*random.NormFloat64())
	}
	return losses
}

func TestEachSpikeIsFoundOnce(t *testing.T) {
	nan := math.NaN()
	for name, test := range map[string]struct {
		planted map[int]float64
		want    []uint64
	}{
		"none":          {},
		"first step":    {map[int]float64{1: 500}, []uint64{1}},
		"slow recovery": {map[int]float64{900: 4, 901: 9, 902: 6, 910: 4, 918: 4}, []uint64{900}},
		"two":           {map[int]float64{900: 1e9, 920: 4}, []uint64{900, 920}},
		"small rise":    {map[int]float64{900: 2.5}, nil},
		"skipped":       {map[int]float64{3: nan, 4: nan, 6: nan, 900: nan}, []uint64{3, 6, 900}},
	} {
		losses := falling()
		for step, loss := range test.planted {
			losses[step-1] = loss
		}
		if got := stepsOf(losses, 128, nil); !slices.Equal(got, test.want) {
			t.Errorf("%s: spikes at %v, want %v", name, got, test.want)
		}
	}
}

func TestHardRecordsOfSmallBatchesAreNoSpikes(t *testing.T) {
	random, losses := rand.New(rand.NewPCG(3, 4)), make([]float64, 100_000)
	for i := range losses {
		losses[i] = 0.7 * math.Exp(-float64(min(i, 600))/100) * random.ExpFloat64()
		if i > 100 && random.IntN(200) == 0 {
			losses[i] += 4 * random.Float64()
		}
	}
	losses[50_000] = 100
	if got := stepsOf(losses, 4, nil); !slices.Equal(got, []uint64{50_001}) {
		t.Errorf("spikes at %v, want only 50001", got)
	}
}

func TestBothEndsOfASeriesRestoreTheDetector(t *testing.T) {
	losses := falling()
	losses[1494], losses[1501], losses[1519], losses[1599] = 9, 9, 3.6, 2.8
	got := stepsOf(losses, 128, func(step int) bool { return step <= FirstSteps || step > 1500-LastSteps })
	if want := stepsOf(losses, 128, nil); !slices.Equal(got, want) || !slices.Equal(want, []uint64{1495, 1520}) {
		t.Errorf("spikes at %v, and with all steps at %v", got, want)
	}
}
