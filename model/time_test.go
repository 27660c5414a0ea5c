package model

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/text/datetime"
)

// Requests and files are both parsed with the model's schema, so they agree on the time zone.
func TestTermsUseSchemaTimeZone(t *testing.T) {
	for _, c := range []struct {
		schema         Schema
		category, text string
		want           uint64
		problem        string
	}{
		{Schema{Edition: edition.Newest}, "hour(t)", "2026-03-20T10:00:00+09:00", 1, ""},
		{Schema{Edition: edition.Newest, Zone: "Asia/Tokyo"}, "hour(t)", "2026-03-20T01:00:00Z", 10, ""},
		{Schema{Edition: edition.Newest, Zone: "Asia/Tokyo"}, "hour(t)", "2026-03-20 01:00", 1, ""},
		{Schema{Edition: edition.Newest, Zone: "Asia/Tokyo"}, "hour(t)", "1773968400", 10, ""},
		{Schema{Edition: edition.Newest}, "month(t, DMY)", "1/5/2026", 5, ""},
		{Schema{Edition: edition.Newest}, "month(t, MDY)", "1/5/2026", 1, ""},
		{Schema{Edition: edition.Newest}, "month(t)", "1/5/2026", 0, "specify DMY or MDY"},
		{Schema{Edition: edition.Newest, Categories: []string{"city * day(t, DMY)"}}, "month(t)", "1/5/2026", 5, ""},
		{Schema{}, "hour(t)", "2026-03-20T10:00:00+09:00", 10, ""},
		{Schema{Zone: "Asia/Tokyo"}, "hour(t)", "2026-03-20T01:00:00Z", 1, ""},
		{Schema{}, "hour(t)", "1773968400", 0, "is not a time"},
		{Schema{Zone: "Tokyo"}, "hour(t)", "", 0, "Asia/Tokyo"},
	} {
		var got uint64
		categories, err := c.schema.ParseCategories([]string{c.category})
		if err == nil {
			got, err = categories[0].Terms[0].Text(c.text)
		}
		if (err != nil) != (c.problem != "") || (err != nil && !strings.Contains(err.Error(), c.problem)) || got != c.want {
			t.Errorf("%s of %s by %+v: %d, %v", c.category, c.text, c.schema, got, err)
		}
	}
}

func TestTimeFunctionsParseDateOrder(t *testing.T) {
	c, err := ParseCategory("month( day ,MDY) * weekday(each(days), unix)")
	if err != nil || c.String() != "month(day, MDY) * weekday(each(days), unix)" || c.Terms[0].Order != datetime.MDY {
		t.Errorf("%v, %v", c, err)
	}
	if _, err := ParseCategory("month(day, YDM)"); err == nil || !strings.Contains(err.Error(), "DMY, MDY, YMD") {
		t.Error(err)
	}
}
