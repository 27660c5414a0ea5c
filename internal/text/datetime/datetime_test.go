package datetime

import (
	"errors"
	"testing"
	"time"
)

func TestParseFormats(t *testing.T) {
	const clock = "2006-01-02T15:04:05"
	for _, c := range []struct {
		text  string
		order Order
		want  string // with a Z for an instant
	}{
		{text: "2023-01-05", want: "2023-01-05T00:00:00"},
		{text: "2023/01/05", want: "2023-01-05T00:00:00"},
		{text: "2023-1-5", want: "2023-01-05T00:00:00"},
		{text: "2023.1.5", want: "2023-01-05T00:00:00"},
		{text: "2023-01-05 21:40", want: "2023-01-05T21:40:00"},
		{text: "2023-01-05T21:40", want: "2023-01-05T21:40:00"},
		{text: "2023/1/5 9:04:05", want: "2023-01-05T09:04:05"},
		{text: "2023-01-05 21:40:12.345678", want: "2023-01-05T21:40:12"},
		{text: "2023-01-05T21:40:12,345", want: "2023-01-05T21:40:12"},
		{text: "2023-01-05T24:00", want: "2023-01-06T00:00:00"},
		{text: "2024-02-29 00:00:00", want: "2024-02-29T00:00:00"},
		{text: "2023-01-05T21:40:12Z", want: "2023-01-05T21:40:12Z"},
		{text: "2023-01-05T21:40:12.5+09:00", want: "2023-01-05T12:40:12Z"},
		{text: "2023-01-05 21:40:12+09:00", want: "2023-01-05T12:40:12Z"},
		{text: "2023-01-05 21:40:12 +0900", want: "2023-01-05T12:40:12Z"},
		{text: "2023-01-05 21:40:12+09", want: "2023-01-05T12:40:12Z"},
		{text: "2023-01-05 21:40 -03:30", want: "2023-01-06T01:10:00Z"},
		{text: "2023-01-05 21:40:12 UTC", want: "2023-01-05T21:40:12Z"},
		{text: "2023-01-05 21:40:12 GMT+0100", want: "2023-01-05T20:40:12Z"},
		{text: "Jan 5, 2023", want: "2023-01-05T00:00:00"},
		{text: "January 5 2023 9:40 PM", want: "2023-01-05T21:40:00"},
		{text: "5 Sept. 2023", want: "2023-09-05T00:00:00"},
		{text: "05-Jan-2023", want: "2023-01-05T00:00:00"},
		{text: "2023-Jan-05", want: "2023-01-05T00:00:00"},
		{text: "Thu, 05 Jan 2023 21:40:12 GMT", want: "2023-01-05T21:40:12Z"},
		{text: "Thu Jan  5 21:40:12 2023", want: "2023-01-05T21:40:12"},
		{text: "Thu Jan 05 21:40:12 +0000 2023", want: "2023-01-05T21:40:12Z"},
		{text: "05/Jan/2023:21:40:12 +0100", want: "2023-01-05T20:40:12Z"},
		{text: "20230105", want: "2023-01-05T00:00:00"},
		{text: "20230105214012", want: "2023-01-05T21:40:12"},
		{text: "202301052140", want: "2023-01-05T21:40:00"},
		{text: "26030701", want: "2026-03-07T01:00:00"},
		{text: "14102100", want: "2014-10-21T00:00:00"},
		{text: "1772845200", want: "2026-03-07T01:00:00Z"},
		{text: "1772845200.0", want: "2026-03-07T01:00:00Z"},
		{text: "1772845200.75", want: "2026-03-07T01:00:00Z"},
		{text: "1772845200123", want: "2026-03-07T01:00:00Z"},
		{text: "1772845200123456", want: "2026-03-07T01:00:00Z"},
		{text: "1772845200123456789", want: "2026-03-07T01:00:00Z"},
		{text: "874965758", want: "1997-09-22T22:02:38Z"},
		{text: "874965758000", want: "1997-09-22T22:02:38Z"},
		{text: "5/1/2023", order: DMY, want: "2023-01-05T00:00:00"},
		{text: "1/5/2023", order: MDY, want: "2023-01-05T00:00:00"},
		{text: "05.01.23 21:40", order: DMY, want: "2023-01-05T21:40:00"},
		{text: "1/5/2023 3:04:05 PM", order: MDY, want: "2023-01-05T15:04:05"},
		{text: "1/5/2023 12:04 am", order: MDY, want: "2023-01-05T00:04:00"},
		{text: "23-01-05", order: YMD, want: "2023-01-05T00:00:00"},
		{text: "05-Jan-99", order: DMY, want: "1999-01-05T00:00:00"},
		{text: "5012023", order: DMY, want: "2023-01-05T00:00:00"},
		{text: "230105", order: YMD, want: "2023-01-05T00:00:00"},
		{text: "19010121", order: YMDH, want: "2019-01-01T21:00:00"},
		{text: "2023010521", order: YMDH, want: "2023-01-05T21:00:00"},
		{text: "2023-01-05", order: DMY, want: "2023-01-05T00:00:00"}, // needs no order
		{text: "1e3", order: Unix},
		{text: "60", order: Unix, want: "1970-01-01T00:01:00Z"},
		{text: "-0.5", order: Unix, want: "1969-12-31T23:59:59Z"},
		{text: "1990000000", order: Unix, want: "2033-01-22T09:46:40Z"},
	} {
		got, err := Parse(c.text, c.order)
		if c.want == "" {
			if err == nil {
				t.Errorf("Parse(%q) = %v, want an error", c.text, got)
			}
			continue
		}
		layout := clock
		if got.isInstant {
			layout += "Z"
		}
		if text := got.In(time.UTC).Format(layout); err != nil || text != c.want {
			t.Errorf("Parse(%q) = %s, %v; want %s", c.text, text, err, c.want)
		}
	}
}

