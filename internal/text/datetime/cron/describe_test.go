package cron

import "testing"

func TestDescribe(t *testing.T) {
	for text, want := range map[string]string{
		"0 3 * * *":         "every day at 03:00",
		"30 6,18 * * 1-5":   "Monday to Friday at 06:30 and 18:30",
		"0 0 * * 0":         "every Sunday at 00:00",
		"0 0 * * 7":         "every Sunday at 00:00",
		"@monthly":          "on day 1 of each month at 00:00",
		"*/10 * * * *":      "every 10 minutes",
		"* * * * *":         "every minute",
		"@hourly":           "every hour",
		"15 * * * mon,thu":  "every hour, 15 minutes past, every Monday and Thursday",
		"0 3 1 1 *":         "", // The expression is shorter than a description.
		"0 3 13 * 5":        "",
		"1,2,3 * * * *":     "",
		"0 1,2,3,4,5 * * *": "",
	} {
		s, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Describe(); got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}
