package gateway

import (
	"testing"
	"time"
)

func TestRetriesShareOneWaitForCapacity(t *testing.T) {
	demand := overflowDemand{shortages: make(map[uint64]shortage)}
	for _, c := range []struct{ memory, second, want uint64 }{
		{memory: 1, second: 0, want: 0},
		{memory: 1, second: 4, want: 4},
		{memory: 2, second: 5, want: 0}, // another version
		{memory: 1, second: 8, want: 8},
		{memory: 1, second: 60, want: 0}, // a new shortage
	} {
		if got := demand.lack(c.memory, time.Unix(int64(c.second), 0)); got != time.Duration(c.want)*time.Second {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
