package cron

import (
	"fmt"
	"math/bits"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/humanize"
)

// Describe returns an English description of the schedule, such as "every day at 03:00", or "" if the schedule is too
// complex to describe briefly.
func (s Schedule) Describe() string {
	timeOfDay := s.describeClock()
	day := s.describeDay()
	switch {
	case timeOfDay == "" || day == "":
		return ""
	case strings.HasPrefix(timeOfDay, "at "):
		return day + " " + timeOfDay
	case day == everyDay:
		return timeOfDay
	}
	return timeOfDay + ", " + day
}

const (
	everyDay   = "every day"
	allHours   = 1<<24 - 1
	allMonths  = 1<<13 - 2
	allDays    = 1<<32 - 2
	allWeek    = 1<<7 - 1
	workingDay = 1<<6 - 2
	// maxListed is the maximum number of times or days that are listed individually.
	maxListed = 4
)

func (s Schedule) describeClock() string {
	if s.hours == allHours {
		switch step := stepOf(s.minutes, 60); {
		case step == 1:
			return "every minute"
		case step > 1:
			return fmt.Sprintf("every %d minutes", step)
		case s.minutes == 1:
			return "every hour"
		case bits.OnesCount64(s.minutes) == 1:
			return fmt.Sprintf("every hour, %d minutes past", bits.TrailingZeros64(s.minutes))
		}
		return ""
	}
	if bits.OnesCount64(s.minutes) > 1 || bits.OnesCount64(s.hours) > maxListed {
		return ""
	}
	var times []string
	for _, hour := range members(s.hours) {
		times = append(times, fmt.Sprintf("%02d:%02d", hour, bits.TrailingZeros64(s.minutes)))
	}
	return "at " + humanize.List(times, "and")
}

func (s Schedule) describeDay() string {
	switch {
	case s.eitherDay || s.months != allMonths:
		return ""
	case s.days == allDays && s.weekdays == allWeek:
		return everyDay
	case s.days == allDays && s.weekdays == workingDay:
		return "Monday to Friday"
	case s.days == allDays && bits.OnesCount64(s.weekdays) <= maxListed:
		var names []string
		for _, day := range members(s.weekdays) {
			names = append(names, time.Weekday(day).String())
		}
		return "every " + humanize.List(names, "and")
	case s.weekdays == allWeek && bits.OnesCount64(s.days) <= maxListed:
		var numbers []string
		for _, day := range members(s.days) {
			numbers = append(numbers, fmt.Sprint(day))
		}
		return "on day " + humanize.List(numbers, "and") + " of each month"
	}
	return ""
}

// stepOf returns n if set consists of the multiples of n below size and n divides size. Otherwise it returns 0.
func stepOf(set uint64, size int) int {
	count := bits.OnesCount64(set)
	if count < 2 || size%count != 0 {
		return 0
	}
	step := size / count
	for i := 0; i < size; i += step {
		if set&(1<<i) == 0 {
			return 0
		}
	}
	return step
}

func members(set uint64) (all []int) {
	for ; set != 0; set &= set - 1 {
		all = append(all, bits.TrailingZeros64(set))
	}
	return all
}
