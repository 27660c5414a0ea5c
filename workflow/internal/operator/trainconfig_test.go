package operator

import (
	"testing"
)

func TestVersionsOfFraction(t *testing.T) {
	for _, test := range []struct {
		records, validateEvery int
		want                   [3]uint64 // a ninth, a third, all
	}{
		{90, 0, [3]uint64{10, 30, 90}},
		{100, 0, [3]uint64{12, 34, 100}},
		{2, 0, [3]uint64{1, 1, 2}},
		{100, 10, [3]uint64{20, 40, 100}},
		{100, 60, [3]uint64{60, 60, 100}},
		{100, 500, [3]uint64{100, 100, 100}},
	} {
		config := &TrainConfig{Replicas: 1, Batch: 1, Epochs: 1, ValidateEvery: test.validateEvery}
		config.Data.Records = test.records
		if test.validateEvery > 0 {
			config.Validation = &config.Data
		}
		for i, fraction := range []uint32{9, 3, 0} {
			if got := config.VersionsOf(fraction); got != test.want[i] {
				t.Errorf("%d versions, scored every %d: got %d for the fraction %d, want %d", test.records, test.validateEvery, got, fraction, test.want[i])
			}
		}
	}
}
