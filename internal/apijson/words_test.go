package apijson

import (
	"testing"
	"time"
)

func TestDurationsAreSaidInTwoUnits(t *testing.T) {
	for d, want := range map[time.Duration]string{
		-time.Second: "0 ms", 20 * time.Millisecond: "20 ms", 4 * time.Second: "4 s", 4200 * time.Millisecond: "4.2 s", 42 * time.Second: "42 s",
		time.Minute: "1 min", 90 * time.Second: "1 min 30 s", 2*time.Hour + 5*time.Minute + time.Second: "2 h 5 min", 73 * time.Hour: "3 days 1 h",
	} {
		if got := Duration(d); got != want {
			t.Errorf("%v: %s, want %s", d, got, want)
		}
	}
}

func TestLargeNumbersAreReadable(t *testing.T) {
	for n, want := range map[int]string{7: "7", 1234: "1,234", 123456: "123,456", 1234567: "1,234,567", -123456: "-123,456"} {
		if got := Count(n); got != want {
			t.Errorf("%d: %s", n, got)
		}
	}
}
