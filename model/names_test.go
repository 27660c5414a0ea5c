package model

import (
	"slices"
	"testing"
)

func TestValueDisplayNames(t *testing.T) {
	for text, want := range map[string][]string{
		"city": {"Bern"}, "empty": {"(missing)"}, "hour(date)": {"21"}, "weekday(date)": {"Sunday"}, "month(date)": {"1"}, "bin(x, 0.5)": {"[-1.5, -1)"},
		"city * each(tags) * hour(date)": {"Bern * a * 21", "Bern * b * 21"}, "each(empty) * city": nil,
	} {
		c, err := ParseCategory(text)
		if err != nil {
			t.Fatal(err)
		}
		var fields []string
		for _, column := range Columns([]Category{c}) {
			fields = append(fields, map[string]string{"city": " Bern", "date": "2001-01-14 21:55", "x": "-1.2", "tags": "a| b"}[column])
		}
		if got, err := namesOf(c, fields); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v; want %q", text, got, err, want)
		}
	}
	c, err := ParseCategory("hour(date)")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.AppendNames(nil, []string{"noon"}); err == nil {
		t.Error("got no error for the hour of an invalid time")
	}
}

func namesOf(c Category, fields []string) (values []string, err error) {
	names, err := c.AppendNames(nil, fields)
	for _, name := range names {
		values = append(values, name.Text)
	}
	return values, err
}
