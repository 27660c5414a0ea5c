package clock

import (
	"slices"
	"testing"
	"time"
)

func TestHistory(t *testing.T) {
	const retention = 30 * day
	type phase struct{ jump, thenRun time.Duration }
	for name, c := range map[string]struct {
		phases   []phase
		lag      time.Duration
		isBehind bool
	}{
		"a restart":                          {phases: []phase{{10 * time.Minute, 0}}},
		"a gap does not count for a day":     {phases: []phase{{40 * day, 23 * time.Hour}}, lag: 40 * day},
		"and then counts":                    {phases: []phase{{40 * day, day}}},
		"nightly sleeps do not add up":       {phases: slices.Repeat([]phase{{16 * time.Hour, 8 * time.Hour}}, 50), lag: 16 * time.Hour},
		"ahead, and corrected":               {phases: []phase{{40 * day, time.Minute}, {-40 * day, 0}}},
		"ahead, and partly corrected":        {phases: []phase{{40 * day, 0}, {-5 * day, time.Hour}}, lag: 35 * day},
		"behind":                             {phases: []phase{{-40 * day, 23 * time.Hour}}, isBehind: true},
		"behind after a sleep":               {phases: []phase{{day, 3 * time.Hour}, {-time.Hour, 0}}, lag: day, isBehind: true},
		"a late correction counts in a day":  {phases: []phase{{40 * day, 2 * day}, {-40 * day, day}}},
		"backdated data keeps its retention": {phases: []phase{{-40 * day, time.Hour}, {40 * day, retention - day}}, lag: 40 * day},
		"but no longer":                      {phases: []phase{{-40 * day, time.Hour}, {40 * day, retention}}},
		"behind a second time":               {phases: []phase{{-day, 0}, {day, time.Hour}, {-day, 0}}, lag: day, isBehind: true},
	} {
		var h history
		h.observe(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC), retention)
		for _, p := range c.phases {
			h.observe(h.Seen.Add(p.jump), retention)
			for range p.thenRun / time.Minute {
				h.observe(h.Seen.Add(time.Minute), retention)
			}
		}
		if lag, _ := h.lag(); lag != c.lag || (h.Setback != nil) != c.isBehind {
			t.Errorf("%s: lag %v and setback %v, want %v and %v", name, lag, h.Setback, c.lag, c.isBehind)
		}
		if warning := h.warning(); (warning != "") != (c.lag > 0 || c.isBehind) {
			t.Errorf("%s: warning %q", name, warning)
		}
	}
}
