package humanize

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

func TestSizesPluralsAndSuggestions(t *testing.T) {
	for _, c := range [][2]string{
		{Bytes(1023), "1023 B"},
		{Bytes(1536), "1.5 KiB"},
		{Bytes(2048 << 40), "2048.0 TiB"},
		{Plural(1, "copy", "copies"), "1 copy"},
		{Amount(0, "node"), "0 nodes"},
		{Suggest("wrokers", []string{"servers", "workers"}), ` (did you mean "workers"?)`},
		{Suggest("zzz", []string{"a", "b"}), " (available: a, b)"},
		{Closest("gpu", []string{"cpu", "gpus"}), "gpus"},
		{FirstClosest("gpu", []string{"cpu", "gpus"}), "cpu"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}

func TestListsAndShortenedText(t *testing.T) {
	for _, c := range [][2]string{
		{List(nil, "and"), ""},
		{List([]string{"a"}, "and"), "a"},
		{List([]string{"a", "b", "c"}, "or"), "a, b or c"},
		{Excerpt("aéb", 4), "aéb"},
		{Excerpt("aéb", 2), "a…"},
		{Truncate("aéb", 3), "aéb"},
		{Truncate("aébc", 3), "aé…"},
		{ThreeDigits(123456), "123000"},
		{ThreeDigits(0.00012345), "0.000123"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
