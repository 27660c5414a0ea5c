package process

import (
	"slices"
	"testing"
	"time"
)

func TestCPUTimeIsChargedOnce(t *testing.T) {
	for name, test := range map[string]struct{ readings, want []float64 }{
		"steady":                      {[]float64{1, 2, 4}, []float64{1, 1, 2}},
		"a child is missed in a read": {[]float64{100, 1, 102}, []float64{100, 2}},
		"a child is orphaned":         {[]float64{100, 1, 2, 3}, []float64{100, 0, 1}},
	} {
		var got []float64
		r := usageReporter{observe: func(u Usage) { got = append(got, u.CPUSeconds) }}
		for i, reading := range test.readings {
			r.sample(1, reading, 0, time.Unix(int64(i), 0))
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: reported %v, want %v", name, got, test.want)
		}
	}
}
