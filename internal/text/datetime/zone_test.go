package datetime

import (
	"strings"
	"testing"
	"time"
)

func TestZoneAffectsOnlyInstants(t *testing.T) {
	for _, c := range []struct{ text, zone, want string }{
		{"2026-03-20T10:00:00+09:00", "", "01:00"},
		{"2026-03-20T01:00:00Z", "UTC", "01:00"},
		{"2026-03-20T01:00:00Z", "Asia/Tokyo", "10:00"},
		{"2026-07-20T01:00:00Z", "Europe/Berlin", "03:00"},
		{"2026-01-20T01:00:00Z", "Europe/Berlin", "02:00"},
		{"1773968400", "Asia/Tokyo", "10:00"},
		{"2026-03-20 10:00", "Asia/Tokyo", "10:00"},
		{"2026-03-20", "America/New_York", "00:00"},
	} {
		zone, err := Zone(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		at, err := Parse(c.text, Plain)
		if got := at.In(zone).Format("15:04"); err != nil || got != c.want {
			t.Errorf("%s in %q is %s, %v; want %s", c.text, c.zone, got, err, c.want)
		}
	}
}

func TestZoneUsesEmbeddedDatabase(t *testing.T) {
	t.Setenv("ZONEINFO", t.TempDir())
	if zone, err := Zone("America/Argentina/Ushuaia"); err != nil || zone.String() != "America/Argentina/Ushuaia" {
		t.Errorf("got %v, %v", zone, err)
	}
	for name, want := range map[string]string{
		"Local": "Europe/Berlin", "CEST": "Europe/Berlin", "Europe/": "Europe/Berlin", "../etc/passwd": "Europe/Berlin",
		"tokyo": "Asia/Tokyo", "New York": "America/New_York", "europe/paris": "Europe/Paris",
	} {
		if _, err := Zone(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("zone %q: %v", name, err)
		}
	}
}

func TestInstantAndClockConversions(t *testing.T) {
	tokyo, err := Zone("Asia/Tokyo")
	if err != nil {
		t.Fatal(err)
	}
	at := time.Date(2026, 3, 20, 10, 0, 0, 0, tokyo)
	if hour := instantOf(at).In(time.UTC).Hour(); hour != 1 {
		t.Errorf("hour of the instant in UTC = %d, want 1", hour)
	}
	if hour := wallClockOf(at).In(time.UTC).Hour(); hour != 10 {
		t.Errorf("wall-clock hour = %d, want 10", hour)
	}
}

// instantOf returns at as an instant.
func instantOf(at time.Time) Time { return Time{at: at.UTC(), isInstant: true} }

// wallClockOf returns the wall-clock time of at in its location, without a zone.
func wallClockOf(at time.Time) Time {
	_, offset := at.Zone()
	return Time{at: at.Add(time.Duration(offset) * time.Second).UTC()}
}
