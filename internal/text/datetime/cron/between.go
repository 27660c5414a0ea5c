package cron

import (
	"slices"
	"time"
)

// Between returns the firing times in (after, through], in order. Its cost is proportional to the number of days and
// times in the range, whereas each call of Next examines up to a whole day.
func (s Schedule) Between(after, through time.Time, zone *time.Location) (times []time.Time) {
	// A transition at midnight can move a time to a neighboring date.
	year, month, day := after.In(zone).Date()
	end := through.Add(48 * time.Hour)
	for date := time.Date(year, month, day-1, 0, 0, 0, 0, time.UTC); date.Before(end); date = date.AddDate(0, 0, 1) {
		if !s.onDay(date) {
			continue
		}
		for hour := range 24 {
			for minute := 0; minute < 60 && s.hours&(1<<hour) != 0; minute++ {
				if s.minutes&(1<<minute) == 0 {
					continue
				}
				for _, t := range s.instants(date.Add(time.Duration(hour)*time.Hour+time.Duration(minute)*time.Minute), zone) {
					if t.After(after) && !t.After(through) {
						times = append(times, t)
					}
				}
			}
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	return slices.CompactFunc(times, time.Time.Equal) // All skipped times fire at the transition.
}

// Instant returns when a schedule with fixed hours fires for a wall-clock time, which is passed as if it were UTC.
func Instant(clock time.Time, zone *time.Location) time.Time {
	return Schedule{}.instants(clock, zone)[0]
}
