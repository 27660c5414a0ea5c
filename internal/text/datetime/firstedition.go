package datetime

import "time"

// firstLayouts are the formats that ParseFirstEdition accepts, most common first. They belong to the first edition and must not
// change.
var firstLayouts = []string{time.RFC3339, time.DateTime, "2006-01-02 15:04", "2006/01/02 15:04", time.DateOnly, "2006-01-02T15:04:05"}

// ParseFirstEdition parses one of firstLayouts, keeping the wall-clock time as written.
func ParseFirstEdition(field string) (at time.Time, ok bool) {
	if at, ok := parseCommonLayout(field); ok {
		return at, true
	}
	for _, layout := range firstLayouts {
		if at, err := time.Parse(layout, field); err == nil {
			return at, true
		}
	}
	return time.Time{}, false
}

// parseCommonLayout is a fast path for "2006-01-02 15:04" with optional seconds, about ten times as fast as package time.
func parseCommonLayout(field string) (at time.Time, ok bool) {
	const pattern = "0000-00-00 00:00:00"
	if len(field) != len(pattern) && len(field) != len(pattern)-3 {
		return time.Time{}, false
	}
	for i := range len(field) {
		if isDigit := field[i] >= '0' && field[i] <= '9'; isDigit != (pattern[i] == '0') || (!isDigit && field[i] != pattern[i]) {
			return time.Time{}, false
		}
	}
	twoDigits := func(i int) int { return int(field[i]-'0')*10 + int(field[i+1]-'0') }
	year, month, day, hour, minute, second := twoDigits(0)*100+twoDigits(2), twoDigits(5), twoDigits(8), twoDigits(11), twoDigits(14), 0
	if len(field) == len(pattern) {
		second = twoDigits(17)
	}
	at = time.Date(year, time.Month(month), day, hour, minute, second, 0, time.UTC)
	// time.Date normalizes February 30 to March 2, so reject such fields.
	return at, hour < 24 && minute < 60 && second < 60 && at.Day() == day && at.Month() == time.Month(month)
}