func TestParseRejectsInvalidTimes(t *testing.T) {
	for _, text := range []string{
		"", " ", "-", "x", "12", "2023", "202301", "1234567", "123456789012345678901234567890", "3.5", "-1772845200",
		"2023-02-30", "2023-13-01", "2023-00-01", "2023-01-00", "2023-01-05 25:00", "2023-01-05 24:01", "2023-01-05 10:60", "2023-01-05 10:00:60",
		"20230230", "19013100", "2023-01/05", "2023--01-05", "2023-01-05-06", "2023-01", "10:30", "2023-01-05 10", "2023-01-05 10:3",
		"2023-01-05 10:00 CET", "2023-01-05 10:00+25:00", "2023-01-05 10:00+09:00+09:00", "2023-01-05 10:00 11:00", "2023-01-05+09:00",
		"Jan 2023", "Jan Feb 5 2023", "Mon", "Jan", "May 32, 2023", "May", "13:00 PM", "2023-01-05 13:00 PM", "192.168.0.1", "1.2.3.4", "1.2.3", "10.0.1",
		"2023-01-05x", "x2023-01-05", "2023-01-05T", "T10:00", "5/2023", "1/2", "45/45/2023", "2023-01-05 10:00:00.",
	} {
		if got, err := Parse(text, Plain); err == nil {
			t.Errorf("Parse(%q) = %v, want an error", text, got)
		}
	}
}

func TestAmbiguousDateReturnsOrderError(t *testing.T) {
	for text, want := range map[string]string{
		"1/5/2023":   `"1/5/2023" is ambiguous: it can be 1 May 2023 or 5 January 2023; specify DMY or MDY after the column, as in month(column, DMY)`,
		"05.01.2023": `"05.01.2023" is ambiguous: it can be 5 January 2023 or 1 May 2023; specify DMY or MDY after the column, as in month(column, DMY)`,
		"13/5/2023":  `"13/5/2023" is 13 May 2023 in the date order DMY; specify the order after the column, as in month(column, DMY)`,
		"2023010521": `"2023010521" is ambiguous: it can be 5 January 2023 21:00 or 8 February 2034 11:22; specify YMDH or unix after the column, as in month(column, YMDH)`,
	} {
		_, err := Parse(text, Plain)
		if order := (*OrderError)(nil); !errors.As(err, &order) || err.Error() != want {
			t.Errorf("%s:\n got %v\nwant %s", text, err, want)
		}
	}
}

// FuzzParse checks that the parser never panics, and that every parsed time round-trips through the ISO format.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"2023-01-05T21:40:12.5+09:00", "Thu, 05 Jan 2023 21:40:12 GMT", "1/5/23 3:04 PM", "1772845200.5", "26030701"} {
		f.Add(text, "DMY")
	}
	f.Fuzz(func(t *testing.T, text, order string) {
		got, err := Parse(text, Order(order))
		if err != nil {
			_ = err.Error()
			return
		}
		if year := got.at.Year(); year < 1 || year > 9998 {
			return
		}
		iso := got.at.Format(time.DateTime)
		if got.isInstant {
			iso += "Z"
		}
		if reparsed, err := Parse(iso, Plain); err != nil || !reparsed.at.Equal(got.at.Truncate(time.Second)) || reparsed.isInstant != got.isInstant {
			t.Errorf("Parse(%q) = %s, which parses as %v, %v", text, iso, reparsed, err)
		}
	})
}

func BenchmarkParse(b *testing.B) {
	for _, text := range []string{"2023-01-05 21:40:12", "2023-01-05T21:40:12.123Z", "2023-01-05 21:40:12+09:00", "1772845200", "Thu, 05 Jan 2023 21:40:12 GMT"} {
		b.Run(text, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := Parse(text, Plain); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
