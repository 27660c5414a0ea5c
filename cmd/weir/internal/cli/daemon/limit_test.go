package daemon

import (
	"strings"
	"testing"
)

func TestEngineLimitIsParsedOrRejected(t *testing.T) {
	for _, test := range []struct {
		text   string
		millis uint32
		bytes  uint64
	}{
		{"", 0, 0},
		{"cpu=64,memory=256G,", 64000, 256 << 30},
		{"cpu=0.001, memory=1.5GB", 1, 1.5e9},
		{"memory=0", 0, 0},
	} {
		if limit, err := parseLimit(test.text); err != nil || limit.CpuMillis != test.millis || limit.MemoryBytes != test.bytes {
			t.Errorf("%q: got %v, %v", test.text, limit, err)
		}
	}
	for _, text := range []string{"=64", "cpu=0.0005", "cpu=500m", "cpu=NaN", "memory=0.5", "memory=", "memory=lots", "gpu=1"} {
		if limit, err := parseLimit(text); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%q: got %v, %v, want an error that quotes it", text, limit, err)
		}
	}
}
