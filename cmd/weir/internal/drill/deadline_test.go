package drill

import (
	"testing"
	"time"
)

func TestTimeLimit(t *testing.T) {
	for _, c := range []struct {
		plan         string
		repeat, want time.Duration
	}{
		{"faults: [{at: ps/0@1}]", 0, 24*time.Hour + 5*time.Second},
		{"timeout: 1m\nfaults: [{at: ps/0@1, kind: stop, for: 20s}]", 10 * time.Minute, 11*time.Minute + 25*time.Second},
		{"timeout: 1m\nrandom: {faults: 10, for: 2s, every: 60s}\nexpect: {next_step: 10s}", 0, time.Minute + 720*time.Second},
		{"random: {faults: 10000, every: 10000h}", 0, 1 << 42 * time.Millisecond},
	} {
		plan, err := Read("plan.yaml", planHeader+c.plan)
		if err != nil {
			t.Fatal(err)
		}
		if got := plan.TimeLimit(c.repeat); got != c.want {
			t.Errorf("%s, repeated for %v: got %v, want %v", c.plan, c.repeat, got, c.want)
		}
	}
}
